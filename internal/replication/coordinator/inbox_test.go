package coordinator

import (
	"io"
	"testing"

	"github.com/estorajed/estorajed/internal/model/register"
)

func TestInboxKeepsAnyNumberOfRepliesInOrder(t *testing.T) {
	var in inbox
	in.init()
	const replies = 10 * membersMax
	for round := range uint32(replies) {
		in.put(&reply{message: register.Message{Round: round}})
	}
	for round := range uint32(replies) {
		<-in.ready
		if got := in.take().message.Round; got != round {
			t.Fatalf("got the reply of round %d, want that of round %d", got, round)
		}
	}
	if len(in.ready) != 0 {
		t.Error("the inbox is empty, but says that a reply is ready")
	}
}

type closeCounter struct {
	io.ReadSeeker
	closes int
}

func (c *closeCounter) Close() error {
	c.closes++
	return nil
}

func TestInboxClosesValuesThatNobodyTakes(t *testing.T) {
	var in inbox
	in.init()
	queued, late := &closeCounter{}, &closeCounter{}
	in.put(&reply{body: queued})
	in.close()
	in.put(&reply{body: late})
	if queued.closes != 1 || late.closes != 1 {
		t.Errorf("the queued value was closed %d times and the late one %d times, want once each", queued.closes, late.closes)
	}
}

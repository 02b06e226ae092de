package peer

import (
	"errors"
	"testing"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
)

func TestDescribeIsNotSentToAnEarlierRelease(t *testing.T) {
	p := &Peer{}
	p.link.Store(&linkState{session: &session{handshake: &wire.Hello{Lineage: true, Scan: true}}})
	if _, err := p.Describe(t.Context(), ""); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}

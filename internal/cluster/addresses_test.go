package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// restartedAt returns the second incarnation of one of three nodes, which all were at the host "old".
func restartedAt(cluster string, node ring.NodeID, host string) *Cluster {
	c := &Cluster{config: Config{Name: fmt.Sprint("n", int(node)), Host: host, Self: Member{Start: 2}}, announced: map[ring.NodeID]location{}}
	c.state.view.Settings.Cluster = cluster
	for id := 1; id <= 3; id++ {
		c.state.view.Members = append(c.state.view.Members, Member{Node: ring.NodeID(id), Name: fmt.Sprint("n", id), Host: "old", Start: 1})
	}
	return c
}

func TestAnnouncementsArePassedOnUntilEtcdHasThem(t *testing.T) {
	first, second, third := restartedAt("c", 1, "old"), restartedAt("c", 2, "new"), restartedAt("c", 3, "old")
	first.Learn(second.Announcement())
	first.Learn(restartedAt("another", 3, "foreign").Announcement())
	third.Learn(first.Announcement())
	for _, c := range []*Cluster{first, third} {
		if m, _ := c.Locate(c.view().Members[1]); m.Host != "new" || !slices.Equal(c.Unregistered(), []string{"n2"}) {
			t.Errorf("%s expects n2 at %q, and knows that %v moved; want \"new\" and only n2", c.config.Name, m.Host, c.Unregistered())
		}
	}
	if m, moved := third.Locate(Member{Node: 2, Host: "newest", Start: 3}); moved || m.Host != "newest" {
		t.Errorf("an announcement overrides a later registration: %+v", m)
	}
}

func FuzzLearn(f *testing.F) {
	f.Add(restartedAt("c", 2, "new").Announcement())
	f.Add([]byte(`{"cluster":"c","locations":[{"node":9,"start":9},{"node":1,"start":9,"host":"x"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		c := restartedAt("c", 1, "old")
		c.Learn(text)
		if len(c.announced) > 3 || slices.Contains(c.Unregistered(), "n1") {
			t.Errorf("learned %v; want only members, and nothing about the node itself", c.announced)
		}
	})
}

func FuzzReadMessage(f *testing.F) {
	encoded, err := proto.Marshal(&raftpb.Message{From: new(uint64(7))})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(append(binary.BigEndian.AppendUint64(nil, uint64(len(encoded))), encoded...))
	f.Add(bytes.Repeat([]byte{0xff}, 9))
	f.Fuzz(func(t *testing.T, stream []byte) {
		r := bytes.NewReader(stream)
		if _, err := readMessage(r); err == nil && uint64(len(stream)-r.Len()) != 8+binary.BigEndian.Uint64(stream) {
			t.Errorf("read %d bytes of %x, want exactly one message", len(stream)-r.Len(), stream)
		}
	})
}

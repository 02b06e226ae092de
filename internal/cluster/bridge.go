package cluster

import (
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// etcd dials only the addresses in its member list, and changing that list takes a quorum. Two voters can talk as long
// as one of them has kept its address. If a majority has moved, etcd can never elect a leader by itself.
//
// A bridge breaks that deadlock. It opens etcd's own message stream at a voter's new address, and hands the messages to
// the local etcd. The other voter checks the ids of the cluster and of both members, as for any stream. Raft thus sees
// only genuine messages, and no file is edited. Once the member list has the new address, etcd's stream replaces the
// bridge's.

const maxBridgedBytes = 64 << 20 // size of one message; snapshots do not use the stream

// bridgeVoters tries to bridge to each voter that may have moved, while this node's etcd has no leader.
func (c *Cluster) bridgeVoters(ctx context.Context) error {
	client := c.config.newVoterClient()
	var wg sync.WaitGroup
	defer wg.Wait()
	var open sync.Map // the addresses and members of the present bridges
	for sleep.For(ctx, retryDelay) == nil {
		embedded := c.localEtcd().running()
		if embedded == nil || embedded.Server.Lead() != 0 {
			continue
		}
		for _, m := range embedded.Server.Cluster().Members() {
			if m.ID == embedded.Server.MemberID() {
				continue
			}
			for _, address := range c.otherAddresses(m) {
				id := m.ID.String() + address
				if _, exists := open.LoadOrStore(id, true); exists {
					continue
				}
				wg.Go(func() {
					defer open.Delete(id)
					bridge(ctx, client, embedded.Server, m, address)
					_ = sleep.For(ctx, time.Second) // limits the rate of attempts
				})
			}
		}
	}
	return nil
}

// otherAddresses returns the addresses at which a voter may be, except those that etcd dials by itself.
func (c *Cluster) otherAddresses(v *membership.Member) (list []string) {
	for _, registered := range c.view().Members {
		if m, _ := c.Locate(registered); m.Name == v.Name && m.EtcdPeerPort != 0 {
			list = append(list, Initial{m.Name, m.Host, m.EtcdPeerPort}.address())
		}
	}
	if containsName(c.config.Initial, v.Name) {
		list = append(list, findByName(c.config.Initial, v.Name).address())
	}
	return subtract(slices.Compact(list), hostPorts(v.PeerURLs))
}

// bridge passes the messages of the voter at address to the local etcd, until the stream or that etcd ends.
func bridge(ctx context.Context, client *http.Client, local *etcdserver.EtcdServer, from *membership.Member, address string) {
	var proposals sync.WaitGroup
	defer proposals.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(rafthttp.DefaultConnReadTimeout, cancel) // an idle stream carries heartbeats
	defer silence.Stop()
	self := local.MemberID().String()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+rafthttp.RaftStreamPrefix+"/message/"+self, nil)
	if err != nil {
		return
	}
	request.Header.Set("X-Server-From", self)
	request.Header.Set("X-Server-Version", version.Version)
	request.Header.Set("X-Min-Cluster-Version", version.MinClusterVersion)
	request.Header.Set(clusterHeader, local.Cluster().ID().String())
	request.Header.Set("X-Raft-To", from.ID.String())
	response, err := client.Do(request)
	if err != nil {
		return
	}
	defer response.Body.Close()
	for response.StatusCode == http.StatusOK {
		m, err := readMessage(response.Body)
		if err != nil {
			return
		}
		silence.Reset(rafthttp.DefaultConnReadTimeout)
		switch {
		case m.GetFrom() != uint64(from.ID): // a heartbeat of the stream
		case m.GetType() == raftpb.MsgProp: // blocks while there is no leader, and must not hold up the election
			proposals.Go(func() { _ = local.Process(ctx, m) })
		case local.Process(ctx, m) != nil:
			return
		}
	}
}

// readMessage reads one message of etcd's stream: its length as 8 bytes, then the message.
func readMessage(r io.Reader) (*raftpb.Message, error) {
	var size uint64
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > maxBridgedBytes {
		return nil, rafthttp.ErrExceedSizeLimit
	}
	encoded := make([]byte, size)
	if _, err := io.ReadFull(r, encoded); err != nil {
		return nil, err
	}
	m := &raftpb.Message{}
	return m, proto.Unmarshal(encoded, m)
}

package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// Two of the three voters lag. Their files must shrink all the same.
func TestReclaimingSpaceShrinksLaggingVoters(t *testing.T) {
	t.Parallel()
	for name, lag := range map[string]func(*embed.Config, *Voter){
		"they missed the last poll": func(_ *embed.Config, v *Voter) { v.Healthy = false },
		"they compact slowly": func(e *embed.Config, _ *Voter) {
			e.CompactionBatchLimit, e.CompactionSleepInterval = 1, 100*time.Millisecond
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers, voters := startVoters(t, lag)
			c := &Cluster{monitor: newVoterMonitor(nil), log: zap.NewNop()}
			defer c.monitor.close()
			c.monitor.setVoters(voters)
			etcd, err := c.etcdClient()
			if err != nil {
				t.Fatal(err)
			}
			defer etcd.Close()
			for range 16 {
				poll.UntilTrue(t, time.Minute, "etcd takes a value", func() bool {
					_, err := etcd.Put(t.Context(), "/elsewhere", strings.Repeat("x", 200<<10))
					return err == nil
				})
			}
			if err := c.reclaimSpace(t.Context()); err != nil {
				t.Fatal(err)
			}
			for i, s := range servers {
				if size := s.Server.Backend().Size(); size > 1<<20 {
					t.Errorf("the file of %s still has %d bytes", voters[i].Name, size)
				}
			}
		})
	}
}

// startVoters runs a cluster of three bare etcds. It applies adjust to all but the first.
func startVoters(t *testing.T, adjust func(*embed.Config, *Voter)) (servers []*embed.Etcd, voters []Voter) {
	t.Helper()
	const host = "127.0.0.1"
	ports, err := freeport.Free(6, host)
	if err != nil {
		t.Fatal(err)
	}
	address := func(i int) string { return fmt.Sprintf("%s:%d", host, ports[i]) }
	members := fmt.Sprintf("n0=http://%s,n1=http://%s,n2=http://%s", address(0), address(1), address(2))
	for i := range 3 {
		e := embed.NewConfig()
		e.Name, e.Dir, e.InitialCluster = fmt.Sprint("n", i), t.TempDir(), members
		e.ListenPeerUrls, e.ListenClientUrls = httpURLs(address(i)), httpURLs(address(i+3))
		e.AdvertisePeerUrls, e.AdvertiseClientUrls = e.ListenPeerUrls, e.ListenClientUrls
		e.TickMs, e.ElectionMs = uint(heartbeatInterval.Milliseconds()), uint(electionTimeout.Milliseconds())
		e.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
		v := Voter{Name: e.Name, URL: e.AdvertiseClientUrls[0].String(), Healthy: true}
		if i > 0 {
			adjust(e, &v)
		}
		server, err := embed.StartEtcd(e)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(server.Close)
		servers, voters = append(servers, server), append(voters, v)
	}
	return servers, voters
}

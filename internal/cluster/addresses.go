package cluster

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"sync"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A node may come back with any addresses. It registers them in etcd, but etcd needs a quorum for that, and the voters
// may have moved too. So starting nodes also tell each other where they are, and pass on what they were told. One
// working address, stored or in -initialCluster, is then enough for two nodes to find each other.
//
// An announced address is only one more address to try. Each connection still checks who answers there.

// A location is where one incarnation of a node listens.
type location struct {
	Node           ring.NodeID `json:"node"`
	Start          uint64      `json:"start"`
	Host           string      `json:"host"`
	PeerPort       int         `json:"peer"`
	EtcdPeerPort   int         `json:"etcd_peer"`
	EtcdClientPort int         `json:"etcd_client"`
}

// An announcement has the sender's location, and those of other nodes that have moved.
type announcement struct {
	Cluster   string     `json:"cluster"`
	Locations []location `json:"locations"`
	Rescue    RescueID   `json:"rescue,omitzero"` // that has made the sender's etcd
}

const (
	maxAnnounced     = 8 // locations in one announcement, which must fit into a header
	announcementPath = "/estorajed/addresses"
)

// MovedHint is appended to messages about nodes that do not answer.
const MovedHint = "if nodes have new addresses, list the present addresses of all nodes in -initialCluster, and restart the nodes that wait"

// Announcement returns what this node tells others about addresses. They pass it to Cluster.Learn.
func (c *Cluster) Announcement() []byte {
	view := c.view()
	a := announcement{Cluster: view.Settings.Cluster}
	if c.localEtcd() != nil {
		a.Rescue = view.Rescue
	}
	for _, registered := range view.Members {
		m, moved := c.Locate(registered)
		l := location{m.Node, m.Start, m.Host, m.PeerPort, m.EtcdPeerPort, m.EtcdClientPort}
		if m.Name == c.config.Name {
			a.Locations = slices.Insert(a.Locations, 0, l)
		} else if moved {
			a.Locations = append(a.Locations, l)
		}
	}
	a.Locations = a.Locations[:min(len(a.Locations), maxAnnounced)]
	return []byte(mustMarshal(a))
}

// Learn remembers the addresses in another node's Announcement. It ignores anything else.
func (c *Cluster) Learn(text []byte) {
	var a announcement
	view := c.view()
	if json.Unmarshal(text, &a) != nil || a.Cluster != view.Settings.Cluster {
		return
	}
	c.checkSuperseded(&view, a.Rescue)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range a.Locations {
		if l.Start >= c.announced[l.Node].Start && slices.ContainsFunc(view.Members, func(m Member) bool { return m.Node == l.Node }) {
			c.announced[l.Node] = l
		}
	}
}

// Locate returns a member with the newest addresses that this node knows, and whether they differ from m's.
func (c *Cluster) Locate(m Member) (_ Member, moved bool) {
	c.mu.Lock()
	l := c.announced[m.Node]
	c.mu.Unlock()
	if self := c.config; m.Name == self.Name {
		l = location{m.Node, self.Self.Start, self.Host, self.Self.PeerPort, self.PeerPort, self.ClientPort}
	}
	if l.Start <= m.Start {
		return m, false
	}
	// The first release does not register etcd's peer port.
	moved = m.Host != l.Host || m.PeerPort != l.PeerPort || m.EtcdClientPort != l.EtcdClientPort || m.EtcdPeerPort != 0 && m.EtcdPeerPort != l.EtcdPeerPort
	m.Start, m.Host, m.PeerPort, m.EtcdPeerPort, m.EtcdClientPort = l.Start, l.Host, l.PeerPort, l.EtcdPeerPort, l.EtcdClientPort
	return m, moved
}

// Unregistered returns the names of the nodes that have moved, but whose new addresses this node has not seen in etcd.
func (c *Cluster) Unregistered() (names []string) {
	for _, m := range c.view().Members {
		if _, moved := c.Locate(m); moved {
			names = append(names, m.Name)
		}
	}
	return names
}

// openAnnouncer serves the announcement on etcd's peer port until etcd starts. That is the only port in -initialCluster.
func (c *Cluster) openAnnouncer(p ports) *bootstrap {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+announcementPath, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(c.Announcement())
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "etcd has not started yet", http.StatusServiceUnavailable)
	})
	return serveUntilEtcdStarts(c.config, p, mux)
}

// askForAnnouncements learns the addresses of the voters that are starting, too.
func (c *Cluster) askForAnnouncements(ctx context.Context, client *http.Client) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, v := range c.voters {
		wg.Go(func() {
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+v.address()+announcementPath, nil)
			if err != nil {
				return
			}
			response, err := client.Do(request)
			if err != nil {
				return
			}
			defer response.Body.Close()
			text, _ := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
			c.Learn(text)
		})
	}
	wg.Wait()
}

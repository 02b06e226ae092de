package harness

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const fakePartitions = 8

// A fakeNode gives a verdict, and refuses requests for the keys of its first partitions.
type fakeNode struct {
	verdict    Verdict
	afterProbe *Verdict // if set, the verdict once a probe has arrived
	broken     int      // number of partitions that refuse requests
	method     string   // the method that they refuse
	status     int
	text       string
	refusals   int64 // if set, the partitions recover after this many refusals
	ifWritten  bool  // they refuse only while the key has a value

	probed, refused atomic.Int64
	written         sync.Map // of keys
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, isPlacement := strings.CutPrefix(r.URL.Path[1:], "_nodes/")
	part := int(crc32.ChecksumIEEE([]byte(key)) % fakePartitions)
	switch {
	case isPlacement:
		fmt.Fprintf(w, `{"partition": %d}`, part)
	case key == "_cluster_status":
		v := n.verdict
		if n.afterProbe != nil && n.probed.Load() > 0 {
			v = *n.afterProbe
		}
		v.Partitions = fakePartitions
		_ = json.NewEncoder(w).Encode(v)
	default:
		n.probed.Add(1)
		if r.Method != http.MethodGet {
			n.written.Store(key, r.Method == http.MethodPut)
		}
		if written, _ := n.written.Load(key); n.ifWritten && written != true {
			return
		}
		if part < n.broken && r.Method == n.method && (n.refusals == 0 || n.refused.Add(1) <= n.refusals) {
			http.Error(w, n.text, n.status)
		}
	}
}

type fakeAddress string

func (a fakeAddress) Address() string { return string(a) }

func TestVerdictChecker(t *testing.T) {
	const get, put, quorum = http.MethodGet, http.MethodPut, "no quorum for partition 0"
	served := Verdict{Text: allServed + "; 8 of 8 partitions are missing a copy", Degraded: 8}
	unavailable, readOnly := Verdict{Text: "Not all", Unavailable: 2}, Verdict{Text: "Not all", ReadOnly: 2}
	for _, tc := range []struct {
		name string
		node *fakeNode
		want Finding
	}{
		{"all is served", &fakeNode{verdict: served}, ServedAgreed},
		{"reads fail as reported", &fakeNode{verdict: unavailable, broken: 2, method: get, status: 503, text: quorum}, OutageAgreed},
		{"disks are full as reported", &fakeNode{verdict: readOnly, broken: 2, method: put, status: 507}, OutageAgreed},
		{"only reads of new values fail, as reported", &fakeNode{verdict: unavailable, broken: 2, method: get, ifWritten: true, status: 503, text: "the key's copies differ"}, OutageAgreed},
		{"reads of one partition fail unreported", &fakeNode{verdict: served, broken: 1, method: get, status: 503, text: quorum}, Contradicted},
		{"writes of one partition fail unreported", &fakeNode{verdict: served, broken: 1, method: put, status: 503, text: quorum}, Contradicted},
		{"more partitions fail than reported", &fakeNode{verdict: unavailable, broken: 3, method: get, status: 503, text: quorum}, Contradicted},
		{"a reported outage does not exist", &fakeNode{verdict: unavailable}, Contradicted},
		{"read-only partitions take writes", &fakeNode{verdict: readOnly}, Contradicted},
		{"a waiting node serves", &fakeNode{verdict: Verdict{Text: "Not yet", Waiting: "for etcd"}}, Contradicted},
		{"the sentence disagrees with the numbers", &fakeNode{verdict: Verdict{Text: allServed, Unavailable: 2}, broken: 2, method: get, status: 503, text: quorum}, Contradicted},
		{"the node notices the fault late", &fakeNode{verdict: served, afterProbe: &unavailable, broken: 2, method: get, status: 503, text: quorum}, Undecided},
		{"the fault ends unnoticed", &fakeNode{verdict: served, broken: 2, method: get, status: 503, text: quorum, refusals: 2}, Undecided},
		{"the node is stopping", &fakeNode{verdict: served, broken: 8, method: get, status: 503, text: "shutting down"}, Undecided},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(tc.node)
			defer server.Close()
			c := NewVerdictChecker(fakeAddress(server.Listener.Addr().String()))
			c.steady = 20 * time.Millisecond
			if j := c.Check(t.Context()); j.Finding != tc.want {
				t.Errorf("finding: %v (%v), want %v", j.Finding, j.Err, tc.want)
			}
		})
	}
}

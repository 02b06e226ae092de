package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/estorajed/estorajed/internal/access/security"
)

// Limits for polling the voters.
const (
	pollPeriod     = 2 * time.Second
	pollTimeout    = time.Second
	redialDelayMax = 2 * time.Second // longest backoff between connection attempts; gRPC's default is two minutes
	connectTimeout = 3 * time.Second
)

// A Voter is a node that runs an etcd member, as this node sees it.
type Voter struct {
	Name    string
	URL     string // client URL; "" until the voter's etcd has run
	Healthy bool   // its etcd answers, and knows a leader
	Leader  bool
	Damaged bool // etcd's alarm CORRUPT names this voter

	id      uint64 // etcd's member id; 0 until the monitor has etcd's member list
	foreign bool   // an etcd of another cluster answers at URL
}

// A voterMonitor asks the voters for their status from time to time, and remembers the answers.
type voterMonitor struct {
	network *security.Network

	mu        sync.Mutex
	conns     map[string]*grpc.ClientConn // keyed by client URL; only for the voters in latest.voters
	clusterID uint64                      // etcd's cluster id; 0 until setClusterID is called
	latest    etcdStatus
	closed    bool
}

// An etcdStatus is what the voters said at the last poll. The fields revision, size and full come from the
// healthy voter with the highest applied Raft index.
type etcdStatus struct {
	voters   []Voter // sorted by name
	revision int64
	size     int64 // size of the database, in bytes
	full     bool  // a voter's database reached the quota: etcd accepts no changes
	alarms   []Alarm
}

func newVoterMonitor(n *security.Network) *voterMonitor {
	return &voterMonitor{network: n, conns: map[string]*grpc.ClientConn{}}
}

// dialOptions returns the options for every connection to etcd. If TLS is on, n.Dial encrypts the connection, and gRPC
// is unaware of the encryption. So etcd's client URLs use the scheme http even with TLS.
func dialOptions(n *security.Network) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(n.Dial), grpc.WithNoProxy(), grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: redialDelayMax},
		MinConnectTimeout: connectTimeout,
	})}
}

// conn returns the connection to a voter.
func (m *voterMonitor) conn(url string) (*grpc.ClientConn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, context.Canceled
	}
	if conn := m.conns[url]; conn != nil {
		return conn, nil
	}
	options := append(dialOptions(m.network), grpc.WithTransportCredentials(insecure.NewCredentials()))
	conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(url, "http://"), options...)
	if err != nil {
		return nil, err
	}
	m.conns[url] = conn
	return conn, nil
}

func (m *voterMonitor) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	for _, conn := range m.conns {
		conn.Close()
	}
}

// setVoters sets which voters the monitor polls. A later poll replaces them with etcd's member list.
func (m *voterMonitor) setVoters(voters []Voter) {
	slices.SortFunc(voters, byNameAndURL)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latest.voters = voters
}

// addVoter makes the monitor poll v, in place of a voter with the same name or URL.
func (m *voterMonitor) addVoter(v Voter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(m.latest.voters), func(old Voter) bool { return old.Name == v.Name || old.URL == v.URL })
	m.latest.voters = slices.SortedFunc(slices.Values(append(others, v)), byNameAndURL)
}

func byNameAndURL(a, b Voter) int { return cmp.Compare(a.Name+a.URL, b.Name+b.URL) }

// status returns what the voters said at the last poll. The result is a copy, which the caller may modify.
func (m *voterMonitor) status() etcdStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	latest := m.latest
	latest.voters = slices.Clone(latest.voters)
	return latest
}

func (m *voterMonitor) hasLeader() bool {
	return slices.ContainsFunc(m.status().voters, func(v Voter) bool { return v.Healthy })
}

// setClusterID records the etcd cluster id to expect. The id lets the monitor notice if another cluster's etcd later
// takes over a voter's address.
func (m *voterMonitor) setClusterID(clusterID uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clusterID = clusterID
}

func (m *voterMonitor) hasClusterID() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.clusterID != 0
}

// errOtherCluster means that the etcd that answered belongs to another cluster.
var errOtherCluster = errors.New("another cluster's etcd answers at the address of a voter")

// checkClusterID returns errOtherCluster if the given cluster id is not the expected one. Until setClusterID is called,
// it accepts any id.
func (m *voterMonitor) checkClusterID(clusterID uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clusterID != 0 && m.clusterID != clusterID {
		return errOtherCluster
	}
	return nil
}

// urls returns the client URLs of the healthy voters. If none is healthy, it returns the URLs of all voters,
// except those at which another cluster's etcd answers. A damaged voter does not count as healthy here.
func (m *voterMonitor) urls() []string {
	var all, healthy []string
	for _, v := range m.status().voters {
		if v.URL == "" || v.foreign {
			continue
		}
		all = append(all, v.URL)
		if v.Healthy && !v.Damaged {
			healthy = append(healthy, v.URL)
		}
	}
	if len(healthy) > 0 {
		return healthy
	}
	return all
}

// poll asks each voter for its status, and updates the list of voters from a healthy voter's answer. It needs no
// quorum.
func (m *voterMonitor) poll(ctx context.Context) {
	voters := m.status().voters
	reports := make([]*report, len(voters))
	var wg sync.WaitGroup
	for i, v := range voters {
		if v.URL != "" {
			wg.Go(func() { reports[i] = m.pollOne(ctx, v.URL) })
		}
	}
	wg.Wait()
	if ctx.Err() == nil {
		m.record(voters, reports)
	}
}

// A report is what one voter's etcd says about itself, and about all members.
type report struct {
	*pb.StatusResponse
	members []*pb.Member
}

// pollOne returns the report of one voter, or nil if the voter does not answer.
func (m *voterMonitor) pollOne(ctx context.Context, url string) *report {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	conn, err := m.conn(url)
	if err != nil {
		return nil
	}
	status, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return nil
	}
	list, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: false})
	if err != nil {
		return nil
	}
	return &report{status, list.Members}
}

// record stores the reports; reports[i] belongs to voters[i]. Once the cluster id is known, the healthy voter with the
// highest applied index supplies the list of voters.
func (m *voterMonitor) record(voters []Voter, reports []*report) {
	var best *report
	for i, r := range reports {
		v := &voters[i]
		v.foreign = r != nil && m.checkClusterID(r.Header.ClusterId) != nil
		v.Healthy = r != nil && r.Leader != 0 && !v.foreign
		v.Leader = v.Healthy && r.Leader == r.Header.MemberId
		if v.Healthy && (best == nil || r.RaftAppliedIndex > best.RaftAppliedIndex) {
			best = r
		}
	}
	if best != nil && m.hasClusterID() {
		voters = votersAmong(best.members, voters)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latest.voters = voters
	if best != nil {
		alarms := best.alarms()
		full := slices.ContainsFunc(alarms, func(a Alarm) bool { return a.is(pb.AlarmType_NOSPACE) })
		for i, v := range voters {
			voters[i].Damaged = slices.Contains(alarms, Alarm{pb.AlarmType_CORRUPT.String(), v.Name})
		}
		m.latest = etcdStatus{voters, best.Header.Revision, best.DbSize, full, alarms}
	}
	for url, conn := range m.conns {
		if !slices.ContainsFunc(voters, func(v Voter) bool { return v.URL == url }) {
			conn.Close()
			delete(m.conns, url)
		}
	}
}

// votersAmong returns the voting members of etcd. If a member's URL is among the known voters, the member keeps that
// voter's health.
func votersAmong(members []*pb.Member, known []Voter) (voters []Voter) {
	for _, m := range members {
		if m.IsLearner {
			continue
		}
		v := Voter{Name: m.Name, id: m.ID}
		if len(m.ClientURLs) > 0 {
			v.URL = m.ClientURLs[0]
		}
		for _, old := range known {
			if old.URL == v.URL && v.URL != "" {
				v.Healthy, v.Leader, v.foreign = old.Healthy, old.Leader, old.foreign
			}
		}
		voters = append(voters, v)
	}
	slices.SortFunc(voters, byNameAndURL)
	return voters
}

// discoverVoters asks the voters in -initialCluster for the client addresses of all etcd members. It adds any newly
// found voters to the monitor. The result lists the voters that did not answer, each with the reason. An added voter
// may belong to another cluster; the next poll detects that.
func (c *Cluster) discoverVoters(ctx context.Context, client *http.Client) (unreachable []string) {
	found := c.monitor.status().voters
	firstID, firstVoter := uint64(0), Initial{} // the first etcd cluster id received, and the voter that sent it
	for _, v := range c.voters {
		a, err := askVoter(ctx, client, v)
		if err == nil && a.clusterID != 0 && c.config.isJoining() {
			if firstID == 0 {
				firstID, firstVoter = a.clusterID, v
			} else if a.clusterID != firstID {
				return []string{fmt.Sprintf("%s and %s are in different clusters", firstVoter, v)}
			}
		}
		if err != nil {
			unreachable = append(unreachable, fmt.Sprintf("%s (%s)", v, ExplainUnreachable(err)))
		}
		if err != nil || c.monitor.checkClusterID(a.clusterID) != nil {
			continue
		}
		for _, m := range a.members {
			known := func(v Voter) bool { return len(m.ClientURLs) > 0 && v.URL == m.ClientURLs[0] }
			if len(m.ClientURLs) > 0 && !m.Learner && !slices.ContainsFunc(found, known) {
				found = append(found, Voter{Name: m.Name, URL: m.ClientURLs[0]})
			}
		}
	}
	c.monitor.setVoters(found)
	return unreachable
}

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// Timeouts and size limits for the HTTP requests between voters during bootstrap.
const (
	askTimeout               = 2 * time.Second
	askRetryDelay            = 300 * time.Millisecond
	maxAnswerBytes           = 1 << 20
	readHeaderTimeout        = 5 * time.Second
	bootstrapShutdownTimeout = time.Second // time for requests in flight to finish when the bootstrap server closes
)

// An introduction describes a new voter (a node that will run etcd) to the other voters. The voter serves it on etcd's
// peer port until its etcd starts.
type introduction struct {
	Name      string   `json:"name"`
	Initial   []string `json:"initial"` // the voter's -initialCluster, as formatted by Config.addresses
	MaxVoters int      `json:"max_voters"`
	Directory string   `json:"directory,omitempty"` // its id
	Policy    string   `json:"policy,omitempty"`    // Auto.PolicyDigest
}

// An etcdMember describes one voter. A running etcd serves its list of members at membersPath.
type etcdMember struct {
	Name       string   `json:"name"`
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"` // empty until the voter's etcd has run
	Learner    bool     `json:"isLearner"`
}

// A voterAnswer is either an introduction or a list of members.
type voterAnswer struct {
	intro     *introduction
	members   []etcdMember
	clusterID uint64 // etcd's id of the cluster; 0 if the answer is an introduction
}

// A voter serves its introduction or its member list at membersPath. clusterHeader holds etcd's cluster id in
// hexadecimal.
const (
	membersPath   = "/members"
	clusterHeader = "X-Etcd-Cluster-Id"
)

// askVoter asks one voter for its introduction, or for etcd's member list if its etcd already runs.
func askVoter(ctx context.Context, client *http.Client, v Initial) (voterAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+v.address()+membersPath, nil)
	if err != nil {
		return voterAnswer{}, err
	}
	response, err := client.Do(request)
	if err != nil {
		return voterAnswer{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	if err != nil {
		return voterAnswer{}, err
	}
	if response.StatusCode != http.StatusOK {
		return voterAnswer{}, fmt.Errorf("it answers %s", response.Status)
	}
	a, err := parseAnswer(body)
	a.clusterID, _ = strconv.ParseUint(response.Header.Get(clusterHeader), 16, 64) // set only by a running etcd
	return a, err
}

func parseAnswer(body []byte) (a voterAnswer, err error) {
	if strings.HasPrefix(strings.TrimSpace(string(body)), "[") {
		err = json.Unmarshal(body, &a.members)
	} else {
		err = json.Unmarshal(body, &a.intro)
	}
	if err == nil && a.intro != nil && a.intro.Name == "" || err == nil && a.intro == nil && a.members == nil {
		err = errors.New("the server is not an estorajed node")
	}
	return a, err
}

// newVoterClient makes a client for askVoter. The client keeps no connections open, because the other voter may be
// about to close its bootstrap server and start etcd on the same port.
func (c Config) newVoterClient() *http.Client {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.Network.Dial(ctx, address) }
	var transport http.RoundTripper = &http.Transport{DisableKeepAlives: true, DialContext: dial}
	if c.Network == nil {
		transport = plainTransport{transport}
	}
	return &http.Client{Transport: transport}
}

// A bootstrap is a temporary HTTP server that serves this voter's introduction. It uses etcd's peer port until etcd
// starts.
type bootstrap struct {
	server *http.Server
	wg     sync.WaitGroup
}

func openBootstrap(c Config, p ports) *bootstrap {
	intro := introduction{Name: c.Name, Initial: c.addresses(), MaxVoters: c.Wanted.MaxVoters}
	if c.Auto != nil {
		intro.Directory, intro.Policy = c.Self.Directory, c.Auto.PolicyDigest
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+membersPath, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, mustMarshal(intro))
	})
	return serveUntilEtcdStarts(c, p, mux)
}

func serveUntilEtcdStarts(c Config, p ports, handler http.Handler) *bootstrap {
	b := &bootstrap{server: &http.Server{Handler: handler, ReadHeaderTimeout: readHeaderTimeout}}
	b.wg.Go(func() { _ = b.server.Serve(c.Network.Listen(p.peer)) }) // runs until b.close is called
	return b
}

// close frees the peer port.
func (b *bootstrap) close() {
	if b == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), bootstrapShutdownTimeout)
	defer cancel()
	if b.server.Shutdown(ctx) != nil {
		b.server.Close()
	}
	b.wg.Wait()
}

// remembers reports whether the answering etcd has seen that voter's etcd run.
func (a voterAnswer) remembers(voter Initial) bool {
	return slices.ContainsFunc(a.members, func(m etcdMember) bool { return m.is(voter) && len(m.ClientURLs) > 0 })
}

// expects reports whether the answering etcd lists that voter, but has never seen its etcd run.
func (a voterAnswer) expects(voter Initial) bool {
	return slices.ContainsFunc(a.members, func(m etcdMember) bool { return m.is(voter) && len(m.ClientURLs) == 0 })
}

func (m etcdMember) is(voter Initial) bool {
	return slices.Contains(hostPorts(m.PeerURLs), voter.address())
}

// checkAnswer checks another voter's answer against this node's configuration. waitReason is empty if both voters may
// start in the same cluster. Otherwise it describes the mismatch, as the rest of a log line that begins "waiting for".
// checkAnswer returns a *RefusalError if the answer shows that this node's etcd has run before. That run must have used
// another data directory.
func (c Config) checkAnswer(voters []Initial, other Initial, a voterAnswer) (waitReason string, err error) {
	if n := a.intro; n != nil {
		switch {
		case n.Name != other.Name:
			return fmt.Sprintf("%s, which says that it is %s: give every node its own address", other, n.Name), nil
		case describeDiff(c.addresses(), n.Initial) != "":
			return fmt.Sprintf("%s, which was started with a different -initialCluster (%s): give all nodes the same list", other, describeDiff(c.addresses(), n.Initial)), nil
		case n.MaxVoters != c.Wanted.MaxVoters:
			return fmt.Sprintf("%s, which was started with -max-voters %d, while this node has %d: give all nodes the same value", other, n.MaxVoters, c.Wanted.MaxVoters), nil
		}
		return "", nil
	}
	if a.remembers(findByName(voters, c.Name)) {
		return "", wrongDirectoryError(c.Name)
	}
	var known []string // peer addresses of the members in the answer
	for _, m := range a.members {
		known = append(known, hostPorts(m.PeerURLs)...)
	}
	var wanted []string
	for _, v := range voters {
		wanted = append(wanted, v.address())
	}
	if d := describeDiff(wanted, known); d != "" {
		return fmt.Sprintf("%s, whose etcd has a voter list that does not match this node's -initialCluster (%s): give all nodes the same list; if that cluster is formed already, start this node with -add", other, d), nil
	}
	return "", nil
}

// meetVoters polls the other voters until each has given an answer that matches this node's configuration. Meanwhile,
// this node's bootstrap server answers their requests. This node must not start etcd if it has run before and lost its
// etcd files (see checkAnswer). Perhaps only one voter remembers that run, so a majority of answers is not enough.
func (c *Cluster) meetVoters(ctx context.Context) error {
	client := c.config.newVoterClient()
	pending := slices.DeleteFunc(slices.Clone(c.voters), func(v Initial) bool { return v.Name == c.config.Name })
	for {
		waitReasons, err := c.askAll(ctx, client, pending)
		if err != nil {
			return err
		}
		pending = slices.DeleteFunc(pending, func(v Initial) bool { return waitReasons[v.Name] == "" })
		if len(pending) == 0 {
			return nil
		}
		var list []string
		for _, v := range pending {
			list = append(list, waitReasons[v.Name])
		}
		c.setWaiting("waiting for %s", strings.Join(list, "; "))
		if err := sleep.For(ctx, askRetryDelay); err != nil {
			return err
		}
	}
}

// askAll queries the voters in parallel. It returns the reasons to keep waiting, by voter name. The reason is "" if the
// voter gave an acceptable answer.
func (c *Cluster) askAll(ctx context.Context, client *http.Client, voters []Initial) (map[string]string, error) {
	var (
		mu          sync.Mutex
		waitReasons = map[string]string{}
		refusal     error
		wg          sync.WaitGroup
	)
	for _, v := range voters {
		wg.Go(func() {
			a, err := askVoter(ctx, client, v)
			var waitReason string
			if err == nil {
				waitReason, err = c.config.checkAnswer(c.voters, v, a)
			} else {
				waitReason, err = fmt.Sprintf("%s to answer (%s)", v, ExplainUnreachable(err)), nil
			}
			mu.Lock()
			defer mu.Unlock()
			waitReasons[v.Name] = waitReason
			if err != nil {
				refusal = err
			}
		})
	}
	wg.Wait()
	return waitReasons, refusal
}

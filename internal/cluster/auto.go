package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.uber.org/zap"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// With Config.Auto, an empty node asks all nodes of Config.Initial what they are. If one runs etcd, it joins. If all
// are empty at the same time, they found a cluster.
//
// The id of a new etcd comes from the data directory of its first voter. So two clusters that were founded with the same
// list refuse each other's messages. That voter starts its etcd last, since the others learn the id from its introduction.

// Auto has what this node proposes if it founds a cluster.
type Auto struct {
	Partitions, Replicas, MaxVoters int
	Policy                          []byte // the first record
	PolicyDigest                    string // of its text; founders must agree on it
	GuessedHost                     bool   // neither -host nor the list gives this node's address
}

// founding returns the settings that the node proposes, given those that it would insist on in any cluster.
func (a *Auto) founding(given Settings) Settings {
	given.Partitions, given.Replicas, given.MaxVoters = a.Partitions, a.Replicas, a.MaxVoters
	return given
}

// A survey is the state of an empty node that decides by itself. Only Form and Stop use it.
type survey struct {
	ports  ports
	given  Settings // see Auto.founding
	joined uint64   // the id of the etcd that the node has decided to join
}

// A reply is what a listed node has answered.
type reply struct {
	node Initial
	voterAnswer
	err error
}

func (c *Cluster) askListed(ctx context.Context) []reply {
	var replies []reply
	for _, node := range c.config.Initial {
		if node.Name != c.config.Name {
			replies = append(replies, reply{node: node})
		}
	}
	client := c.config.newVoterClient()
	var wg sync.WaitGroup
	for i := range replies {
		r := &replies[i]
		wg.Go(func() { r.voterAnswer, r.err = askVoter(ctx, client, r.node) })
	}
	wg.Wait()
	return replies
}

// judge returns the id of an etcd to join. If that is 0 and there is nothing to wait for, this node starts its own etcd,
// as a founder of this formation.
func (c Config) judge(replies []reply) (join uint64, formation string, waiting []string) {
	voters := chooseVoters(c.Initial, c.Wanted.MaxVoters)
	isVoter, isFirst := containsName(voters, c.Name), voters[0].Name == c.Name
	if isFirst {
		formation = c.Self.Directory
	}
	for _, r := range replies {
		if r.node.Name == voters[0].Name && r.intro != nil {
			formation = r.intro.Directory
		}
	}
	firstIsDown := slices.ContainsFunc(replies, func(r reply) bool { return r.node.Name == voters[0].Name && r.err != nil })
	for _, r := range replies {
		var reason string
		switch {
		case r.err != nil:
			reason = fmt.Sprintf("%s to answer (%s)", r.node, ExplainUnreachable(r.err))
		case r.intro == nil && isVoter && firstIsDown && r.expects(voters[0]) && r.expects(findByName(voters, c.Name)):
			// That cluster is still forming, and may need this node as a founder. Only the first voter can tell.
		case r.intro == nil:
			if !isVoter || r.clusterID != c.etcdID(voters, formation) {
				join = r.clusterID
			} else if _, err := c.checkAnswer(voters, r.node, r.voterAnswer); err != nil { // this node's etcd has run before
				join = r.clusterID
			}
		case r.intro.Policy != c.Auto.PolicyDigest:
			reason = fmt.Sprintf("%s, which was started with another -secret or -await-restore: give all nodes the same", r.node)
		default:
			reason, _ = c.checkAnswer(voters, r.node, r.voterAnswer)
			// A voter that has lost its disk joins, so it will never be a founder.
			lostDisk := slices.ContainsFunc(replies, func(other reply) bool { return other.remembers(r.node) })
			if reason == "" && containsName(voters, r.node.Name) && !lostDisk && (isFirst || !isVoter) {
				reason = fmt.Sprintf("%s to see that all nodes are empty", r.node)
			}
		}
		if reason != "" {
			waiting = append(waiting, reason)
		}
	}
	return join, formation, waiting
}

// etcdID returns the id that etcd gives the cluster of these voters, or 0.
func (c Config) etcdID(voters []Initial, formation string) uint64 {
	urls := types.URLsMap{}
	for _, v := range voters {
		urls[v.Name], _ = types.NewURLs([]string{v.peerURL(c.Network != nil)}) // etcd's start reports a bad address
	}
	cluster, err := membership.NewClusterFromURLsMap(zap.NewNop(), clusterToken+formation, urls)
	if err != nil {
		return 0
	}
	return uint64(cluster.ID())
}

// decide returns once this node is a founder, or is joining.
func (c *Cluster) decide(ctx context.Context) error {
	for s := c.survey; ; {
		join, formation, waiting := c.config.judge(c.askListed(ctx))
		switch {
		case join != 0: // the introduction stays: the cluster may still be forming, and waiting for it
			s.ports.client.Close()
			s.joined, c.config.Join, c.config.Wanted = join, true, s.given
			c.voters = c.config.voters()
			return nil
		case waiting == nil && containsName(c.voters, c.config.Name):
			c.bootstrap.close()
			c.config.formation = formation
			c.supervisor.Store(newSupervisor(c, s.ports))
			return nil
		}
		c.setWaiting("waiting for %s; a new cluster forms when all listed nodes answer, and one that runs is found through its voters", strings.Join(waiting, "; "))
		if err := sleep.For(ctx, askRetryDelay); err != nil {
			return err
		}
	}
}

// checkJoinedExists returns a *RefusalError if the cluster that this node waits to join is gone. The node may have
// learned that cluster's policy, so only a new process can found the next.
func (c *Cluster) checkJoinedExists(ctx context.Context) error {
	if c.survey == nil || c.survey.joined == 0 {
		return nil
	}
	if slices.ContainsFunc(c.askListed(ctx), func(r reply) bool { return r.err != nil || r.clusterID == c.survey.joined }) {
		return nil
	}
	return refuse("the cluster that %s was waiting to join is gone from all listed nodes: start this node again", c.config.Name)
}

// awaitCopies returns errWaiting unless all members that answer see a complete majority of each partition without the
// predecessor. That node's disk may only be unmounted, and nobody has said that it may be given up.
func (c *Cluster) awaitCopies(ctx context.Context, members []Member, predecessor Member) error {
	reason := c.missingWithout(ctx, members, predecessor)
	if reason == "" {
		return nil
	}
	c.setWaiting("waiting to replace the previous %s, until each partition has a complete majority without it (%s): "+
		"mount this node's old disk, or start the other nodes; -add replaces it without waiting", predecessor.Name, reason)
	return errWaiting
}

// missingWithout lets any no win, since a member of an older release does not see all that is missing.
func (c *Cluster) missingWithout(ctx context.Context, members []Member, predecessor Member) string {
	answers := make([]string, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.Node != predecessor.Node {
			wg.Go(func() { answers[i] = c.askWithout(ctx, m, predecessor.Name) })
		}
	}
	wg.Wait()
	reason := "no other node says how many copies there are"
	for i, answer := range answers {
		switch answer {
		case apitypes.CompleteWithout:
			reason = ""
		case "":
		default:
			return members[i].Name + " says: " + answer
		}
	}
	return reason
}

// askWithout returns apitypes.Result.Without, or "" if the member does not tell.
func (c *Cluster) askWithout(ctx context.Context, m Member, name string) string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+health.BriefLag)
	defer cancel()
	u := url.URL{Scheme: cmp.Or(m.Scheme, "http"), Host: net.JoinHostPort(m.Host, strconv.Itoa(m.Port)), Path: "/_ready", RawQuery: url.Values{"without": {name}}.Encode()}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return ""
	}
	response, err := (&http.Transport{DisableKeepAlives: true, DialContext: socket.DialHTTP, TLSClientConfig: c.config.Certificates.ClientConfig(m.Host)}).RoundTrip(request)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	var result apitypes.Result
	_ = json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(&result) // an error leaves it empty
	return result.Without
}

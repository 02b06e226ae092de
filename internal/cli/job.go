package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

const (
	jobPatience = time.Minute      // how long a command on many keys keeps trying without progress
	jobSilence  = 45 * time.Second // longer than a balancer waits for the answer to a write
)

// A job is a command that works on many keys.
type job struct {
	archive.Job
	meter     meter
	problems  io.Writer // where keys with trouble are named
	revivable bool      // the command is an import
	offline   bool      // the job asks no node
	matched   bool      // a key with the prefix was found, though Progress may not count it
}

// newJob reads the flags that such commands share. It asks no node yet.
func newJob(in *invocation) (*job, error) {
	own, j := in.args.Own, &job{problems: in.stderr, offline: in.args.On("offline")}
	switch j.Links = archive.Links(in.args.Last("links")); {
	case len(own["prefix"]) > 1 && !slices.ContainsFunc(in.command.flags, func(f config.Flag) bool { return f.Name == "except" }):
		return nil, usagef("-prefix may be given only once; run the command for each prefix")
	case slices.Contains(own["key"], "") || slices.Contains(own["except"], ""):
		return nil, usagef("-key and -except must not be empty")
	case len(own["links"]) > 0 && j.Links != archive.FollowLinks && j.Links != archive.SkipLinks:
		return nil, usagef("-links is %s; it must be follow or skip", config.Quote(string(j.Links)))
	}
	j.Select(own["prefix"], own["key"], own["except"])
	j.Into, j.Revive = in.args.Last("into"), in.args.On("expired")
	j.DeleteNewer = in.args.On("delete-newer")
	j.Note = func(text string) { j.meter.println(in.stderr, "estorajed: note: "+printable(text)) }
	j.Changed = func(key, how string) { j.meter.println(in.stdout, how+" "+showKey(key)) }
	j.Remark = func(key, text string) { j.meter.println(in.stderr, showKey(key)+": "+printable(text)) }
	j.meter.out, j.meter.progress, j.meter.began = in.stderr, &j.Progress, time.Now()
	j.meter.terminal = isTerminal(in.stderr) && in.getenv("TERM") != "dumb"
	j.Problem = func(name, why string) {
		if name == "" {
			j.meter.println(in.stderr, "estorajed: warning: "+printable(why))
		} else {
			j.matched = true
			j.meter.println(j.problems, showKey(name)+": "+printable(why))
		}
	}
	return j, nil
}

// run connects to the cluster, and does the work while the meter shows its progress.
func (j *job) run(ctx context.Context, in *invocation, work func(context.Context) error) error {
	if !j.offline {
		t, err := findTarget(in)
		if err != nil {
			return err
		}
		j.Pool = t.pool(ctx)
		defer j.Pool.Close()
	}
	for _, prefix := range in.args.Own["except"] {
		if doubt := rules.DoubtFolder(prefix); doubt != "" {
			in.note("-except: " + doubt)
		}
	}
	if in.advise(j.Into); rules.DoubtPrefix(j.Into) == "" && rules.DoubtFolder(j.Into) != "" {
		in.note(fmt.Sprintf("-into %q has no closing slash, so a.jpg becomes %q; for a folder, write %q", j.Into, j.Into+"a.jpg", j.Into+"/"))
	}
	defer func() {
		if p := &j.Progress; !j.matched && p.Keys.Load()+p.Skipped.Load()+p.Unchanged.Load()+p.Expired.Load() == 0 {
			in.advise(j.Prefix)
		}
	}()
	defer j.meter.show()()
	workCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := work(workCtx)
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return err
}

// finish prints the job's last line. If there were problems, it adds how many, and the command fails.
func (j *job) finish(line, problem string) error {
	problems := j.Progress.Problems.Load()
	if unchanged := j.Progress.Unchanged.Load(); unchanged > 0 {
		line += "; " + countOf(unchanged, "key") + " needed no change"
	}
	if expired := j.Progress.Expired.Load(); expired > 0 {
		line += "; left out " + countOf(expired, "key") + " that had expired"
		if j.revivable {
			line += " (-expired stores those too)"
		}
	}
	if locks := j.Progress.Locks.Load(); locks > 0 {
		line += "; left out " + countOf(locks, "lock") + " of Terraform"
	}
	if j.Within != nil {
		line += fmt.Sprintf("; the export's token could read only keys that begin with %q", j.Within)
	}
	if j.Pool != nil && j.Pool.Retries() > 0 {
		line += "; repeated " + countOf(j.Pool.Retries(), "request")
	}
	if problems == 0 {
		j.meter.println(j.meter.out, line)
		return nil
	}
	j.meter.println(j.meter.out, line+"; "+countOf(problems, problem)+", see above")
	return errReported
}

// pool returns the target together with the other members, which take over if it fails. A balancer names no members;
// it turns to another node by itself. The other URLs of -url take over in either case.
func (t *target) pool(ctx context.Context) *client.Pool {
	pool, _ := t.poolWith(ctx, jobPatience, jobSilence)
	return pool
}

// poolWith always returns a pool. The error says why the target has named no members.
func (t *target) poolWith(ctx context.Context, patience, silence time.Duration) (*client.Pool, error) {
	c := client.PoolConfig{Clients: []client.Client{t.node}, Patience: patience}
	s, err := t.status(ctx)
	if err == nil {
		c.Cluster = s.Cluster
		for _, n := range t.standIns(s) {
			c.Clients = append(c.Clients, t.member(n))
		}
	}
	for _, u := range t.named {
		other := t.connect(u, t.token)
		if !slices.ContainsFunc(c.Clients, func(known client.Client) bool { return known.URL() == other.URL() }) {
			c.Clients = append(c.Clients, other)
		}
	}
	for i := range c.Clients {
		c.Clients[i].Timeout, c.Clients[i].Silence = 0, silence
	}
	return client.NewPool(c), err
}

// standIns returns the members that may get the target's requests, and with them the token and the values.
func (t *target) standIns(s apitypes.Status) (nodes []apitypes.Node) {
	scheme, address, _ := strings.Cut(t.node.URL(), "://")
	// A loopback address means the node's machine. That is this machine, unless the URL is remote or a tunnel.
	sameMachine := isLoopback(address) && (!t.byURL || slices.ContainsFunc(s.Members, func(m apitypes.Member) bool { return m.Address == address }))
	for _, m := range s.Members {
		switch {
		case m.Name == s.Node, m.Address == "", t.isNodeToken && s.Tokens != "":
		case scheme == "https" && m.Scheme != "https":
		case isLoopback(m.Address) && !sameMachine:
		default:
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

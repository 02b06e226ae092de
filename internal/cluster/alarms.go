package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.uber.org/zap"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// etcd raises an alarm when it cannot go on safely, and accepts no changes until somebody disarms it. The node that runs
// etcd's leader handles the two known alarms: NOSPACE in maintenance.go, and CORRUPT here. Other alarms are only shown.
//
// CORRUPT means that the voters' data differ. etcd's hash check raises it, or crosscheck.go.
// The voter that differs from the majority is removed. It then deletes its
// etcd files, and the autopilot adds a voter that gets a fresh copy. Without a majority nobody knows which data is
// right, so the operator must choose, with 'estorajed rescue'.

// An Alarm is an active alarm of etcd.
type Alarm struct {
	Type  string // CORRUPT, NOSPACE, or what an unknown alarm calls itself
	Voter string // name of the voter that it concerns; "" if it names none of the present voters
}

func (a Alarm) String() string {
	if a.Voter == "" {
		return a.Type
	}
	return a.Type + " for " + a.Voter
}

func (a Alarm) is(t pb.AlarmType) bool { return a.Type == t.String() }

// problem describes the alarm and its remedy.
func (a Alarm) problem() string {
	const rescue = "stop all nodes and run 'estorajed rescue' on "
	switch {
	case a.is(pb.AlarmType_NOSPACE):
		return "etcd's database reached its quota: the node that runs etcd's leader frees space, and logs any failure"
	case !a.is(pb.AlarmType_CORRUPT):
		return fmt.Sprintf("etcd has raised the unknown alarm %s: see the voters' logs; if it stays, %sa voter", a, rescue)
	case a.Voter != "":
		return fmt.Sprintf("etcd has raised the alarm %s, whose copy of etcd's data differs: check its disk and memory; etcd's leader replaces that voter; if the alarm stays, %sanother voter", a, rescue)
	}
	return "etcd has raised the alarm CORRUPT, because the voters' data differ: start all voters, so that a majority can tell which is damaged; if the alarm stays, " + rescue + "the voter whose disk you trust"
}

// alarms returns the alarms in a report. A voter that knows a leader reports no other errors.
func (r *report) alarms() (list []Alarm) {
	for _, text := range r.Errors {
		var parsed pb.AlarmMember
		if prototext.Unmarshal([]byte(text), &parsed) != nil {
			list = append(list, Alarm{Type: text})
			continue
		}
		a := Alarm{Type: parsed.Alarm.String()}
		if i := slices.IndexFunc(r.members, func(m *pb.Member) bool { return m.ID == parsed.MemberID }); i >= 0 {
			a.Voter = r.members[i].Name
		}
		list = append(list, a)
	}
	slices.SortFunc(list, func(a, b Alarm) int { return strings.Compare(a.String(), b.String()) })
	return list
}

// corruptAlarm returns one of the CORRUPT alarms, or nil. An alarm that names a voter comes first.
func corruptAlarm(server *etcdserver.EtcdServer) (found *pb.AlarmMember) {
	for _, a := range server.Alarms() {
		if a.Alarm == pb.AlarmType_CORRUPT && (found == nil || a.MemberID > found.MemberID) {
			found = a
		}
	}
	return found
}

// watchCorruption handles CORRUPT alarms while this node's etcd is the leader.
func (c *Cluster) watchCorruption(ctx context.Context) error {
	down := downtimes{}
	for sleep.For(ctx, pollPeriod) == nil {
		embedded := c.localEtcd().running()
		if embedded == nil || embedded.Server.Leader() != embedded.Server.MemberID() {
			clear(down) // without a leader, every voter looks unhealthy
			continue
		}
		down = down.updated(c.monitor.status().voters, time.Now())
		alarm := corruptAlarm(embedded.Server)
		if alarm == nil {
			continue
		}
		if err := c.mendCorruption(ctx, embedded.Server, alarm, down); err != nil && ctx.Err() == nil {
			c.log.Warn("the alarm CORRUPT cannot be cleared yet", zap.Error(err))
		}
	}
	return nil
}

// mendCorruption takes the next step against an alarm. Each step depends only on etcd's state, so a new leader continues
// the work.
func (c *Cluster) mendCorruption(ctx context.Context, leader *etcdserver.EtcdServer, alarm *pb.AlarmMember, down downtimes) error {
	etcd, err := c.etcdClient()
	if err != nil {
		return err
	}
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	list, err := etcd.MemberList(ctx)
	if err != nil {
		return err
	}
	damaged := alarm.MemberID
	if damaged == 0 {
		if damaged, err = outvoted(list.Members, c.hashes(ctx, list.Members, leader.KV().Rev())); err != nil {
			return err
		}
	}
	i := slices.IndexFunc(list.Members, func(m *pb.Member) bool { return m.ID == damaged })
	switch old := c.oldReleases(); {
	case i < 0:
		return disarm(ctx, etcd, alarm)
	case len(list.Members) == 1:
		return errors.New("the damaged voter is the only one")
	case len(old) > 0:
		return errors.New(finishUpgrade(old))
	case damaged == uint64(leader.MemberID()):
		return leader.TryTransferLeadershipOnShutdown() // the next leader removes this voter
	}
	if _, err = etcd.MemberRemove(ctx, damaged); err == nil {
		if c.config.Events.DamagedVoterRemoved != nil {
			c.config.Events.DamagedVoterRemoved(list.Members[i].Name)
		}
		return nil
	}
	if id := down.obstacle(alarm, err, time.Now()); id != 0 {
		_, err = etcd.MemberRemove(ctx, id)
	}
	return err
}

// oldReleases returns the names of the members that run the first release, with which no voter is added again. An alarm
// keeps an upgraded node from registering, so its announcement counts too.
func (c *Cluster) oldReleases() (names []string) {
	intent := c.Intent()
	for _, m := range c.view().Members {
		if m, _ = c.Locate(m); m.isOldRelease() && !intent.Nodes[m.Name].Remove {
			names = append(names, m.Name)
		}
	}
	return names
}

func finishUpgrade(old []string) string {
	return fmt.Sprintf("the damaged voter cannot be replaced while the first release runs on %s: finish the upgrade", strings.Join(old, ", "))
}

// downtimes says since when each unhealthy voter has been so, by id.
type downtimes map[uint64]time.Time

func (d downtimes) updated(voters []Voter, now time.Time) downtimes {
	next := downtimes{}
	for _, v := range voters {
		if !v.Healthy && v.id != 0 {
			next[v.id] = cmp.Or(d[v.id], now)
		}
	}
	return next
}

// obstacle returns a voter that must be removed before the damaged one, or 0. etcd refuses to remove a voter that its
// quorum needs, so those that are gone go first.
//
// If the alarm names no voter, a majority has just outvoted the damaged one. That majority is a quorum, so waiting is enough.
func (d downtimes) obstacle(alarm *pb.AlarmMember, refusal error, now time.Time) uint64 {
	if alarm.MemberID == 0 || !errors.Is(refusal, rpctypes.ErrUnhealthy) && !errors.Is(refusal, rpctypes.ErrMemberNotEnoughStarted) {
		return 0
	}
	for id, since := range d {
		if id != alarm.MemberID && now.Sub(since) > voterGoneAfter {
			return id
		}
	}
	return 0
}

// hashes asks the voters for a hash of their data at one revision. The result has the voters that answered, by id.
func (c *Cluster) hashes(ctx context.Context, members []*pb.Member, revision int64) map[uint64]uint32 {
	hashes := map[uint64]uint32{}
	for _, url := range c.monitor.urls() {
		conn, err := c.monitor.conn(url)
		if err != nil {
			continue
		}
		// A request that names the revision may get the remembered hash of a compaction, and not that of the data.
		r, err := pb.NewMaintenanceClient(conn).HashKV(ctx, &pb.HashKVRequest{})
		if err == nil && r.HashRevision == revision && slices.ContainsFunc(members, func(m *pb.Member) bool { return m.ID == r.Header.MemberId }) {
			hashes[r.Header.MemberId] = r.Hash
		}
	}
	return hashes
}

// outvoted returns a voter whose hash differs from that of a majority, or 0 if there is none. It fails if no majority
// has the same hash.
func outvoted(members []*pb.Member, hashes map[uint64]uint32) (uint64, error) {
	voters := slices.DeleteFunc(slices.Clone(members), func(m *pb.Member) bool { return m.IsLearner })
	counts := map[uint32]int{}
	for _, hash := range hashes {
		counts[hash]++
	}
	for hash, count := range counts {
		if count <= len(voters)/2 {
			continue
		}
		for id, other := range hashes {
			if other != hash {
				return id, nil
			}
		}
		return 0, nil
	}
	return 0, fmt.Errorf("no majority of the %d voters has the same data; %d answer", len(voters), len(hashes))
}

// disarm clears an alarm, and compacts at a new revision. etcd compares the hashes of the latest compaction, so it
// would otherwise find the old difference again.
func disarm(ctx context.Context, etcd *clientv3.Client, alarm *pb.AlarmMember) error {
	if _, err := etcd.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
		return err
	}
	r, err := etcd.Put(ctx, disarmedKey, "")
	if err == nil {
		_, err = etcd.Compact(ctx, r.Header.Revision)
	}
	return err
}

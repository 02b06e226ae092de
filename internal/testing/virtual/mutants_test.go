//go:build mutants

package virtual

import (
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

// A mutant is a deliberate bug in the concurrent code. TestVirtual must catch it within minutes.
type mutant struct {
	name    string
	changes []mutation.Change
}

// oneChange returns the change list for a mutant that needs a single replacement.
func oneChange(file, before, after string) []mutation.Change {
	return []mutation.Change{{File: file, Old: before, New: after}}
}

const (
	proposerFile = "replication/coordinator/proposer.go"
	gatherFile   = "replication/coordinator/gather.go"
	writeFile    = "replication/coordinator/write.go"
	readFile     = "replication/coordinator/read.go"
	putFile      = "replication/replica/put.go"
	fenceFile    = "feature/tfstate/fence.go"
	keeperFile   = "feature/versions/versions.go"
	planFile     = "cli/archive/restore_plan.go"
	unseenFile   = "feature/quota/unseen.go"
	stageFile    = "store/stage.go"
)

var mutants = []mutant{
	{"the coordinator also attributes one replica's answer to a second replica", oneChange(gatherFile, "		inbox.put(resp)\n", `		_, set := c.locate(k)
		for node := range set.Members() {
			if forged := *resp; forged.body == nil && node != forged.message.To {
				forged.message.To = node
				defer inbox.put(&forged)
				break
			}
		}
		inbox.put(resp)
`)},
	{"an accept is acknowledged before the store has answered", oneChange(putFile, "	err := r.putUploaded(ctx, k, &q.Message)\n", `	if q.Message.Phase == register.Accept {
		go func() { _ = r.store.Put(context.WithoutCancel(ctx), k, q.Message.Epoch, *q.Message.Record) }()
		q.Stored()
		return nil
	}
	err := r.putUploaded(ctx, k, &q.Message)
`)},
	{"a coordinator that stops answering is assumed not to have started the write", oneChange(writeFile, "	if res.err != nil {\n		if current {\n", `	if res.err != nil {
		d.state.HandleReport(res.number, register.Report{Err: register.ErrUnreachable})
		if false {
`)},
	{"a client disconnect aborts a write even after its Accept messages were sent", oneChange(proposerFile, "	if p.op.Sent() {\n		return nil\n	}\n	return ctx.Done()", "	return ctx.Done()")},
	{"a read returns an already opened value without checking its version", oneChange(readFile, "localCopy.body != nil && localCopy.record.Version == state.Version", "localCopy.body != nil")},
	{"an interrupted read resumes with the bytes of another version", oneChange("replication/coordinator/resuming_body.go", "if err == nil && body != nil && rec.Version == b.version {", "if err == nil && body != nil && !rec.Version.IsZero() {")},
	{"a staged value is removed although a record refers to it", []mutation.Change{
		{File: stageFile, Old: "	stagedAt  time.Time\n", New: "	stagedAt  time.Time\n	name   string\n"},
		{File: stageFile, Old: "	delete(s.staged, it.Rec.Value.Stage)\n", New: ""},
		{File: stageFile, Old: "	name := stagePath(it.Rec.Value.Stage)\n", New: "	name := stagePath(it.Rec.Value.Stage)\n	st.name = name\n"},
		{File: stageFile, Old: "		st.file.Close()\n		_ = s.fs.Remove(uploadPath(id))", New: "		st.file.Close()\n		_ = s.fs.Remove(st.name)\n		_ = s.fs.Remove(uploadPath(id))"},
		{File: "replication/coordinator/stage.go", Old: "time.AfterFunc(2*c.timeout, func() {", New: "time.AfterFunc(0, func() {"},
	}},
	{"a staged value without a record is never removed", oneChange("store/run.go", "		s.expireStaged()\n", "")},
	{"a writer that gives up waiting never releases the key's lock", oneChange("replication/coordinator/turns.go", "	if i < 0 {\n		t.release(k)\n	}\n", "")},
}

// fenceMutants are for TestFencing.
var fenceMutants = []mutant{
	{"a fenced save has no condition", oneChange(fenceFile, "	change.Condition = register.Unchanged(&state)\n", "")},
	{"a save passes while the lock is free", oneChange(fenceFile, "&& !lockIsHere:", "&& (lockIsHere || true):")},
	{"a run's save may undo its later one", oneChange(fenceFile, "return w.serial < writers[0].serial", "return false")},
}

// keeperMutants are for TestVersions.
var keeperMutants = []mutant{
	{"a write replaces a version that it has not kept", oneChange(keeperFile, "		change.Condition = register.Unchanged(&current)\n", "")},
	{"a write goes on although its copy has failed", oneChange(keeperFile, "	return change, err\n}\n\n// copy stores", "	return change, nil\n}\n\n// copy stores")},
}

// undoMutants are for TestUndo.
var undoMutants = []mutant{
	{"a date is taken from the ballot", oneChange("model/register/date.go", "	now, ok := o.calendar()\n", "	now, ok := r.Version.Time.Wall(), true\n")},
	{"a date is taken from the node's own clock", oneChange("feature/expiry/clock.go", "case now.Sub(own).Abs() > rightWithin:", "case now.IsZero():")},
	{"a copy replaces a destroy's marker", oneChange(keeperFile, "case found.Destroyed, readAt", "case !found.Destroyed && readAt")},
	{"a restore takes a held lease", oneChange("api/restore.go", ", versions.IsHeldLease(&current):", ":")},
	{"a restore ignores a destroyed version", oneChange(planFile, "		return Step{}, errDestroyed\n", "		return Step{}, nil\n")},
	{"a restore does not name a key that was created later", oneChange(planFile, "return Step{}, errCreatedLater", "return Step{}, nil")},
	{"a restore names every key", oneChange(planFile, "	hadExpired :=", "	if i >= 0 {\n		return Step{}, ErrUnknownPast\n	}\n	hadExpired :=")},
	{"a restored state is not fenced", oneChange(fenceFile, "if !IsFenced(state) && !IsFenced(earlier) {", "if !IsFenced(state) {")},
	{"an import writes an equal value again", oneChange("api/unchanged.go", "if i < 0 || len(", "if i < 0 || true || len(")},
	{"a node that has joined counts only its own copies", []mutation.Change{
		{File: unseenFile, Old: "a.last.began != 0 && a.last.share != share", New: "false"},
		{File: unseenFile, Old: "	if a.last.share == 1 {\n", New: "	if true {\n"},
		{File: unseenFile, Old: "if a.last.share == 1 || a.quota.Bytes == 0", New: "if true || a.quota.Bytes == 0"},
	}},
}

// accessMutants are for TestAccess.
var accessMutants = []mutant{
	{"a minority suffices for a change", oneChange("access/change.go", "saved > asked/2 &&", "saved > 0 &&")},
	{"a change counts as saved once it is in force", oneChange("access/change.go", "if m.Saved >= record.Serial {", "if m.InForce >= record.Serial {")},
	{"a change ignores the one before it", oneChange("access/change.go", " || held.Serial != serial", "")},
	{"a starting node fetches nothing from a majority", oneChange("replication/rollback/rollback.go", "len(pending) > 0 && ctx.Err() == nil;", "false;")},
	{"a node fetches nothing after a pause", oneChange("access/admit.go", "hasWoken && m.Name", "false && hasWoken && m.Name")},
	{"a node without etcd fetches nothing from its peers", oneChange("access/holder.go", "if m.InForce > h.Serial() {", "if false {")},
	{"a stream outlasts its token", oneChange("access/admit.go", "			h.config.Apply(h.Rules())\n", "")},
	{"an invitation is not used up", oneChange("access/invite/invite.go", "v.admit(r, true)", "v.admit(r, false)")},
	{"a lone node waits for no call", oneChange("replication/rollback/rollback.go", "len(c.Probes) == 0 && !c.IsLocal", "false")},
	{"a call does not stop an old image", oneChange("cluster/peer/progress.go", "		return k.RollbackReason(stored)\n", "		return \"\"\n")},
}

// TestMutants checks that every mutant is caught.
func TestMutants(t *testing.T) {
	caughtRE := regexp.MustCompile(`after (\d+) seeds (seed \d+ fails|the runs lack .*\])`)
	violationRE := regexp.MustCompile(`BROKEN: (.*)`)
	testOf := map[string]string{} // by the mutant's name
	for test, list := range map[string][]mutant{"TestVirtual": mutants, "TestFencing": fenceMutants, "TestVersions": keeperMutants, "TestUndo": undoMutants, "TestAccess": accessMutants} {
		for _, m := range list {
			testOf[m.name] = "^" + test + "$"
		}
	}
	for _, m := range mutation.Select(t, slices.Concat(mutants, fenceMutants, keeperMutants, undoMutants, accessMutants), func(m mutant) []mutation.Change { return m.changes }) {
		t.Run(m.name, func(t *testing.T) {
			binary := mutation.Build(t, "testing/virtual", m.changes...)
			out, failed := mutation.Run(t, "testing/virtual", binary, testOf[m.name], 5*time.Minute, "-base=1", "-seconds=200")
			match := caughtRE.FindString(out)
			if !failed || match == "" {
				t.Fatalf("not caught (failed: %v):\n%s", failed, out[max(0, len(out)-2000):])
			}
			t.Logf("caught: %s: %s", match, violationRE.FindString(out))
		})
	}
}

package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Keys in etcd. The cluster state is stored under /estorajed/agreed/. Nodes watch only that prefix, so changes to other
// keys do not wake them. A voter is a node that runs an etcd member.
const (
	prefix       = "/estorajed/"
	agreedPrefix = prefix + "agreed/"
	settingsKey  = agreedPrefix + "settings"  // JSON of Settings; never changed once a ring table exists
	initialKey   = agreedPrefix + "initial"   // JSON: names of the cluster's initial nodes; never changed
	numberKey    = agreedPrefix + "number"    // highest node number assigned so far; only grows
	memberPrefix = agreedPrefix + "members/"  // one key per node name; JSON of Member
	tableKey     = agreedPrefix + "ring"      // ring.Table, encoded
	intentKey    = agreedPrefix + "wishes"    // JSON of Intent: what operators have asked for
	formerKey    = agreedPrefix + "former"    // JSON: names of the nodes that were removed
	expelledKey  = agreedPrefix + "expelled"  // JSON: numbers of the nodes that were removed or replaced
	namesKey     = agreedPrefix + "names"     // JSON: the names that the nodes of expelledKey had, by number
	forgottenKey = agreedPrefix + "forgotten" // JSON of View.Forgotten
	rescuedKey   = agreedPrefix + "rescued"   // JSON: first ring epoch after etcd was rebuilt; see rescue.go
	candidateKey = agreedPrefix + "candidate" // JSON of candidate: the node chosen as the next voter
	rescueKey    = agreedPrefix + "rescue"    // JSON of View.Rescue
	policyKey    = agreedPrefix + "policy"    // JSON of policy.Record
	upkeepKey    = agreedPrefix + "upkeep"    // JSON of View.Upkeep
	alivePrefix  = prefix + "alive/"          // one key per node name, on the node's lease; value: Member.Start
	disarmedKey  = prefix + "disarmed"        // empty; written after an alarm, to get a new revision
	defragKey    = prefix + "defragmenting"   // name of the voter that is defragmenting; on that voter's lease
)

// A keySnapshot is a snapshot of the etcd keys under /estorajed/agreed/.
type keySnapshot map[string]*mvccpb.KeyValue

// latestRevision returns the highest revision of all keys, and the number of keys. If two calls return the same pair,
// the snapshot did not change between them.
func (snap keySnapshot) latestRevision() (revision int64, keys int) {
	for _, kv := range snap {
		revision = max(revision, kv.ModRevision)
	}
	return revision, len(snap)
}

// decode unmarshals the JSON value of key. It returns errIncomplete if the key is missing.
func (snap keySnapshot) decode(key string, dst any) error {
	kv := snap[key]
	if kv == nil {
		return errIncomplete
	}
	if err := json.Unmarshal(kv.Value, dst); err != nil {
		return fmt.Errorf("etcd key %s: %w", key, err)
	}
	return nil
}

func (snap keySnapshot) settings() (s Settings, err error) { return s, snap.decode(settingsKey, &s) }

// member returns the registration of the named node; kv is nil if there is none.
func (snap keySnapshot) member(name string) (m Member, kv *mvccpb.KeyValue, err error) {
	kv = snap[memberPrefix+name]
	if kv == nil {
		return Member{}, nil, nil
	}
	return m, kv, snap.decode(memberPrefix+name, &m)
}

// joinedLater reports whether the named node joined after the cluster was formed.
func (snap keySnapshot) joinedLater(name string) bool {
	var founders []string
	return snap.decode(initialKey, &founders) == nil && !slices.Contains(founders, name)
}

func (snap keySnapshot) candidate() (c candidate, err error) {
	if snap[candidateKey] == nil {
		return candidate{}, nil
	}
	return c, snap.decode(candidateKey, &c)
}

// members returns the registered nodes, sorted by node number.
func (snap keySnapshot) members() ([]Member, error) {
	var list []Member
	for key := range snap {
		name, ok := strings.CutPrefix(key, memberPrefix)
		if !ok {
			continue
		}
		m, _, err := snap.member(name)
		if err != nil {
			return nil, err
		}
		list = append(list, m)
	}
	slices.SortFunc(list, func(x, y Member) int { return cmp.Compare(x.Node, y.Node) })
	return list, nil
}

// errIncomplete means that the cluster is still being formed.
var errIncomplete = errors.New("etcd holds no complete view yet")

// view returns the snapshot as a View. It returns errIncomplete if the ring table or the settings are missing.
func (snap keySnapshot) view() (v View, err error) {
	table := snap[tableKey]
	if table == nil {
		return View{}, errIncomplete
	}
	if v.Settings, err = snap.settings(); err != nil {
		return View{}, err
	}
	if v.Members, err = snap.members(); err != nil {
		return View{}, err
	}
	if v.Table, err = ring.Decode(table.Value); err != nil {
		return View{}, fmt.Errorf("etcd key %s: %w", tableKey, err)
	}
	v.TableRevision = table.ModRevision
	if snap[formerKey] != nil {
		err = snap.decode(formerKey, &v.Former)
	}
	if snap[expelledKey] != nil && err == nil {
		err = snap.decode(expelledKey, &v.Expelled)
	}
	if snap[namesKey] != nil && err == nil {
		err = snap.decode(namesKey, &v.Names)
	}
	if snap[forgottenKey] != nil && err == nil {
		err = snap.decode(forgottenKey, &v.Forgotten)
	}
	if snap[rescueKey] != nil && err == nil {
		err = snap.decode(rescueKey, &v.Rescue)
	}
	if snap[upkeepKey] != nil && err == nil {
		err = snap.decode(upkeepKey, &v.Upkeep)
	}
	return v, err
}

// mustMarshal returns v as JSON. Callers pass only plain structs, for which encoding cannot fail.
func mustMarshal(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// keyUnchanged returns a condition that makes a transaction fail if the key has changed since it was read.
//
// For settingsKey, the condition compares the value instead of the revision, because the value contains the cluster id.
// Another cluster's etcd may have taken over a voter's address. A transaction sent there finds a different id, and
// fails. For this reason, callers always include the condition on settingsKey.
func (snap keySnapshot) keyUnchanged(key string) clientv3.Cmp {
	kv := snap[key]
	switch {
	case kv == nil:
		return absent(key)
	case key == settingsKey:
		return clientv3.Compare(clientv3.Value(key), "=", string(kv.Value))
	}
	return clientv3.Compare(clientv3.ModRevision(key), "=", kv.ModRevision)
}

// unchanged returns conditions that make a transaction fail if the settings or one of the keys have changed since they
// were read.
func (snap keySnapshot) unchanged(keys ...string) []clientv3.Cmp {
	conditions := []clientv3.Cmp{snap.keyUnchanged(settingsKey)}
	for _, key := range keys {
		conditions = append(conditions, snap.keyUnchanged(key))
	}
	return conditions
}

func absent(key string) clientv3.Cmp { return clientv3.Compare(clientv3.CreateRevision(key), "=", 0) }

// applyEvent applies one watch event to the snapshot.
func (snap keySnapshot) applyEvent(e *clientv3.Event) {
	if e.Type == mvccpb.DELETE {
		delete(snap, string(e.Kv.Key))
		return
	}
	snap[string(e.Kv.Key)] = e.Kv
}

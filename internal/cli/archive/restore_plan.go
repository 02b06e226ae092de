package archive

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// A Step puts an earlier version back, or deletes a key. It applies only if the key is still as it was planned for. The
// zero Step does nothing.
type Step struct {
	Key     string
	Current string           // the key's ETag; empty if it has no value
	Wanted  apitypes.Version // without an ETag, the key is to be deleted
}

func (s Step) String() string {
	switch {
	case s.Wanted.ETag == "":
		return "delete"
	case s.Current == "":
		return "undelete"
	}
	return "roll back"
}

// Why a key cannot be restored.
var (
	ErrUnknownPast  = errors.New("its history does not say what it held at that time")
	errDestroyed    = errors.New("that version was destroyed")
	errCreatedLater = errors.New("it was created later; -delete-newer deletes it")
	errHeld         = errors.New("it is a lock or a lease now")
)

// StepTo returns the step that gives a key its state at a time. Only with deleteNewer does it delete a key that was
// created later.
//
// A value lasted until it was replaced, and beyond if the next value follows it. If it was deleted, and the next value
// followed nothing, the key was absent in between. But absence is proven only as far back as the history is complete.
func StepTo(h client.History, at time.Time, deleteNewer bool) (Step, error) {
	i := indexAfter(h.Versions, at)
	var then, next apitypes.Version
	if i > 0 {
		then = h.Versions[i-1]
	}
	if i < len(h.Versions) {
		next = h.Versions[i]
	}
	hadExpired := then.Expires != "" && !isAfter(then.Expires, at)
	switch {
	case then.Current:
		return Step{}, nil
	case i > 0 && (next.Follows == then.ETag || isAfter(then.Replaced, at)):
		if hadExpired {
			return stepBack(h.Versions, apitypes.Version{})
		}
		return stepBack(h.Versions, then)
	case !h.Covers(at), next.ETag != "" && next.Follows != apitypes.FollowsNothing, i > 0 && !then.Deleted:
		return Step{}, ErrUnknownPast
	}
	s, err := stepBack(h.Versions, apitypes.Version{})
	if s.Key != "" && i == 0 && !deleteNewer {
		return Step{}, errCreatedLater
	}
	return s, err
}

// stepBack returns the step to a version, or for the zero Version to no value. A lease that is put back would never end.
func stepBack(history []apitypes.Version, wanted apitypes.Version) (Step, error) {
	s, err := StepToVersion(history, wanted)
	if s.Key != "" && wanted.Lease && (wanted.Expires != "" || wanted.ReplacedApproximate) { // release 0.4 kept no deadline
		return Step{}, fmt.Errorf("it was written like a lease, by If-None-Match with a ttl; to put it back without that ttl, name its ETag %s", strings.Trim(wanted.ETag, `"`))
	}
	return s, err
}

// StepToVersion returns the step to one of the history's versions.
func StepToVersion(history []apitypes.Version, wanted apitypes.Version) (Step, error) {
	var current apitypes.Version
	if n := len(history); n > 0 && history[n-1].Current {
		current = history[n-1]
	}
	gainedDeadline := wanted.Expires == "" && current.Expires != ""
	switch {
	case current.ETag == wanted.ETag, current.Restores != "" && current.Restores == wanted.ETag && !gainedDeadline:
		return Step{}, nil
	case current.Type == apitypes.LockType, current.Lease && current.Expires != "":
		return Step{}, errHeld
	case wanted.Destroyed:
		return Step{}, errDestroyed
	}
	return Step{cmp.Or(wanted.Key, current.Key), current.ETag, wanted}, nil
}

// StepToPrevious returns the step to the version before the present one, or to the last one of a deleted key. After a
// restore there is none, because the version before it is what that restore has undone.
func StepToPrevious(history []apitypes.Version) (Step, error) {
	i := len(history) - 1
	if i >= 0 && history[i].Current {
		current := history[i]
		if current.Restores != "" {
			return Step{}, nil
		}
		for i >= 0 && history[i].Written == current.Written && history[i].Follows == current.Follows { // also a copy from before a renewal
			i--
		}
		if i >= 0 && !slices.Contains([]string{"", apitypes.FollowsNothing, history[i].ETag}, current.Follows) {
			return Step{}, errors.New("the version before its present one is gone; name the ETag of another")
		}
	}
	if i < 0 {
		return Step{}, ErrNoVersion
	}
	return stepBack(history, history[i])
}

// ErrNoVersion says that a key lacks the version that was asked for.
var ErrNoVersion = errors.New("it has no such earlier version ('estorajed versions' lists them; only keys under -keep have any)")

// doubtOf tells whether StepTo relies on a date that may be late, and whether that may have changed its result.
func doubtOf(history []apitypes.Version, at time.Time) (relies, matters bool) {
	i := indexAfter(history, at)
	check := func(date string, isApproximate bool) {
		if isApproximate && isAfter(date, at) {
			relies, matters = true, matters || !isAfter(date, at.Add(apitypes.ApproximateBy))
		}
	}
	if i > 0 {
		check(history[i-1].Replaced, history[i-1].ReplacedApproximate)
	}
	if i < len(history) {
		check(history[i].Written, history[i].WrittenApproximate)
	}
	return relies, matters
}

// indexAfter returns the index behind the last version that was written by a time. Dates that are approximate need not
// ascend, but they are never early.
func indexAfter(history []apitypes.Version, at time.Time) int {
	i := len(history)
	for i > 0 && isAfter(history[i-1].Written, at) {
		i--
	}
	return i
}

func isAfter(text string, at time.Time) bool {
	t, err := time.Parse(time.RFC3339, text)
	return err == nil && t.After(at)
}

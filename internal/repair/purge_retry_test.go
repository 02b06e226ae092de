package repair

import (
	"fmt"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

func fixedEpoch(key.Key) uint64 { return 3 }

func TestPurgeRetriesBackOffAndEnd(t *testing.T) {
	retries, now := PurgeRetries{}, time.Unix(1, 0)
	purge := register.Message{To: 2, Epoch: 3, Phase: register.Purge, Ballot: register.Stamp{Time: 7, Node: 1}}
	retries.Add(now, "k", purge)
	var pauses []time.Duration
	for last := now; len(retries) > 0; now = now.Add(pollInterval) {
		for _, retry := range retries.Due(now, fixedEpoch) {
			pauses = append(pauses, now.Sub(last))
			last = now
			retries.RecordAttempt(now, retry, false)
			retries.Add(now, "k", purge) // queuing the same purge again must not reset the backoff
			if len(pauses) >= maxPurgeRetries {
				retries.RecordAttempt(now, retry, true)
			}
		}
	}
	if len(pauses) != maxPurgeRetries || pauses[0] != purgeBackoffMin || pauses[1] != 2*purgeBackoffMin || pauses[maxPurgeRetries-1] != purgeBackoffMax {
		t.Errorf("the pauses are %v; want maxPurgeRetries pauses that double from purgeBackoffMin up to purgeBackoffMax", pauses)
	}
	retries.Add(now, "k", purge)
	for range maxPurgeRetries {
		retries.RecordAttempt(now, PurgeRetry{Key: "k", Message: purge}, false)
	}
	if retries.RecordAttempt(now, PurgeRetry{Key: "k", Message: purge}, false); len(retries) > 0 {
		t.Errorf("after %d tries %+v is still queued; want nothing", maxPurgeRetries, retries)
	}
}

func TestPurgeRetriesAreBoundedAndKeepTheNewestProof(t *testing.T) {
	retries, now := PurgeRetries{}, time.Unix(1, 0)
	purge := register.Message{To: 2, Epoch: 3, Phase: register.Purge}
	for i := range 2 * purgeMax {
		retries.Add(now, key.Key(fmt.Sprint(i)), purge)
	}
	if len(retries) != purgeMax {
		t.Errorf("%d retries are queued, want purgeMax", len(retries))
	}
	retries.RecordAttempt(now, PurgeRetry{Key: "7", Message: purge}, false)
	purge.Ballot = register.Stamp{Time: 9, Node: 1}
	retries.Add(now, "7", purge)
	if got := retries[purgeTarget{"7", 2}]; got.Message.Ballot != purge.Ballot || got.tries != 0 {
		t.Errorf("the purge of a newer tombstone is queued as %+v; want the new ballot and 0 tries", got)
	}
}

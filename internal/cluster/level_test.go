package cluster

import (
	"encoding/json"
	"testing"
)

func TestReleasesUnderstandEachOthersRecords(t *testing.T) {
	for record, want := range map[string]string{
		`{"version":"acff133"}`:                                          "0.1",
		`{"version":"7532159","moves":true}`:                             "0.2",
		`{"version":"79037c4","moves":true,"expiry":true}`:               "0.3",
		`{"version":"0.4+1234567","moves":true,"expiry":true,"level":4}`: "0.4",
		`{"version":"1.0+1234567","moves":true,"expiry":true,"level":5}`: "1.0",
	} {
		var m Member
		if err := json.Unmarshal([]byte(record), &m); err != nil || m.Release() != want {
			t.Errorf("%s is release %s (%v), want %s", record, m.Release(), err, want)
		}
		var before, after struct{ Moves, Expiry bool }
		if json.Unmarshal([]byte(record), &before) != nil || json.Unmarshal([]byte(mustMarshal(m)), &after) != nil || before != after {
			t.Errorf("%s is written as %s, in which an older release finds other flags", record, mustMarshal(m))
		}
	}
}

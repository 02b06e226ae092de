package cli

import (
	"strings"
	"testing"
	"time"
)

const lastNight = `{"since":"2027-01-03T12:00:00Z","trouble":"1 warning, until now","missing":["node_2"],"events":[
	{"time":"2027-01-03T12:00:07Z","code":"policy_changed","count":1,"text":"token a\u001b[2J\nadded"},
	{"time":"2027-01-04T12:00:00Z","code":"node_down","node":"node_2","ongoing":true,"count":1,"seconds":7200,"text":"is down, for 2.0 h so far"}]}`

func TestEventsHaveOneLineEach(t *testing.T) {
	code, stdout, errs := runCommand(t, startFakeNode(t, map[string]string{"/_events?since=": lastNight}), "events")
	first := time.Date(2027, 1, 3, 12, 0, 7, 0, time.UTC).Local()
	second := first.Add(24*time.Hour - 7*time.Second)
	const heading = "Monday, 2006-01-02 (MST)\n15:04:05"
	want := first.Format(heading) + "          token a [2J added\n\n" + second.Format(heading) + "  node_2  is down, for 2.0 h so far\n\nNo answer from node_2 "
	if code != exitSuccess || !strings.HasPrefix(stdout, want) {
		t.Errorf("exit code %d, %s, and the output\n%s\nwant\n%s", code, errs, stdout, want)
	}
}

func TestStatusRecallsTheLastDay(t *testing.T) {
	_, stdout, errs := runCommand(t, startFakeNode(t, map[string]string{"/_cluster_status": threeNodes, "/_events?since=1d": lastNight}), "status")
	for _, want := range []string{"\nThe last day had trouble: 1 warning, until now. See 'estorajed events -since 1d'.\n", "down for 2h0m0s"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("%q is missing in\n%s%s", want, stdout, errs)
		}
	}
}

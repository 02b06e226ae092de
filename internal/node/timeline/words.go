package timeline

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/overview"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// For returns the events that reach into the latest period, in the words that a viewer may see.
func (m *Merged) For(viewer apitypes.Viewer, period time.Duration) apitypes.Timeline {
	t := apitypes.Timeline{Since: m.now.Add(-min(period, Kept)), Time: m.now, Events: []apitypes.Event{}, Trouble: m.trouble(), Missing: m.missing}
	for _, e := range m.entries {
		if e.End.Before(t.Since) && !e.Ongoing {
			continue
		}
		event, maySee := e.Event, viewer.ReadsAll
		if e.Code == policyChanged {
			maySee = viewer.Admin
		}
		if maySee && e.Private != "" {
			event.Text = e.Private
		}
		event.Text = e.line(event.Text)
		t.Events = append(t.Events, event)
	}
	return t
}

// Traffic returns the series of each node that has answered.
func (m *Merged) Traffic() map[string]apitypes.Series { return m.traffic }

// pastTense has the verbs of findings.
var pastTense = strings.NewReplacer(" is ", " was ", " are ", " were ", " has ", " had ", " have ", " had ", " does ", " did ", " cannot ", " could not ",
	" can ", " could ", " takes ", " took ", " keeps ", " kept ", " lack ", " lacked ", " lacks ", " lacked ", " fail,", " failed,", " fail ", " failed ",
	" come,", " came,", " refuses ", " refused ", " gives ", " gave ", " may ", " could ")

// verbatim matches users' text, and the errors of the system.
var verbatim = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\(.*\)`)

func inPastTense(text string) (past string) {
	kept := append(verbatim.FindAllString(text, -1), "")
	for i, words := range verbatim.Split(text, -1) {
		past += pastTense.Replace(words) + kept[i]
	}
	return past
}

// line completes a text with the event's length. It leaves out the node's name, which stands beside it.
func (e *mergedEntry) line(text string) string {
	if e.ID != "" || e.Code == started {
		return text
	}
	length, period := rules.FormatAge(time.Duration(e.Seconds*float64(time.Second))), rules.FormatAge(e.End.Sub(e.Time))
	if e.isAbsence() {
		switch {
		case e.Count > 1:
			return fmt.Sprintf("%s %d times in %s", text, e.Count, period)
		case e.Ongoing:
			return text + ", and has not served for " + length
		case e.Text == "crashed" && !e.wasSeenToBegin:
			length = "at most " + length
		}
		return text + ", and was down for " + length
	}
	if overview.IsOfRequests(e.Code) {
		text = strings.Replace(text, " in the last ", " in the worst ", 1)
	}
	if !e.Ongoing {
		text = inPastTense(text)
	}
	if rest, ok := strings.CutPrefix(text, e.Node+"'s "); ok {
		text = rest
	} else if rest, ok := strings.CutPrefix(text, e.Node+" "); ok && !strings.HasPrefix(rest, "and ") {
		text = rest
	}
	if text += ", for " + length; e.Ongoing {
		text += " so far"
	}
	if e.Count > 1 {
		text += fmt.Sprintf(" (%d times in %s)", e.Count, period)
	}
	return text
}

// trouble sums up the events of the last day that someone should look at.
// Settings that need attention are no incident.
func (m *Merged) trouble() string {
	var parts []string
	var end time.Time
	counts, goesOn := map[string]int{}, false
	for _, e := range m.entries {
		if m.now.Sub(e.End) > day || e.Severity == apitypes.SeverityNotice || overview.IsOfSettings(e.Code) {
			continue
		}
		if e.Code == crashed {
			counts[crashed] += e.Count
		} else {
			counts[e.Severity]++
		}
		if goesOn = goesOn || e.Ongoing; e.End.After(end) {
			end = e.End
		}
	}
	for _, what := range [][3]string{{apitypes.SeverityOutage, "outage", "outages"}, {crashed, "crash", "crashes"}, {apitypes.SeverityWarning, "warning", "warnings"}} {
		if n := counts[what[0]]; n > 0 {
			parts = append(parts, fmt.Sprint(n, " ", what[min(n, 2)]))
		}
	}
	switch {
	case parts == nil:
		return ""
	case goesOn:
		return strings.Join(parts, ", ") + ", until now"
	}
	return strings.Join(parts, ", ") + ", until " + rules.FormatAge(m.now.Sub(end)) + " ago"
}

package coordinator

import (
	"errors"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A write is handed to one coordinator after another. The failures type remembers why they have failed so far. If all
// of them fail, the client gets the most informative of these errors.
type failures struct {
	latest        error // why the latest coordinator failed
	unknown       error // the latest error from a coordinator that may have applied the write
	notApplied    error // the most informative error of the coordinators that certainly did not apply the write
	quorumsMissed int   // how many coordinators failed because too few replicas answered
}

// addReport records the report of a coordinator that failed.
func (f *failures) addReport(r *register.Report) {
	f.latest = r.Err
	quorumErr, ok := errors.AsType[*register.QuorumError](r.Err)
	switch {
	case mayBeApplied(r):
		f.unknown = r.Err
	case ok && quorumErr.Answered < quorumErr.Replicas:
		f.quorumsMissed++
		f.notApplied = r.Err
	case f.quorumsMissed == 0: // keep the error of a missed quorum: only that error names the replicas
		f.notApplied = r.Err
	}
}

// addMissingReport records that a coordinator sent no report. Such a coordinator may have applied the write.
func (f *failures) addMissingReport(cause error) { f.latest, f.unknown = cause, cause }

// noCoordinatorReached reports whether the best explanation of the failure is that the coordinators were unreachable.
func (f *failures) noCoordinatorReached() bool {
	return f.notApplied == nil || f.quorumsMissed == 0 && errors.Is(f.notApplied, register.ErrUnreachable)
}

// mayBeApplied reports whether a coordinator that failed may nevertheless have applied the write.
func mayBeApplied(r *register.Report) bool {
	_, unknown := errors.AsType[*register.UnknownError](r.Err)
	return unknown || r.Sent
}

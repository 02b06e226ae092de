//go:build mutants

package archive

import (
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

// A mutant is a deliberate bug, with the test that must catch it.
type mutant struct{ name, file, old, new, caughtBy string }

var mutants = []mutant{
	{"import accepts a cut archive", "cli/archive/backup.go", "		if err == io.EOF {\n			return nil", "		if err == io.EOF || errors.Is(err, tarfile.ErrCut) {\n			return nil", "TestImportRefusesAnArchiveCutAtAnyBlock"},
	{"a value's checksum is not checked", "model/tarfile/tarfile.go", "c.sum.Sum64() != c.want", "false", "TestImportNeverStoresAWrongValue"},
	{"an export goes on in another cluster", "cli/archive/export.go", "b.Cluster != d.first.Cluster", "false", "TestFailedExportLeavesNoValidArchive"},
	{"a resumed export starts again", "cli/archive/export.go", "		d.query.After = m.Key\n", "", "TestExportResumesWhereverTheStreamIsCut"},
	{"delete takes a version that it has not counted", "cli/archive/delete.go", `if d.ETag != "" {`, "if false {", "TestDeleteTouchesOnlyWhatWasCounted"},
}

func (m mutant) changes() []mutation.Change {
	return []mutation.Change{{File: m.file, Old: m.old, New: m.new}}
}

func TestMutants(t *testing.T) {
	for _, m := range mutation.Select(t, mutants, mutant.changes) {
		t.Run(m.name, func(t *testing.T) {
			out, _ := mutation.Run(t, "cli/archive", mutation.Build(t, "cli/archive", m.changes()...), "^"+m.caughtBy+"$", time.Minute)
			if !strings.Contains(out, "--- FAIL: "+m.caughtBy) {
				t.Errorf("%s does not catch the bug:\n%s", m.caughtBy, out)
			}
		})
	}
}

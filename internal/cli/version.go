package cli

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
)

// A Build identifies the running program.
type Build struct {
	Version  string
	Revision string
	Go       string
}

// NewBuild describes the running program. If the linker set no version or revision, Go's build information is used. A
// missing value is reported as "unknown".
func NewBuild(version, revision string) Build {
	b := Build{Version: version, Revision: revision, Go: runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		if b.Version == "" {
			b.Version = strings.Trim(info.Main.Version, "()")
		}
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && b.Revision == "" {
				b.Revision = s.Value
			}
		}
		b.Revision = cmp.Or(b.Revision, revisionOf(info.Main.Version))
	}
	b.Version, b.Revision = cmp.Or(b.Version, "unknown"), cmp.Or(b.Revision, "unknown")
	return b
}

// revisionOf extracts the revision from a module version: either the tag, or the commit at the end of a pseudo-version.
// A binary that 'go install' builds from a remote repository has no other revision information.
func revisionOf(version string) string {
	if !strings.HasPrefix(version, "v") {
		return "" // a local build, whose version is "(devel)"
	}
	return regexp.MustCompile(`^v.*\d{14}-([0-9a-f]{12})$`).ReplaceAllString(version, "$1")
}

// String is what -version prints.
func (b Build) String() string {
	return fmt.Sprintf("estorajed %s (revision %s, %s %s/%s)", b.Version, b.Revision, b.Go, runtime.GOOS, runtime.GOARCH)
}

func version(_ context.Context, in *invocation) error {
	_, err := fmt.Fprintln(in.stdout, in.build)
	return err
}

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

// release is the number of this release. The Makefile reads it from here.
const release = "0.6"

// A Build identifies the running program.
type Build struct {
	Version  string
	Revision string
	Go       string
}

// NewBuild describes the running program. Unless the linker has set them, the revision comes from Go's build
// information, and the version is the release with that revision, such as 0.5+9e826c7.
func NewBuild(version, revision string) Build {
	b := Build{Version: version, Revision: revision, Go: runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && b.Revision == "" {
				b.Revision = s.Value
			}
		}
		b.Revision = cmp.Or(b.Revision, revisionOf(info.Main.Version))
	}
	b.Revision = cmp.Or(b.Revision, "unknown")
	b.Version = cmp.Or(b.Version, fmt.Sprintf("%s+%.7s", release, b.Revision))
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

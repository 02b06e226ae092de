//go:build system

package acceptance

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// TestPlatformsShareClusterAndData runs the usual build and those named in $OTHER_BUILDS as one cluster. Then each node
// restarts with its neighbour's build, and so reads files that another build wrote. 'make test-platforms' runs it.
func TestPlatformsShareClusterAndData(t *testing.T) {
	t.Parallel()
	builds := append(strings.Fields(os.Getenv("OTHER_BUILDS")), binary)
	if len(builds) != 3 {
		t.Fatal("OTHER_BUILDS must name two binaries: run 'make test-platforms'")
	}
	c := newTestCluster(t, len(builds))
	values := map[string][]byte{}
	for round := range builds {
		for i, d := range c.Nodes {
			d.Binary = builds[(i+round)%len(builds)]
		}
		c.start(nil)
		for i := range c.Nodes {
			for _, length := range []int{1, 4096, register.InlineMax + 1, 3 << 20} {
				key := fmt.Sprintf("Round%d/node%d/%d", round, i, length)
				values[key] = bytes.Repeat([]byte(key), length)[:length]
				if got, err := c.client(i, 1).Do(t.Context(), http.MethodPut, key, bytes.NewReader(values[key])); err != nil || got.Status != http.StatusCreated {
					t.Fatalf("PUT %s at %s: %v, %v", key, c.Nodes[i].Binary, got, err)
				}
			}
		}
		for i, client := range c.clients(1) {
			for key, want := range values {
				if got, err := client.Get(t.Context(), key); err != nil || got.Status != http.StatusOK || !slices.Equal(got.Body, want) {
					t.Errorf("GET %s at %s: status %d with %d bytes, %v", key, c.Nodes[i].Binary, got.Status, len(got.Body), err)
				}
			}
		}
		c.Kill()
	}
	// A majority could hide one build's failure to read. So the nodes must not have found any damage.
	for _, d := range c.Nodes {
		if entries, err := os.ReadDir(d.DataPath + "/quarantine"); err != nil || len(entries) > 0 {
			t.Errorf("%s has damaged files: %v, %v", d.DataPath, entries, err)
		}
	}
}

const machineTimeout = 4 * time.Minute // for the virtual machine, from boot to power-off

// TestPlatform386StoresAndReadsKeys runs $BUILD_386 in a virtual machine that boots $KERNEL. Many kernels cannot run
// 32-bit programs, and the user mode of Debian's QEMU crashes Go programs for the 386.
func TestPlatform386StoresAndReadsKeys(t *testing.T) {
	t.Parallel()
	root, archive := t.TempDir(), filepath.Join(t.TempDir(), "initramfs")
	mustRun(t, "install", "-D", "/bin/busybox", root+"/bin/busybox")
	mustRun(t, "install", "testdata/init-386.sh", root+"/init")
	mustRun(t, "install", os.Getenv("BUILD_386"), root+"/estorajed")
	mustRun(t, "sh", "-c", `cd "$0" && find . | busybox cpio -o -H newc >"$1"`, root, archive)
	ctx, cancel := context.WithTimeout(t.Context(), machineTimeout)
	defer cancel()
	console, err := exec.CommandContext(
		ctx, "qemu-system-x86_64", "-cpu", "max", "-m", "1024", "-nic", "none", "-nographic", "-no-reboot",
		"-kernel", os.Getenv("KERNEL"), "-initrd", archive, "-append", "console=ttyS0 quiet panic=-1",
	).CombinedOutput()
	if err != nil || !bytes.Contains(console, []byte("linux/386")) || !bytes.Contains(console, []byte("all values were read back")) {
		t.Errorf("the 386 binary did not store and read its keys (%v):\n%s", err, console)
	}
}

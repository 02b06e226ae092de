//go:build system

package acceptance

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSystemRootLeavesNoFilesThatTheServiceCannotUse(t *testing.T) {
	t.Parallel()
	const service = 65532
	folder := t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(folder), 0o755), os.Chown(folder, service, service)); err != nil {
		t.Fatal(err)
	}
	data, certs, tokens := filepath.Join(folder, "data"), filepath.Join(folder, "certs"), filepath.Join(folder, "tokens.yaml")
	if err := errors.Join(os.Mkdir(data, 0o700), os.Chown(data, service, service)); err != nil {
		t.Fatal(err)
	}
	node := newTestNode(t, folder)
	node.start()
	node.stop()
	node.start() // the second start also checks etcd's database, in a child process
	node.stop()
	issueCerts(t, certs, "n1=127.0.0.1")
	issueCerts(t, certs, "n1=127.0.0.1")
	if out, err := runEstorajed("token", "shop", "-read=", "-token-file", tokens); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Remove(filepath.Join(data, "lock")); err != nil {
		t.Fatal(err)
	}
	_, _ = runEstorajed("rescue", "n2", "-dataPath", data) // it opens the directory, and then finds no n2
	if _, err := os.Stat(filepath.Join(data, "lock")); err != nil {
		t.Errorf("rescue has not opened the directory: %v", err)
	}
	err := filepath.WalkDir(folder, func(path string, e fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err = errors.Join(err, unix.Lstat(path, &stat)); err == nil && (stat.Uid == service) == (e.Name() == "ca.key" || e.Name() == "log") { // the test writes the log
			t.Errorf("%s belongs to the user %d", path, stat.Uid)
		}
		return err
	})
	if err = errors.Join(err, os.Chown(tokens, 0, 0)); err != nil {
		t.Fatal(err)
	}
	if out, err := runEstorajed("check-config", "-dataPath", data, "-token-file", tokens); err != nil || !strings.Contains(out, "Only root can run this node") {
		t.Errorf("check-config with a token file that only root can read: %v: %s", err, out)
	}
}

func TestSystemRootKeepsPortsAndFilesThatOnlyRootMayOpen(t *testing.T) {
	t.Parallel()
	const user = 65532
	for _, name := range []string{"port", "token file"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			folder := t.TempDir()
			data, tokens := filepath.Join(folder, "data"), filepath.Join(folder, "tokens.yaml")
			if err := errors.Join(os.Chmod(filepath.Dir(folder), 0o755), os.Mkdir(data, 0o700), os.Chown(data, user, user)); err != nil {
				t.Fatal(err)
			}
			makeToken(t, tokens, "shop", "-read=")
			node := newTestNode(t, folder)
			usual := node.Flags
			node.Flags = append(slices.Clone(usual), map[string]string{"port": "-etcd-client-port=979", "token file": "-token-file=" + tokens}[name])
			node.start()
			node.Kill()
			for range 2 {
				node.start()
				node.stop()
			}
			err := filepath.WalkDir(data, func(path string, _ fs.DirEntry, err error) error {
				var stat unix.Stat_t
				if err = errors.Join(err, unix.Lstat(path, &stat)); err == nil && stat.Uid != user {
					t.Errorf("%s belongs to the user %d", path, stat.Uid)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			node.Flags = usual
			node.start()
			node.stop()
			if !strings.Contains(node.Log(), "running as the owner") {
				t.Error("the node stayed root without need")
			}
			if err := errors.Join(os.Chown(filepath.Join(data, "lock"), 0, 0), os.Chmod(filepath.Join(data, "lock"), 0o600)); err != nil {
				t.Fatal(err)
			}
			if err := checkRefusesToStart(node, []string{"started as root, this process runs as the user"}); err != nil {
				t.Error(err)
			}
		})
	}
}

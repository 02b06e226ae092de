package archive

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
)

// readerACL is what 'chmod 600; setfacl -m u:33:r' leaves.
const readerACL = "\x02\x00\x00\x00" + "\x01\x00\x06\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\x21\x00\x00\x00" +
	"\x04\x00\x00\x00\xff\xff\xff\xff" + "\x10\x00\x04\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

func replaceWith(path, text string) error {
	return ReplaceFile(path, 0o666, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}

func expectSameRights(t *testing.T, path, text string, replace func(path, text string) error) {
	t.Helper()
	rights := func() string {
		var s unix.Stat_t
		acl, label := make([]byte, len(readerACL)), make([]byte, len(readerACL))
		unix.Stat(path, &s)
		unix.Getxattr(path, "system.posix_acl_access", acl)
		unix.Getxattr(path, "user.label", label)
		return fmt.Sprintf("%o %d:%d %x %x", s.Mode, s.Uid, s.Gid, acl, label)
	}
	before, err := rights(), replace(path, text)
	if got, _ := os.ReadFile(path); err != nil || string(got) != text || rights() != before {
		t.Errorf("%q, %v; the rights were\n%s, and are\n%s", got, err, before, rights())
	}
}

func TestReplacedFileKeepsItsRights(t *testing.T) {
	for attribute, on := range map[string]string{"system.posix_acl_access": "file", "user.label": "file", "system.posix_acl_default": "."} {
		t.Run(attribute, func(t *testing.T) {
			folder := t.TempDir()
			path := filepath.Join(folder, "file")
			if err := errors.Join(os.WriteFile(path, nil, 0o600), unix.Chmod(path, 0o2750), unix.Setxattr(filepath.Join(folder, on), attribute, []byte(readerACL), 0)); errors.Is(err, errors.ErrUnsupported) {
				t.Skip("this file system lacks the attribute")
			} else if err != nil {
				t.Fatal(err)
			}
			expectSameRights(t, path, "new", replaceWith)
			expectSameRights(t, path, "newer", func(path, text string) error { return atomicfile.Write(path, []byte(text), 0o644) })
		})
	}
}

func TestFileOfAnotherUserKeepsItsOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can act as two users")
	}
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("file", []byte("old"), 0o600), os.Chmod("file", 0o666), os.Chmod(".", 0o733)); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // the thread ends with the test
	unix.Setfsuid(33)
	defer unix.Setfsuid(0)
	for _, text := range []string{"longer", "short", ""} {
		expectSameRights(t, "file", text, replaceWith)
	}
}

package token

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
	"github.com/estorajed/estorajed/internal/base/textfile"
)

// A tokenFile is a snapshot of the token file. If the file could not be read, the problem field holds the reason.
type tokenFile struct{ path, text, problem string }

const tokenFileBytesMax = 16 << 20 // maximum size of a token file

func readTokenFile(path string) tokenFile {
	tf := tokenFile{path: path}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0) // without O_NONBLOCK, opening a named pipe would hang
	if err == nil {
		defer f.Close()
		if info, err := f.Stat(); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
			tf.problem = "it is not a regular file"
			return tf
		}
		var b []byte
		b, err = io.ReadAll(io.LimitReader(f, tokenFileBytesMax+1))
		tf.text = string(b)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		tf.problem = "there is no such file; 'estorajed token' makes it"
	case errors.Is(err, fs.ErrPermission):
		tf.problem = "the user that runs this process may not read it"
	case err != nil:
		tf.problem = errors.Unwrap(err).Error()
	case len(tf.text) > tokenFileBytesMax:
		tf.problem = fmt.Sprintf("it is longer than %d bytes", tokenFileBytesMax)
	}
	return tf
}

// parse returns the file's tokens. They lack the grants that YAML would misread: earlier releases took such a file, so
// it must not keep a node from starting.
func (tf tokenFile) parse() (*Set, error) {
	if tf.problem != "" {
		return nil, tf.errorf("%s", tf.problem)
	}
	text := textfile.Decode([]byte(tf.text))
	if strings.HasPrefix(Clean(text), Prefix) && !strings.Contains(text, ":") {
		return nil, tf.errorf("it holds a client's token, but a node needs the file of hashes that 'estorajed token' writes")
	}
	r, root := NewReader([]byte(tf.text), 16*tokenFileBytesMax)
	tokens := r.Tokens(root, false)
	if r.Err != nil {
		return nil, tf.errorf("%w", r.Err)
	}
	return &Set{Tokens: tokens, Digest: fmt.Sprintf("%.8x", sha256.Sum256([]byte(tf.text))), misread: r.Misread}, nil
}

func (tf tokenFile) errorf(format string, args ...any) error {
	return fmt.Errorf("the token file %s: "+format, append([]any{tf.path}, args...)...)
}

const tokenFileHeader = `# The tokens of estorajed's clients. To revoke a token, remove its entry: the nodes notice it within seconds.
`

// Add generates a secret for t, and appends t to the token file. It returns the token that the client must send.
// The rest of the file stays as it is. Several processes may call Add concurrently.
func Add(path string, t Token) (token string, err error) {
	if err := t.Validate(); err != nil {
		return "", err
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // replace the symlink's target, not the symlink
	}
	folder, err := os.Open(filepath.Dir(path))
	if err != nil {
		return "", err
	}
	defer folder.Close() // closing also releases the lock taken below
	if err := unix.Flock(int(folder.Fd()), unix.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", folder.Name(), err)
	}
	old := readTokenFile(path)
	if _, err := os.Stat(path); old.text == "" && (old.problem == "" || errors.Is(err, fs.ErrNotExist)) {
		old = tokenFile{path: path, text: tokenFileHeader}
	}
	existing, err := old.parse()
	if err != nil {
		return "", err
	}
	if existing.Tokens[t.Name] != nil {
		return "", old.errorf("it already has a token named %s: choose another name, or remove that entry", t.Name)
	}
	token = t.NewSecret()
	updated := old
	if strings.Contains(old.text, "\x00") { // UTF-16 becomes UTF-8, like the new entry
		updated.text = textfile.Decode([]byte(old.text))
	}
	if updated.text != "" && !strings.HasSuffix(updated.text, "\n") {
		updated.text += "\n"
	}
	updated.text += EncodeYAML(map[string]Token{t.Name: t})
	if all, err := updated.parse(); err != nil || len(all.Tokens) != len(existing.Tokens)+1 {
		return "", old.errorf("no entry can be appended: remove any enclosing {}, and begin each entry with 'NAME:' at the start of a line")
	}
	if err := atomicfile.Write(path, []byte(updated.text), 0o600); err != nil {
		return "", updated.errorf("it cannot be written: %w; no token was issued", err)
	}
	return token, nil
}

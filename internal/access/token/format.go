// Package token makes the tokens of clients, and looks them up. Package api enforces their permissions.
//
// A token file holds each token's hash and permissions, never its secret.
package token

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/atomicfile"
	"github.com/estorajed/estorajed/internal/rules"
	"github.com/estorajed/estorajed/internal/textfile"
)

// A Token is an entry of the token file: the hash of a secret, and the permissions that the secret grants.
type Token struct {
	Name    string    `yaml:"-"` // the entry's key in the YAML mapping
	SHA256  digest    `yaml:"sha256"`
	Expires time.Time `yaml:"expires,omitempty"` // zero means never; only the cluster's tokens have an end
	Read    Prefixes  `yaml:"read,flow,omitempty"`
	Write   Prefixes  `yaml:"write,flow,omitempty"`
	Metrics bool      `yaml:"metrics,omitempty"`
	Admin   bool      `yaml:"admin,omitempty"`
}

// Prefixes are prefixes of keys; "" matches all keys.
type Prefixes []string

// Match reports whether k begins with one of the prefixes.
func (p Prefixes) Match(k string) bool {
	return slices.ContainsFunc(p, func(prefix string) bool { return strings.HasPrefix(k, prefix) })
}

// UnmarshalYAML accepts a list of prefixes or a single prefix. It rejects a YAML null, which would otherwise decode to
// "" and grant access to all keys.
func (p *Prefixes) UnmarshalYAML(n *yaml.Node) error {
	list := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		list = n.Content
	}
	for _, item := range list {
		var prefix string
		if item.ShortTag() == "!!null" {
			return fmt.Errorf(`line %d: a prefix is missing: write "" for all keys`, item.Line)
		}
		if err := item.Decode(&prefix); err != nil {
			return err
		}
		*p = append(*p, prefix)
	}
	return nil
}

// A digest is the SHA-256 of a secret. The token file stores it in hexadecimal.
type digest [sha256.Size]byte

func (d digest) MarshalYAML() (any, error) { return d.String(), nil }

func (d *digest) UnmarshalYAML(n *yaml.Node) error {
	b, err := hex.DecodeString(n.Value)
	if err != nil || len(b) != len(d) {
		return fmt.Errorf("line %d: sha256 is not %d hexadecimal digits", n.Line, 2*len(d))
	}
	copy(d[:], b)
	return nil
}

func (d digest) String() string { return hex.EncodeToString(d[:]) }

var tokenName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,63}$`)

// NewSecret gives t the hash of a new secret. It returns the token that the client must send.
func (t *Token) NewSecret() string {
	random := make([]byte, secretDigits/2)
	rand.Read(random) // never fails
	secret := hex.EncodeToString(random)
	t.SHA256 = sha256.Sum256([]byte(secret))
	return Prefix + t.Name + "_" + secret
}

// Ended reports whether the token's lifetime is over.
func (t *Token) Ended(now time.Time) bool { return !t.Expires.IsZero() && !now.Before(t.Expires) }

// Validate returns an error if the token's name or permissions are invalid.
func (t *Token) Validate() error {
	switch {
	case !tokenName.MatchString(t.Name):
		return fmt.Errorf("the name %.70q is invalid: a token name is 1 to 63 characters from A-Z a-z 0-9 . _ -", t.Name)
	case len(t.Read)+len(t.Write) == 0 && !t.Metrics && !t.Admin:
		return fmt.Errorf("the token %s has no permissions: give it read, write, metrics or admin", t.Name)
	}
	for _, prefix := range slices.Concat(t.Read, t.Write) {
		if strings.HasPrefix(prefix, "/") {
			return fmt.Errorf("the token %s has the prefix %.64q, but %w", t.Name, prefix, rules.CheckPrefix(prefix))
		}
	}
	return nil
}

// Advice returns what may be a mistake in the prefixes of a valid token, such as a star, which matches only a star.
func (t *Token) Advice() (advice []string) {
	for _, prefix := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.Read, t.Write)))) {
		if doubt := rules.DoubtFolder(prefix); doubt != "" {
			advice = append(advice, fmt.Sprintf("the token %s has the prefix %.64q, but %s", t.Name, prefix, strings.Replace(doubt, fmt.Sprintf("%.64q ", prefix), "it ", 1)))
		}
	}
	return advice
}

// A tokenFile is a snapshot of the token file. If the file could not be read, the problem field holds the reason.
type tokenFile struct{ path, text, problem string }

const secretDigits = 64 // length of a secret, in hexadecimal digits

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

// parse returns the tokens by name.
func (tf tokenFile) parse() (map[string]*Token, error) {
	if tf.problem != "" {
		return nil, tf.errorf("%s", tf.problem)
	}
	tokens := map[string]*Token{}
	text := textfile.Decode([]byte(tf.text))
	if strings.HasPrefix(Clean(text), Prefix) && !strings.Contains(text, ":") {
		return nil, tf.errorf("it holds a client's token, but a node needs the file of hashes that 'estorajed token' writes")
	}
	if err := DecodeYAML([]byte(tf.text), &tokens, "sha256, read, write, metrics or admin"); err != nil {
		return nil, tf.errorf("%w", err)
	}
	if err := CheckTokens(tokens, []byte(tf.text)); err != nil {
		return nil, tf.errorf("%w", err)
	}
	for name, t := range tokens {
		if !t.Expires.IsZero() {
			return nil, tf.errorf("the token %s has 'expires', which only the tokens in the cluster's policy can have", name)
		}
	}
	return tokens, nil
}

// DecodeYAML decodes a file of one document, however an editor has saved it. fields names what it may hold.
func DecodeYAML(file []byte, into any, fields string) error {
	text := textfile.Decode(file)
	decoder := yaml.NewDecoder(strings.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(into); err != nil && err != io.EOF {
		return fmt.Errorf("%.1000s%s", formatYAMLError(err, fields), indentHint(text))
	}
	if err := decoder.Decode(new(yaml.Node)); err != io.EOF {
		return errors.New("it has a second document, or invalid YAML after the first document")
	}
	return nil
}

// CheckTokens gives the tokens that were decoded from a file their names, and validates them.
func CheckTokens(tokens map[string]*Token, file []byte) error {
	isUTF8 := utf8.Valid(file)
	for name, t := range tokens {
		if t == nil || t.SHA256 == (digest{}) {
			return fmt.Errorf("the token %.70q has no sha256%s", name, indentHint(textfile.Decode(file)))
		}
		t.Name = name
		if !isUTF8 && strings.ContainsRune(strings.Join(slices.Concat(t.Read, t.Write), ""), utf8.RuneError) {
			return fmt.Errorf("the token %.70q has a prefix that is not UTF-8: save the file as UTF-8", name)
		}
		if err := t.Validate(); err != nil {
			return err
		}
	}
	return nil
}

// EncodeYAML encodes tokens, or a value that holds some.
func EncodeYAML(v any) string {
	var text strings.Builder
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	_ = encoder.Encode(v) // strings, times and booleans can always be encoded
	return text.String()
}

func (tf tokenFile) errorf(format string, args ...any) error {
	return fmt.Errorf("the token file %s: "+format, append([]any{tf.path}, args...)...)
}

// formatYAMLError formats a YAML error as one line, and rewords unknown-field errors so that they name no Go types.
func formatYAMLError(err error, fields string) string {
	text := strings.TrimPrefix(strings.TrimPrefix(err.Error(), "yaml: "), "unmarshal errors:")
	text = regexp.MustCompile(`field (.*) not found in type \S+`).ReplaceAllString(text, "$1 is unknown: use "+fields)
	return strings.Join(strings.Fields(text), " ")
}

// indentHint names the first line that is indented with something other than spaces, or has no plain space after
// its colon. YAML's own error names neither the character nor, in most cases, the right line.
func indentHint(text string) string {
	for i, line := range strings.Split(text, "\n") {
		rest := strings.TrimLeft(line, " ")
		switch content := strings.TrimSpace(rest); {
		case content == "" && !strings.Contains(rest, "\t"):
		case rest[0] == '\t':
			return fmt.Sprintf("; line %d is indented with a tab: use spaces", i+1)
		case !strings.HasPrefix(rest, content):
			return fmt.Sprintf("; line %d is indented with %U, an unusual space: use plain spaces", i+1, []rune(rest)[0])
		case content[0] != '#' && strings.Contains(content, ":\u00a0"):
			return fmt.Sprintf("; line %d has a no-break space (U+00A0) after its colon: use a plain space", i+1)
		}
	}
	return ""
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
	if existing[t.Name] != nil {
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
	if all, err := updated.parse(); err != nil || len(all) != len(existing)+1 {
		return "", old.errorf("no entry can be appended: remove any enclosing {}, and begin each entry with 'NAME:' at the start of a line")
	}
	if err := atomicfile.Write(path, []byte(updated.text), 0o600); err != nil {
		return "", updated.errorf("it cannot be written: %w; no token was issued", err)
	}
	return token, nil
}

package tarfile

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

const segmentMax = 255 // bytes of a file's name, on common file systems

// A Namer gives each key the name of its file. It must get the keys in ascending order. The zero value is ready for use.
type Namer struct {
	// files holds the earlier names that a later key can still lie below. Each is a prefix of the next. The last name
	// alone would not do, because a.txt sorts between a and a/b.
	files []string
}

// Name returns the key itself if a file can have that name beside the earlier ones, and HashedName otherwise.
func (n *Namer) Name(key string) string {
	for len(n.files) > 0 && !strings.HasPrefix(key, n.files[len(n.files)-1]) {
		n.files = n.files[:len(n.files)-1]
	}
	for _, file := range n.files {
		if strings.HasPrefix(key[len(file):], "/") {
			return HashedName(key)
		}
	}
	if !isPlainPath(key) {
		return HashedName(key)
	}
	n.files = append(n.files, key)
	return key
}

// HashedName returns the name of the file of a key that cannot be its own name.
func HashedName(key string) string { return OwnFolder + "/keys/" + hashOf(key) }

func hashOf(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// isPlainPath reports whether tar and file systems take the name unchanged, as a path below the current folder.
func isPlainPath(name string) bool {
	if !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) || strings.HasPrefix(name, "_") {
		return false
	}
	for segment := range strings.SplitSeq(name, "/") {
		if segment == "" || segment == "." || segment == ".." || len(segment) > segmentMax {
			return false
		}
	}
	return true
}

// keyOfName returns the key for a member that tar has named. Like tar, it drops "./" and leading or repeated slashes,
// and refuses "..".
func keyOfName(name string) (key string, ok bool) {
	var segments []string
	for segment := range strings.SplitSeq(name, "/") {
		switch segment {
		case "..":
			return name, false
		case "", ".":
		default:
			segments = append(segments, segment)
		}
	}
	return strings.Join(segments, "/"), true
}

// Text is a string of any bytes that survives JSON. It percent-encodes all but printable ASCII, and the percent sign.
type Text string

func (t Text) escaped() string {
	var b strings.Builder
	for _, c := range []byte(t) {
		if c < ' ' || c > '~' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

func (t Text) MarshalText() ([]byte, error) { return []byte(t.escaped()), nil }

func (t *Text) UnmarshalText(b []byte) error {
	text, err := url.PathUnescape(string(b))
	*t = Text(text)
	return err
}

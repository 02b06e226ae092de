package key

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// The prefixes of the two kinds of file name, and the longest name that file systems allow (NAME_MAX), in bytes.
const (
	readablePrefix = "k-"
	hashedPrefix   = "h-"
	nameMax        = 255
)

const upperHex = "0123456789ABCDEF"

// FileName is the name of the file that holds k. It is "k-" followed by the percent-encoded key. Every byte is escaped
// except the unreserved bytes of RFC 3986 (A-Z a-z 0-9 - . _ ~). If the "k-" name would be longer than 255 bytes,
// FileName is "h-" followed by the key's SHA-256 in lower-case hex instead.
//
// No two keys share a name. No name is special to the file system, and no name holds a character that is special to a
// shell or to find(1).
//
// This command prints the name of a key, here k-some%2Fkey:
//
//	printf %s 'some/key' | python3 -c 'import sys, urllib.parse as u; print("k-" + u.quote(sys.stdin.buffer.read(), safe=""))'
//
// If jq is 1.7 or newer and the key is UTF-8, jq -sRr '"k-" + @uri' does the same. If the printed name has more than
// 255 characters, the file has an "h-" name, which this command prints:
//
//	printf %s 'some/key' | sha256sum | sed 's/^/h-/; s/ .*//'
//
// Then `find data -name NAME` locates the file, whatever its partition.
func FileName(k Key) string {
	length := len(readablePrefix)
	for i := range len(k) {
		if unreserved(k[i]) {
			length++
			continue
		}
		length += 3
	}
	if length > nameMax {
		return HashedName(k)
	}
	var b strings.Builder
	b.Grow(length)
	b.WriteString(readablePrefix)
	for i := range len(k) {
		c := k[i]
		if unreserved(c) {
			b.WriteByte(c)
			continue
		}
		b.WriteByte('%')
		b.WriteByte(upperHex[c>>4])
		b.WriteByte(upperHex[c&15])
	}
	return b.String()
}

// HashedName returns "h-" followed by the SHA-256 of k in hex. It works for any key, not only for long ones.
func HashedName(k Key) string {
	sum := sha256.Sum256([]byte(k))
	return hashedPrefix + hex.EncodeToString(sum[:])
}

// FoldedName is the file name of k on a file system that ignores case: HashedName if k has a capital letter, else
// FileName.
func FoldedName(k Key) string {
	for i := range len(k) {
		if 'A' <= k[i] && k[i] <= 'Z' {
			return HashedName(k)
		}
	}
	return FileName(k)
}

// IsDecodable reports whether the key can be decoded from a file name. For a hashed name, the key is only inside
// the file.
func IsDecodable(name string) bool { return strings.HasPrefix(name, readablePrefix) }

// FromFileName is the inverse of FileName. For a hashed name, known is false, because the name does not contain the
// key. FromFileName rejects any name that FileName cannot produce, such as "k-%61" for the key "a". So no key has two
// "k-" names.
func FromFileName(name string) (k Key, known bool, err error) {
	if len(name) > nameMax {
		return "", false, fmt.Errorf("%.32q... is not a valid key file name: it has %d bytes, at most %d are allowed", name, len(name), nameMax)
	}
	if digits, ok := strings.CutPrefix(name, hashedPrefix); ok {
		return "", false, checkHashed(name, digits)
	}
	encoded, ok := strings.CutPrefix(name, readablePrefix)
	if !ok {
		return "", false, fmt.Errorf("%q is not a valid key file name: it begins with neither %s nor %s", name, readablePrefix, hashedPrefix)
	}
	if encoded == "" {
		return "", false, fmt.Errorf("%q is not a valid key file name: the key would be empty", name)
	}
	escapes, err := countEscapes(encoded)
	if err != nil {
		return "", false, fmt.Errorf("%q is not a valid key file name: a percent sign lacks its two digits", name)
	}
	k = Key(unescape(encoded, len(encoded)-2*escapes))
	if FileName(k) != name {
		return "", false, fmt.Errorf("%q is not a valid key file name: the key that it encodes has the file name %q", name, FileName(k))
	}
	return k, true, nil
}

func checkHashed(name, digits string) error {
	if len(digits) != hex.EncodedLen(sha256.Size) || strings.Trim(digits, "0123456789abcdef") != "" {
		return fmt.Errorf("%q is not a valid key file name: 64 lower-case hexadecimal digits must follow %s", name, hashedPrefix)
	}
	return nil
}

func unreserved(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '.' || c == '_' || c == '~'
}

// Package key defines what a key is: 1 to 1024 arbitrary bytes. A key has three forms:
//
//   - In a URL, it is the path without its first slash, percent-decoded once and otherwise unchanged (FromPath).
//   - In the ring, it is a 64-bit hash (Hash).
//   - On disk, it is a file name that a person can read and construct by hand (FileName).
//
// Paths and file names are unambiguous: two different keys never have the same path or the same file name. So no key,
// however unusual or hostile, can reach or overwrite another key's file.
package key

import (
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Max is the maximum length of a key, in bytes.
const Max = 1024

// A Key is a string of 1 to Max arbitrary bytes.
type Key string

// Hash is the 64-bit xxhash of k's bytes with the given seed. Each cluster picks a random seed once and keeps it, so
// that no outsider can craft keys that all fall into one partition.
func Hash(k Key, seed uint64) uint64 {
	var d xxhash.Digest // on the stack: nothing is allocated
	d.ResetWithSeed(seed)
	d.WriteString(string(k))
	return d.Sum64()
}

// A Fault is the reason why a path is not a valid key.
type Fault uint8

// The faults, in the order in which they are checked.
const (
	BadEscape Fault = iota + 1 // a percent sign without two hexadecimal digits after it
	Empty                      // nothing follows the first slash, or the slash is missing
	TooLong                    // more than Max bytes once decoded
	Reserved                   // the key starts with "_" or is exactly "metrics"; the daemon uses these paths
)

// String returns the fault's name for use as a metric label.
func (f Fault) String() string {
	switch f {
	case BadEscape:
		return "bad_escape"
	case Empty:
		return "empty"
	case TooLong:
		return "too_long"
	case Reserved:
		return "reserved"
	}
	return "unknown"
}

// A PathError tells a client what is wrong with its key.
type PathError struct {
	Fault  Fault
	Length int    // length of the decoded key in bytes; 0 for BadEscape
	Text   string // the bad escape or the reserved first segment; empty for other faults
}

func (e *PathError) Error() string {
	switch e.Fault {
	case BadEscape:
		return fmt.Sprintf("bad escape %q in the path: a percent sign must be followed by two hexadecimal digits; write %%25 for a percent sign itself", e.Text)
	case Empty:
		return fmt.Sprintf("key is empty: give 1 to %d bytes after the first slash", Max)
	case TooLong:
		return fmt.Sprintf("key is %d bytes; at most %d are allowed", e.Length, Max)
	case Reserved:
		return fmt.Sprintf("key is reserved: the daemon uses /%s and all paths whose first segment starts with _ (here %.32q)", metricsKey, e.Text)
	}
	return "no key"
}

// metricsKey is the one reserved key that does not start with an underscore. Keys such as metrics/x are allowed.
const metricsKey = "metrics"

// FromPath reads the key from a URL's path as it was sent (url.URL.EscapedPath). The key is everything after the first
// slash, with its percent-escapes decoded once. The path is not normalized: "a", "a/", "a//b" and "a/../b" are four
// different keys. A plus sign is not decoded to a space. The paths /a%2Fb and /a/b name the same key. If the path has
// no escapes, FromPath returns a substring of it and copies nothing. Errors: *PathError.
func FromPath(escaped string) (Key, error) {
	raw, ok := strings.CutPrefix(escaped, "/")
	if !ok {
		return "", &PathError{Fault: Empty}
	}
	escapes, err := countEscapes(raw)
	if err != nil {
		return "", err
	}
	length := len(raw) - 2*escapes
	if length == 0 {
		return "", &PathError{Fault: Empty}
	}
	if length > Max {
		return "", &PathError{Fault: TooLong, Length: length}
	}
	decoded := raw
	if escapes > 0 {
		decoded = unescape(raw, length)
	}
	if decoded[0] == '_' || decoded == metricsKey {
		segment, _, _ := strings.Cut(decoded, "/")
		return "", &PathError{Fault: Reserved, Length: length, Text: segment}
	}
	return Key(decoded), nil
}

func countEscapes(s string) (int, error) {
	n := 0
	for i := strings.IndexByte(s, '%'); i >= 0 && i < len(s); i++ {
		if s[i] != '%' {
			continue
		}
		if i+2 >= len(s) || !isHex(s[i+1]) || !isHex(s[i+2]) {
			return 0, &PathError{Fault: BadEscape, Text: s[i:min(i+3, len(s))]}
		}
		n++
		i += 2
	}
	return n, nil
}

// unescape percent-decodes s; length is the size of the result. The escapes in s must be valid.
func unescape(s string, length int) string {
	var b strings.Builder
	b.Grow(length)
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			b.WriteByte(s[i])
			continue
		}
		b.WriteByte(fromHex(s[i+1])<<4 | fromHex(s[i+2]))
		i += 2
	}
	return b.String()
}

func isHex(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c && c <= 'f' || 'A' <= c && c <= 'F'
}

func fromHex(c byte) byte {
	if c <= '9' {
		return c - '0'
	}
	return c&^0x20 - 'A' + 10
}

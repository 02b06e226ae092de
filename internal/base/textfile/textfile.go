// Package textfile reads text however an editor has saved it.
package textfile

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Decode converts a file's contents to text. It accepts UTF-8 and UTF-16, with or without a byte-order mark, and
// any line endings. Invalid bytes become utf8.RuneError, which is harmless inside a YAML comment.
func Decode(b []byte) string {
	littleEndian, bigEndian := bytes.HasPrefix(b, []byte{0xff, 0xfe}), bytes.HasPrefix(b, []byte{0xfe, 0xff})
	// Detect UTF-16 without a byte-order mark. Settings are ASCII text, so in UTF-16 every second byte is zero.
	if len(b) >= 2 && !littleEndian && !bigEndian {
		littleEndian, bigEndian = b[0] != 0 && b[1] == 0, b[0] == 0 && b[1] != 0
	}
	text := string(b)
	if littleEndian || bigEndian {
		var units []uint16
		for pair := range slices.Chunk(b[:len(b)/2*2], 2) {
			if littleEndian {
				units = append(units, binary.LittleEndian.Uint16(pair))
			} else {
				units = append(units, binary.BigEndian.Uint16(pair))
			}
		}
		text = string(utf16.Decode(units))
	}
	text = strings.ToValidUTF8(text, string(utf8.RuneError))
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(text, "\ufeff"))
}

package tarfile

import (
	"archive/tar"
	"cmp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
)

// A CodePage is the encoding of the names that an archive does not mark as UTF-8. The zero value means unknown.
type CodePage struct{ encoding encoding.Encoding }

// windowsNames has the code pages that the registries do not know by their number.
var windowsNames = map[string]string{"858": "ibm00858", "932": "shift_jis", "949": "euc-kr", "950": "big5", "65001": "utf-8"}

// FindCodePage takes a name such as shift_jis, cp932 or 932.
func FindCodePage(name string) (_ CodePage, known bool) {
	name = strings.ToLower(name)
	number := strings.TrimPrefix(strings.TrimPrefix(name, "cp"), "windows-")
	for _, name := range []string{name, windowsNames[number], "cp" + number, "windows-" + number} {
		registered, _ := ianaindex.IANA.Encoding(name) // nil if it is unknown
		common, _ := htmlindex.Get(name)
		if e := cmp.Or(registered, common); e != nil {
			const ascii = `a/.\` // UTF-16 and EBCDIC would change even these
			text, _ := e.NewDecoder().String(ascii)
			return CodePage{e}, text == ascii
		}
	}
	return CodePage{}, false
}

const codePageAdvice = "; -code-page names the encoding, such as cp850, cp866, cp932 or gbk"

// A decodedName is a member's name, with slashes between its folders.
type decodedName struct {
	text         string
	guess, unfit string // see Member
	isFolder     bool
	isLossy      bool // Windows writes a question mark for a character that its code page lacks
}

func (c CodePage) decodeName(h *tar.Header) decodedName {
	n := decodedName{text: h.Name}
	windows, valid := h.PAXRecords[recordWindows] != "", utf8.ValidString(h.Name)
	ascii := valid && utf8.RuneCountInString(h.Name) == len(h.Name)
	switch {
	case ascii, valid && h.PAXRecords[recordUTF8] != "", valid && !windows && c.encoding == nil:
	case valid && !windows:
		n.guess = "are valid UTF-8, so -code-page was not applied to them"
	case c.encoding != nil: // even if the name is valid UTF-8, as short Chinese names often are
		text, err := c.encoding.NewDecoder().String(h.Name)
		if err != nil || strings.ContainsRune(text, utf8.RuneError) {
			return decodedName{text: h.Name, unfit: "its name is not in the encoding that -code-page names"}
		}
		if n.text = text; valid {
			n.guess = "are also valid UTF-8, but were read by -code-page"
		}
	case valid:
		n.guess = "have an unknown encoding, and were read as UTF-8" + codePageAdvice
	case windows:
		n.text, _ = charmap.CodePage437.NewDecoder().String(h.Name) // every byte is a character
		n.guess = "have an unknown encoding, and were read as cp437" + codePageAdvice
	default:
		n.guess = "are not UTF-8, and their keys have the same bytes" + codePageAdvice
	}
	if !windows {
		return n
	}
	n.text, n.isLossy = strings.ReplaceAll(n.text, `\`, "/"), strings.Contains(n.text, "?")
	if n.isLossy && n.guess == "" {
		n.guess = "have a question mark, which Windows writes for a character that it has lost"
	}
	if strings.HasSuffix(n.text, "/") {
		// In Japanese and Chinese code pages, the second byte of a character may equal a backslash.
		mayBeCharacter := !valid && c.encoding == nil && h.Name[len(h.Name)-2] >= utf8.RuneSelf
		if n.isFolder = h.Size == 0 && !mayBeCharacter; !n.isFolder {
			n.unfit = "its name seems to end with a backslash, as only that of a folder may" + codePageAdvice
		}
	}
	return n
}

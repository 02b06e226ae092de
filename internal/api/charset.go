package api

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A guessed type of text says UTF-8, as browsers would assume an older encoding. But that overrules what a page says
// about itself. So the guess is withdrawn if the value's first chunk contradicts it.

const (
	guessedCharset   = "; charset=utf-8"
	declarationBytes = 1024 // HTML and CSS must declare their encoding this early
)

var charsetDeclarations = map[string]*regexp.Regexp{
	"text/html": regexp.MustCompile(`(?i)<(?:meta\s[^>]*charset|\?xml\s[^>]*encoding)\s*=[\s"']*([\w-]+)`),
	"text/css":  regexp.MustCompile(`^@charset "([\w-]+)`),
}

// guessesCharset reports whether the response names an encoding that the value's bytes may contradict.
func (x *exchange) guessesCharset(record *register.Record) bool {
	return record.MediaType() == "" && strings.HasSuffix(guessContentType(x.key), guessedCharset) &&
		!slices.ContainsFunc(record.Metadata, func(f register.Field) bool { return f.Name == contentEncoding })
}

func (x *exchange) correctCharset(firstChunk []byte) {
	if mediaType := strings.TrimSuffix(guessContentType(x.key), guessedCharset); contradictsUTF8(mediaType, firstChunk) {
		x.Header().Set("Content-Type", mediaType)
	}
}

func contradictsUTF8(mediaType string, text []byte) bool {
	if declaration := charsetDeclarations[mediaType]; declaration != nil {
		if m := declaration.FindSubmatch(text[:min(len(text), declarationBytes)]); m != nil && !bytes.EqualFold(m[1], []byte("utf-8")) {
			return !utf8.Valid(text) || utf8.RuneCount(text) == len(text) // valid UTF-8 beyond ASCII is no accident
		}
	}
	if utf8.Valid(text) {
		return false
	}
	// The majority decides: a log may have a stray byte, and a chunk may end within a character.
	lead := 0
	for i, r := range string(text) {
		if r == utf8.RuneError && i <= chunkBytes-utf8.UTFMax {
			lead++
		} else if r >= utf8.RuneSelf {
			lead--
		}
	}
	return lead > 0
}

package api

import (
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const maxMetadataBytes = 1 << 10 // size limit of a header that is stored with a value

// metadataOf returns the headers that are stored with a value and sent back with it. It ignores the type
// application/x-www-form-urlencoded, because `curl -d` sends that type by default, regardless of the content.
func metadataOf(h http.Header) ([]register.Field, error) {
	var fields []register.Field
	for _, header := range [...]struct{ name, field string }{
		{"Content-Type", register.ContentType},
		{"Content-Encoding", contentEncoding},
	} {
		value := strings.Join(h[header.name], ", ")
		if value == "" || baseMediaType(value) == "application/x-www-form-urlencoded" {
			continue
		}
		if len(value) > maxMetadataBytes {
			return nil, refuse(errcode.BadValue,
				"%s is %d bytes; at most %d bytes are allowed for this header; nothing was stored", header.name, len(value), maxMetadataBytes)
		}
		fields = append(fields, register.Field{Name: header.field, Value: value})
	}
	return fields, nil
}

// contentEncoding is the metadata field for the value's encoding, if the client sent Content-Encoding.
const contentEncoding = "content-encoding"

// setValueHeaders sets the response headers that describe a value. Four of them share one backing array, which saves
// allocations.
func (x *exchange) setValueHeaders(record *register.Record, length int64) {
	h := x.Header()
	mediaType := record.MediaType()
	if mediaType == "" {
		mediaType = guessContentType(x.key)
		h["X-Content-Type-Options"] = nosniff
	}
	modified, now := modTimeOf(record), time.Now()
	if modified.second.After(now) { // this node's clock may be behind
		now = x.now()
	}
	values := []string{entityTag(record.Version), mediaType, strconv.FormatInt(length, 10), modified.format(now)}
	h[etagHeader], h["Content-Type"], h["Content-Length"], h["Last-Modified"] = values[0:1:1], values[1:2:2], values[2:3:3], values[3:4:4]
	h["Accept-Ranges"], h["Cache-Control"] = acceptRangesBytes, noCache
	for _, f := range record.Metadata {
		if f.Name == contentEncoding && !x.wantsStoredBytes() {
			h["Content-Encoding"] = []string{f.Value}
		}
	}
}

// now returns the time by the nodes' clocks.
func (x *exchange) now() time.Time {
	now, _ := x.server.config.Now()
	return now
}

// removeValueHeaders removes the headers that describe a value. It is called before an error response is sent.
func removeValueHeaders(h http.Header) {
	for _, name := range [...]string{
		"Accept-Ranges", "Cache-Control", "Content-Encoding", "Content-Length", "Content-Range", etagHeader, "Last-Modified", "Repr-Digest", "X-Content-Type-Options",
		apitypes.TTLHeader,
	} {
		delete(h, name)
	}
}

const octetStream = "application/octet-stream"

// guessContentType guesses a value's type from its key's file extension, for values that were sent without a type.
// Browsers need a Content-Type. The guess is made at each read and never stored. Package mime is not used: it reads the
// machine's type tables, so two nodes could answer differently.
func guessContentType(k key.Key) string {
	ext := path.Ext(string(k))
	if len(ext) < 2 || len(ext) > maxExtensionLength {
		return octetStream
	}
	if guess, ok := typesByExtension[strings.ToLower(ext[1:])]; ok {
		return guess
	}
	return octetStream
}

// maxExtensionLength is the length of the longest extension in typesByExtension, including the dot.
const maxExtensionLength = len(".webmanifest")

// typesByExtension follows the registry of IANA (https://www.iana.org/assignments/media-types) and, for JavaScript, RFC
// 9239. Text is assumed to be UTF-8; see charset.go. JSON and XML declare their encoding themselves.
var typesByExtension = map[string]string{
	"txt": "text/plain; charset=utf-8", "text": "text/plain; charset=utf-8", "log": "text/plain; charset=utf-8",
	"md": "text/markdown; charset=utf-8", "csv": "text/csv; charset=utf-8", "ics": "text/calendar; charset=utf-8", "vtt": "text/vtt; charset=utf-8",
	"html": "text/html; charset=utf-8", "htm": "text/html; charset=utf-8", "css": "text/css; charset=utf-8",
	"js": "text/javascript; charset=utf-8", "mjs": "text/javascript; charset=utf-8",
	"json": "application/json", "map": "application/json", "webmanifest": "application/manifest+json", "wasm": "application/wasm",
	"xml": "application/xml", "xhtml": "application/xhtml+xml", "rss": "application/rss+xml", "atom": "application/atom+xml",
	"yaml": "application/yaml", "yml": "application/yaml",

	"png": "image/png", "apng": "image/apng", "jpg": "image/jpeg", "jpeg": "image/jpeg", "gif": "image/gif", "webp": "image/webp", "avif": "image/avif",
	"svg": "image/svg+xml", "ico": "image/vnd.microsoft.icon", "bmp": "image/bmp", "tif": "image/tiff", "tiff": "image/tiff",
	"mp3": "audio/mpeg", "m4a": "audio/mp4", "ogg": "audio/ogg", "oga": "audio/ogg", "opus": "audio/ogg", "flac": "audio/flac", "wav": "audio/wav",
	"mp4": "video/mp4", "m4v": "video/mp4", "webm": "video/webm", "ogv": "video/ogg", "mov": "video/quicktime", "mkv": "video/matroska",
	"m3u8": "application/vnd.apple.mpegurl", "ts": "video/mp2t",
	"woff": "font/woff", "woff2": "font/woff2", "ttf": "font/ttf", "otf": "font/otf",

	"pdf": "application/pdf", "epub": "application/epub+zip", "rtf": "application/rtf",
	"zip": "application/zip", "gz": "application/gzip", "tgz": "application/gzip", "zst": "application/zstd", "tar": "application/x-tar", "7z": "application/x-7z-compressed",
	"docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
	"xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
	"pptx": "application/vnd.openxmlformats-officedocument.presentationml.presentation",
	"odt":  "application/vnd.oasis.opendocument.text", "ods": "application/vnd.oasis.opendocument.spreadsheet",
}

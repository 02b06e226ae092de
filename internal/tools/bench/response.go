package main

import (
	"bytes"
	"fmt"
	"strconv"
)

// statusOffset is the offset of the status code in a response.
const statusOffset = len("HTTP/1.1 ")

// anyMethod can be passed to [responseComplete] in place of an HTTP method. It disables the checks of status and value
// size.
const anyMethod = ""

// isOverloadResponse reports whether buf holds the start of an overload response: 429 or 503 with Retry-After. A 429 or
// 503 whose header is still incomplete also counts, because Retry-After may yet arrive.
func isOverloadResponse(buf []byte) bool {
	if len(buf) < statusOffset+3 || string(buf[statusOffset:statusOffset+3]) != "429" && string(buf[statusOffset:statusOffset+3]) != "503" {
		return false
	}
	header, _, headerComplete := bytes.Cut(buf, []byte("\r\n\r\n"))
	return !headerComplete || bytes.Contains(header, []byte("\r\nRetry-After: "))
}

// responseComplete reports whether buf is one whole HTTP/1.1 response with a Content-Length. The status must be 2xx,
// and a GET must return a value of valueSize bytes; anything else is an error. The function allocates nothing unless it
// returns an error.
func responseComplete(buf []byte, method string, valueSize int) (bool, error) {
	headerEnd := bytes.Index(buf, []byte("\r\n\r\n"))
	if headerEnd < 0 {
		if len(buf) > 0 && len(buf) == cap(buf) || len(buf) == maxResponseBytes {
			return false, fmt.Errorf("no complete HTTP header in the first %d bytes", len(buf))
		}
		return false, nil
	}
	if headerEnd < statusOffset+3 || buf[statusOffset] != '2' && method != anyMethod {
		return false, fmt.Errorf("%s: %.500q", method, buf)
	}
	length, ok := contentLength(buf[:headerEnd+2])
	if !ok && !bytes.HasPrefix(buf[statusOffset:], []byte("204")) {
		return false, fmt.Errorf("%s: no Content-Length in %q", method, buf[:headerEnd])
	}
	if method == "GET" && length != valueSize {
		return false, fmt.Errorf("GET: got a value of %d bytes, want %d", length, valueSize)
	}
	totalLen := headerEnd + len("\r\n\r\n") + length
	if len(buf) > totalLen {
		return false, fmt.Errorf("%s: %d unexpected bytes after the response", method, len(buf)-totalLen)
	}
	return len(buf) == totalLen, nil
}

// contentLength returns the Content-Length from header lines that all end in CRLF. A case-sensitive match is enough,
// because both the daemon and the minimal HTTP server in bare.go use the canonical spelling.
func contentLength(header []byte) (int, bool) {
	const name = "\r\nContent-Length: "
	_, after, ok := bytes.Cut(header, []byte(name))
	if !ok {
		return 0, false
	}
	rest := after
	digits, _, _ := bytes.Cut(rest, []byte("\r\n"))
	n, err := strconv.Atoi(string(digits))
	return n, err == nil && n >= 0
}

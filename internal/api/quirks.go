package api

import (
	"io"
	"slices"
	"strings"
)

// Some clients lose data, or the reason for a failure, if they get the usual answer. They are known by their User-Agent.

// discardBytesMax is the longest refused body that is still read to its end.
const discardBytesMax = 1 << 30

// agentIs reports whether the request's User-Agent begins with one of the products.
func (x *exchange) agentIs(products ...string) bool {
	product, _, _ := strings.Cut(x.request.UserAgent(), "/")
	return slices.Contains(products, product)
}

// wantsStoredBytes reports whether a value's Content-Encoding must be left out. rclone would unpack the value, find
// another size than PROPFIND gave, and delete its own copy of the file.
func (x *exchange) wantsStoredBytes() bool { return x.agentIs("rclone") }

// discardRefusedBody reads the body of a client that looks at the response only after it has sent all. If the
// connection closed before that, its user would see a broken pipe instead of the status.
func (x *exchange) discardRefusedBody() {
	r := x.request
	if x.agentIs("Gradle", "Apache-Maven", "Wget") && r.Header.Get("Expect") == "" && r.ContentLength <= discardBytesMax && x.acquireTransfer(r.ContentLength) == nil {
		_, _ = io.Copy(io.Discard, &x.body) // the refusal stands, however the body ends
	}
}

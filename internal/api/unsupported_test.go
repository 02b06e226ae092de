package api

import (
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
)

func TestOtherProtocolsDestroyNoValue(t *testing.T) {
	s, keys := serverWithKeys(t, testConfig(nil, nil), "/b", "/b/k", "/d/k")
	rclone := []string{"User-Agent", "rclone/v1.60.1"}
	signed := []string{"X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD"}
	for _, tc := range []struct {
		request string
		header  []string
		status  int
	}{
		{"PUT /b/k", []string{"x-amz-copy-source", "/d/k"}, 400},
		{"PUT /b/k", []string{"x-goog-copy-source", "/d/k"}, 400},
		{"PUT /b/k", []string{"x-amz-write-offset-bytes", "5"}, 400},
		{"PUT /b/k", []string{"x-amz-server-side-encryption-customer-key", "k"}, 400},
		{"PUT /b/k", []string{"x-amz-object-lock-mode", "COMPLIANCE"}, 400},
		{"PUT /b/k", []string{"Content-Encoding", "gzip, aws-chunked"}, 400},
		{"PUT /b/k", []string{"X-Amz-Content-Sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"}, 400},
		{"PUT /b/k", []string{"Content-Range", "bytes 0-0/5"}, 400},
		{"PUT /b/k", []string{"OC-Chunked", "1"}, 400},
		{"PUT /b/k", []string{"If", `(["1-9"])`}, 400},
		{"DELETE /b/k", []string{"If", "(<urn:uuid:a>)"}, 400},
		{"POST /b/k", []string{"X-HTTP-Method-Override", "MOVE"}, 400},
		{"PUT /b", signed, 400},
		{"DELETE /b", signed, 400},
		{"PUT /b/k?tagging", signed, 400},
		{"PUT /b/k?acl", signed, 400},
		{"POST /b/k?uploads", signed, 400},
		{"PUT /b/k?partNumber=1&uploadId=a", signed, 400},
		{"DELETE /b/k?uploadId=a", signed, 400},
		{"POST /b?delete", signed, 400},
		{"GET /b/k?tagging", signed, 400},
		{"GET /d?list-type=2", signed, 400},
		{"GET /b/k?x-id=GetObject", signed, 200},
		{"GET /b/k?tagging", nil, 200},
		{"PUT /b/new", append(signed, "X-Amz-Acl", "private", "X-Amz-Meta-Mtime", "1"), 201},
		{"POST /b/new", []string{"X-HTTP-Method-Override", "PUT"}, 200},
		{"MOVE /b/k", []string{"Destination", "/d/k"}, 405},
		{"COPY /b/k", []string{"Destination", "/d/k"}, 405},
		{"PROPPATCH /b/k", nil, 405},
		{"MKCOL /b", nil, 405},
		{"PUT /b/k", []string{"x-oss-copy-source", "/d/k"}, 400},
		{"PUT /b/k", []string{"x-ms-rename-source", "/d/k"}, 400},
		{"PUT /b/k", []string{"X-Symlink-Target", "d/k"}, 400},
		{"POST /b/k", []string{"X-Object-Meta-Colour", "red"}, 400},
		{"DELETE /d/", rclone, 409},
		{"DELETE /d", rclone, 409},
		{"DELETE /d", []string{"Depth", "infinity"}, 409},
		{"DELETE /none/", rclone, 204},
		{"PUT /d/", nil, 201},
		{"DELETE /d/", rclone, 409},
		{"DELETE /d/", nil, 204}, // other clients mean the key
		{"DELETE /d/", nil, 204}, // and may repeat its delete
		{"DELETE /b/new", rclone, 204},
	} {
		method, path, _ := strings.Cut(tc.request, " ")
		if r := callHandler(s, method, path, headers(tc.header...), nil); r.Code != tc.status {
			t.Errorf("%s with %q = %d %s, want %d", tc.request, tc.header, r.Code, r.Body, tc.status)
		}
		for _, k := range []key.Key{"b", "b/k", "d/k"} {
			if value, _ := keys.get(k); value != "value" {
				t.Fatalf("%s with %q left %q in %s", tc.request, tc.header, value, k)
			}
		}
	}
}

func TestDeleteOfAKeyWithASlashWorksBesideNodesThatCannotList(t *testing.T) {
	s := newTestServer(t, listConfig(nil, listPages(errNoListQuorum)))
	if r := callHandler(s, "DELETE", "/d/", headers("Depth", "infinity"), nil); r.Code != 204 {
		t.Errorf("got %d %s", r.Code, r.Body)
	}
}

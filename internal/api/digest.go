package api

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"hash"
	"net/http"
	"strings"

	"github.com/dunglas/httpsfv"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// digestFields are the two headers that carry the client's checksum of the request body (RFC 9530). This server stores
// the body without decoding it, so it checks both headers against the bytes as received.
var digestFields = [...]string{"Content-Digest", "Repr-Digest"}

// newHash returns the hash for an RFC 9530 algorithm name, or nil if the algorithm is unsupported or insecure.
func newHash(algorithm string) hash.Hash {
	switch algorithm {
	case "sha-256":
		return sha256.New()
	case "sha-512":
		return sha512.New()
	}
	return nil
}

// digests holds the expected hashes of a body, and the running hashes to compare them with.
type digests struct {
	hashes           []sum
	expected         []digest
	trailerAnnounced bool // the client has announced that it will send digests in the HTTP trailer
}

// sum is the running hash of the body bytes read so far.
type sum struct {
	algorithm string
	hash.Hash
}

// A digest is the hash that a client expects.
type digest struct {
	field, algorithm string
	want             []byte
}

// digestsOf reads the expected digests from a request's headers. Unknown algorithms are skipped, but a header with no
// known algorithm is an error. A client that asks for verification thus either gets it or is refused.
func digestsOf(r *http.Request) (digests, error) {
	var d digests
	for _, field := range digestFields {
		if err := d.expect(field, r.Header[field]); err != nil {
			return digests{}, err
		}
		if _, announced := r.Trailer[field]; announced {
			d.trailerAnnounced = true
		}
	}
	if err := d.expectMD5(r.Header["Content-Md5"]); err != nil {
		return digests{}, err
	}
	for _, w := range d.expected {
		d.addHash(w.algorithm)
	}
	if d.trailerAnnounced { // the trailer's algorithm is not known yet, so compute both
		d.addHash("sha-256")
		d.addHash("sha-512")
	}
	return d, nil
}

// expectMD5 reads Content-MD5 (RFC 1864). HTTP has dropped this header, but tools made for other stores still send it
// and rely on it.
func (d *digests) expectMD5(lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	want, err := base64.StdEncoding.DecodeString(strings.Join(lines, ","))
	if err != nil || len(want) != md5.Size {
		return refuse(errcode.BadValue, "Content-MD5 must be %d bytes in base64; nothing was stored", md5.Size)
	}
	d.expected = append(d.expected, digest{"Content-MD5", "md5", want})
	d.hashes = append(d.hashes, sum{"md5", md5.New()})
	return nil
}

func (d *digests) addHash(algorithm string) {
	if d.sum(algorithm) == nil {
		d.hashes = append(d.hashes, sum{algorithm, newHash(algorithm)})
	}
}

func (d *digests) sum(algorithm string) hash.Hash {
	for _, s := range d.hashes {
		if s.algorithm == algorithm {
			return s.Hash
		}
	}
	return nil
}

// expect parses one digest header and appends its digests to d.expected. It does nothing if the header is absent.
func (d *digests) expect(field string, lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	members, err := httpsfv.UnmarshalDictionary(lines)
	if err != nil {
		return refuse(errcode.BadValue, "%s is malformed (%v): use the form 'sha-256=:<base64>:'; nothing was stored", field, err)
	}
	before := len(d.expected)
	for _, name := range members.Names() {
		h := newHash(name)
		if h == nil {
			continue
		}
		member, _ := members.Get(name)
		item, _ := member.(httpsfv.Item)
		want, _ := item.Value.([]byte)
		if len(want) != h.Size() {
			return refuse(errcode.BadValue,
				"%s: %s must be %d bytes in base64 between colons; nothing was stored", field, name, h.Size())
		}
		d.expected = append(d.expected, digest{field, name, want})
	}
	if len(d.expected) == before {
		return refuse(errcode.BadValue,
			"%s names no algorithm that is supported here: use sha-256 or sha-512; nothing was stored", field)
	}
	return nil
}

func (d *digests) write(p []byte) {
	for _, s := range d.hashes {
		s.Write(p)
	}
}

// verify compares each expected digest with the computed hash. Call it after the whole body was hashed and its trailer
// was read.
func (d *digests) verify(trailer http.Header) error {
	if err := d.addTrailer(trailer); err != nil {
		return err
	}
	for _, w := range d.expected {
		if got := d.sum(w.algorithm).Sum(nil); !bytes.Equal(got, w.want) {
			return refuse(errcode.BadValue,
				"the body does not match %s: its %s is :%s:; nothing was stored", w.field, w.algorithm, base64.StdEncoding.EncodeToString(got))
		}
	}
	return nil
}

// addTrailer reads the digests in the trailer. It refuses them if the request's Trailer header announced no digest,
// because the server may not have hashed the body in that case. It also refuses a body whose announced digest is
// missing, for example because a proxy dropped the trailer.
func (d *digests) addTrailer(trailer http.Header) error {
	for _, field := range digestFields {
		lines, ok := trailer[field]
		switch {
		case !ok:
			continue
		case len(lines) == 0:
			return refuse(errcode.BadValue,
				"%s was announced in the Trailer header but did not come after the body: a proxy may have dropped the trailer; send the digest as a header; nothing was stored", field)
		case !d.trailerAnnounced:
			return refuse(errcode.BadValue,
				"%s came in a trailer that was not announced: send 'Trailer: %s' before the body, or send the digest as a header; nothing was stored", field, field)
		}
		if err := d.expect(field, lines); err != nil {
			return err
		}
	}
	return nil
}

// preferredAlgorithm reads Want-Repr-Digest. It returns the supported algorithm that the client ranks highest, or "" if
// there is none. It ignores a malformed header.
func preferredAlgorithm(h http.Header) string {
	lines := h["Want-Repr-Digest"]
	if len(lines) == 0 {
		return ""
	}
	members, err := httpsfv.UnmarshalDictionary(lines)
	if err != nil {
		return ""
	}
	best, bestWeight := "", int64(0)
	for _, name := range members.Names() {
		member, _ := members.Get(name)
		item, _ := member.(httpsfv.Item)
		weight, _ := item.Value.(int64)
		if name = strings.ToLower(name); weight > bestWeight && weight <= 10 && newHash(name) != nil {
			best, bestWeight = name, weight
		}
	}
	return best
}

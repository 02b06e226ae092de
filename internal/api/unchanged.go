package api

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/register"
)

// An import or a restore leaves a key alone that is already as it should be. Under -keep, the write would only fill the
// quota with a version. Two deadlines count as equal if they are this close.
const deadlineTolerance = 10 * time.Second

// findEqual returns the key's record if its value, type, encoding and lifetime are the wanted ones. Otherwise, and if
// the key is damaged, it returns no record. wantedSum gives the SHA-256 of the wanted value, or nil if that certainly
// differs.
func (x *exchange) findEqual(wanted *register.Record, l register.Lifetime, wantedSum func(current *register.Record) []byte) (register.Record, error) {
	current, value, err := x.server.config.Keys.Read(x.ctx, x.key, false)
	if value != nil {
		defer value.Close()
	}
	if err != nil || !current.Present() || current.Value.Length != wanted.Value.Length ||
		current.MediaType() != wanted.MediaType() || current.Field(contentEncoding) != wanted.Field(contentEncoding) {
		return register.Record{}, unlessDamage(err)
	}
	left, expires := x.server.config.TimeLeft(&current)
	tolerance := deadlineTolerance
	if current.RuleLifetime() == l { // no deadline was asked for, and the rule has given one
		tolerance = max(tolerance, l.TTL/2)
	}
	if expires != (l.TTL != 0) || current.RuleLifetime().ByRule != l.ByRule || (left-cmp.Or(l.Left, l.TTL)).Abs() > tolerance {
		return register.Record{}, nil
	}
	want := wantedSum(&current)
	if want == nil {
		return register.Record{}, nil
	}
	if sum, err := hashOfValue(value); !bytes.Equal(sum, want) {
		return register.Record{}, unlessDamage(err)
	}
	return current, nil
}

// unlessDamage drops the error that only a write can cure. After any other, the value may be equal.
func unlessDamage(err error) error {
	if register.IsOnlyDamage(err) {
		return nil
	}
	return err
}

func hashOfValue(value io.Reader) ([]byte, error) {
	h := sha256.New()
	if _, err := io.Copy(h, value); err != nil {
		return nil, err
	}
	return h.Sum(nil), nil
}

// findImported returns the key's record if an import would not change it. Only who may read the key learns that.
func (x *exchange) findImported(change *register.Change) (register.Record, error) {
	i := slices.IndexFunc(x.body.digests.expected, func(d digest) bool { return d.algorithm == "sha-256" })
	if i < 0 || len(x.request.Header["If-Match"]) > 0 || readKeyNamed(x, x.key) != nil {
		return register.Record{}, nil
	}
	wanted := register.Record{Metadata: change.Metadata, Value: register.Value{Length: x.request.ContentLength}}
	return x.findEqual(&wanted, change.Lifetime, func(*register.Record) []byte { return x.body.digests.expected[i].want })
}

func (x *exchange) answerUnchanged(current *register.Record) {
	h := x.Header()
	h[etagHeader], h[apitypes.UnchangedHeader] = []string{entityTag(current.Version)}, []string{"true"}
	x.setTTL(current)
	x.WriteHeader(http.StatusOK)
}

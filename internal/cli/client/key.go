package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"hash"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// A Condition ties a request to the state of its key. Each field is an ETag with its quotes, or "*", or empty.
type Condition struct{ IfMatch, IfNoneMatch string }

// IfAbsent holds while the key has no value.
var IfAbsent = Condition{IfNoneMatch: "*"}

func (c Condition) header() http.Header {
	h := http.Header{}
	setIfGiven(h, "If-Match", c.IfMatch)
	setIfGiven(h, "If-None-Match", c.IfNoneMatch)
	return h
}

func setIfGiven(h http.Header, name, value string) {
	if value != "" {
		h.Set(name, value)
	}
}

// A Read has the options of Get and Head.
type Read struct {
	Condition
	Digest bool          // ask for Info.SHA256; the node reads the whole value for that
	Wait   time.Duration // how long the node may wait for a change
}

// An Info describes a key's value.
type Info struct {
	ETag, Type, Encoding string
	Size                 int64
	Written              time.Time
	TTL                  time.Duration // the time left; 0 if the value does not expire
	SHA256               []byte        // nil unless Read.Digest is set
}

// Get reads a key. The caller must close the value. With Read.Digest, a value that differs from its digest ends with a
// *ConnectionError. The error for a key without a value has the code errcode.NotFound.
func (c Client) Get(ctx context.Context, key string, r Read) (Info, io.ReadCloser, error) {
	info, value, err := c.read(ctx, http.MethodGet, key, r)
	if err == nil && r.Digest {
		value = &verifiedBody{value, c, sha256.New(), info.SHA256}
	}
	return info, value, err
}

// Head is Get without the value.
func (c Client) Head(ctx context.Context, key string, r Read) (Info, error) {
	info, value, err := c.read(ctx, http.MethodHead, key, r)
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status >= 400 && e.Message == "" { // only a GET says why
		info, value, err = c.read(ctx, http.MethodGet, key, r)
	}
	if err == nil {
		value.Close()
	}
	return info, err
}

func (c Client) read(ctx context.Context, method, key string, r Read) (Info, io.ReadCloser, error) {
	request := Request{Method: method, Path: KeyPath(key), Header: r.header()}
	if r.Digest {
		request.Header.Set("Want-Repr-Digest", "sha-256=1")
	}
	if r.Wait > 0 {
		request.Query = url.Values{"wait": {r.Wait.String()}}
	}
	resp, err := c.Do(ctx, request)
	if err != nil {
		return Info{}, nil, err
	}
	h := resp.Header
	info := Info{ETag: etagOf(h), Type: h.Get("Content-Type"), Encoding: h.Get("Content-Encoding"), Size: resp.ContentLength, TTL: ttlOf(h)}
	info.Written, _ = http.ParseTime(h.Get("Last-Modified"))
	info.SHA256, _ = base64.StdEncoding.DecodeString(strings.Trim(strings.TrimPrefix(h.Get("Repr-Digest"), "sha-256="), ":"))
	switch {
	case resp.StatusCode == http.StatusNotFound && resp.ContentLength == 0: // other servers explain their 404
		err = &StatusError{Address: c.address, Status: resp.StatusCode, Code: errcode.NotFound, Message: "there is no such key"}
	case resp.StatusCode/100 != 2:
		err = newStatusError(c.address, resp)
	case r.Digest && (len(info.SHA256) != sha256.Size || info.Size < 0):
		err = &ProtocolError{c.address, resp.StatusCode}
	default:
		return info, resp.Body, nil
	}
	resp.Body.Close()
	return Info{}, nil, err
}

// A verifiedBody compares a value with its digest when it ends.
type verifiedBody struct {
	io.ReadCloser
	client Client
	sum    hash.Hash
	want   []byte
}

func (b *verifiedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.sum.Write(p[:n]); err == io.EOF && !bytes.Equal(b.sum.Sum(nil), b.want) {
		err = b.client.CutShort(errors.New("the value differs from its checksum"))
	}
	return n, err
}

// A Write is a value to store.
type Write struct {
	Condition
	Body           io.Reader
	Size           int64
	SHA256         []byte // the node refuses a body with another digest; may be nil
	Type, Encoding string
	TTL            string // such as "30s" or "never"; if it is empty, the key's rule applies
	ByRule         bool   // see apitypes.ByRuleHeader
	Import         bool   // see apitypes.ImportHeader
}

// A Result is the answer to a change of a key.
type Result struct {
	ETag      string
	TTL       time.Duration // 0 if the value does not expire
	Created   bool          // the key certainly had no value before
	Unchanged bool          // see apitypes.UnchangedHeader
	Final     bool          // see apitypes.FinalHeader
}

// expectBytes is the size above which the node is asked before the value is sent. A node that refuses so long a value
// closes the connection, and its reason would be lost.
const expectBytes = 128 << 10

// Put stores a value.
func (c Client) Put(ctx context.Context, key string, w Write) (Result, error) {
	r := Request{Method: http.MethodPut, Path: KeyPath(key), Header: w.header(), Body: w.Body, Size: w.Size}
	setIfGiven(r.Header, "Content-Type", w.Type)
	setIfGiven(r.Header, "Content-Encoding", w.Encoding)
	if w.SHA256 != nil {
		r.Header.Set("Content-Digest", "sha-256=:"+base64.StdEncoding.EncodeToString(w.SHA256)+":")
	}
	if w.TTL != "" {
		r.Query = url.Values{"ttl": {w.TTL}}
	}
	if w.ByRule {
		r.Header.Set(apitypes.ByRuleHeader, "true")
	}
	if w.Import {
		r.Header.Set(apitypes.ImportHeader, "true")
	}
	if w.Size > expectBytes {
		r.Header.Set("Expect", "100-continue")
	}
	return c.change(ctx, r)
}

// Renew gives a value a new lifetime.
func (c Client) Renew(ctx context.Context, key string, ttl time.Duration, cond Condition) (Result, error) {
	return c.change(ctx, Request{Method: http.MethodPatch, Path: KeyPath(key), Query: url.Values{"ttl": {ttl.String()}}, Header: cond.header()})
}

// Delete removes a key's value. Without a condition, it also succeeds if there is none.
func (c Client) Delete(ctx context.Context, key string, cond Condition) error {
	_, err := c.change(ctx, Request{Method: http.MethodDelete, Path: KeyPath(key), Header: cond.header()})
	return err
}

// A RuleChange has the options of ApplyRule.
type RuleChange struct {
	Condition
	Own    bool   // also change a key that has a ttl of its own
	DryRun bool   // only tell the effect
	Rules  string // the digest that the node's rules must have; may be empty
}

// ApplyRule gives a key the deadline of today's rule. It also returns the ETag of the version that the node has judged.
func (c Client) ApplyRule(ctx context.Context, key string, r RuleChange) (result apitypes.RuleResult, etag string, err error) {
	query := url.Values{"ttl": {"rule"}, "own": {strconv.FormatBool(r.Own)}, "dry-run": {strconv.FormatBool(r.DryRun)}}
	if r.Rules != "" {
		query.Set("rules", r.Rules)
	}
	resp, err := c.Call(ctx, Request{Method: http.MethodPatch, Path: KeyPath(key), Query: query, Header: r.header()})
	if err != nil {
		return result, "", err
	}
	if err = c.decodeBody(resp, &result); err == nil && result.Rules == "" {
		err = &ProtocolError{c.address, resp.StatusCode}
	}
	return result, etagOf(resp.Header), err
}

func (c Client) change(ctx context.Context, r Request) (Result, error) {
	resp, err := c.Call(ctx, r)
	if err != nil {
		return Result{}, err
	}
	resp.Body.Close()
	h := resp.Header
	return Result{
		ETag: etagOf(h), TTL: ttlOf(h), Created: resp.StatusCode == http.StatusCreated,
		Unchanged: h.Get(apitypes.UnchangedHeader) != "", Final: h.Get(apitypes.FinalHeader) != "",
	}, nil
}

// etagOf returns a response's ETag as the node has made it. A proxy that compresses makes it weak.
func etagOf(h http.Header) string { return strings.TrimPrefix(h.Get("ETag"), "W/") }

func ttlOf(h http.Header) time.Duration {
	seconds, _ := strconv.ParseInt(h.Get(apitypes.TTLHeader), 10, 64)
	return time.Duration(seconds) * time.Second
}

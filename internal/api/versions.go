package api

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const etagParameter = "etag"

// readVersions allows the tokens that may read the key in the path's parameter. -public does not apply: what was
// replaced may have been published by mistake.
func readVersions(x *exchange) error {
	return x.checkVersionedKey(func(t *token.Token) error { return checkPrefixes(t, "read", t.Read, string(x.key)) })
}

// restoreKey allows the tokens that may read and write that key.
func restoreKey(x *exchange) error { return cmp.Or(readVersions(x), writeKey(x)) }

// destroyVersions allows admins.
func destroyVersions(x *exchange) error {
	return cmp.Or(x.checkVersionedKey(func(*token.Token) error { return nil }), admin(x))
}

// checkVersionedKey is checkToken, after it has made the path's parameter the request's key.
func (x *exchange) checkVersionedKey(check func(*token.Token) error) (err error) {
	if x.key, err = x.keyToLocate(); err != nil {
		return cmp.Or(anyToken(x), refuse(errcode.BadKey, "%v; nothing was done", err))
	}
	return x.checkToken(check)
}

// checkKeepable refuses a write under -keep that could not keep what it replaces.
func (x *exchange) checkKeepable() error {
	switch {
	case x.rules().KeepFor(x.key) == 0:
		return nil
	case len(x.key) > key.MaxVersioned:
		return refuse(errcode.BadKey, "key is %d bytes; under -keep, at most %d are allowed; nothing was stored", len(x.key), key.MaxVersioned)
	}
	return x.requireLevel(release.Versions, "-keep, which covers this key,")
}

// refuseForFullDisk is the response to register.ErrFull. Under -keep, a delete needs room too.
func (x *exchange) refuseForFullDisk() errorResponse {
	const destroy = "an admin removes earlier versions for good with 'estorajed destroy -prefix PREFIX'"
	resp := responseFor(register.ErrFull)
	if x.rules().KeepFor(x.key) != 0 {
		resp.text = diskFullText + "; reads still work, but under -keep a delete frees no disk space; " + destroy + ", and a present value with 'estorajed destroy KEY ETAG'"
	} else if len(x.rules().Keep) > 0 {
		resp.text += "; " + destroy
	}
	return resp
}

// wantedVersion returns the version that the query names. The query may have the further parameters, too.
func (x *exchange) wantedVersion(further ...string) (register.Stamp, error) {
	_, err := consistencyOf(x.request.URL)
	if x.request.Method != http.MethodGet && x.request.Method != http.MethodHead {
		err = checkQuery(x.request.URL, append(further, etagParameter)...)
	}
	if err != nil {
		return register.Stamp{}, err
	}
	text := strings.Join(x.request.URL.Query()[etagParameter], ",")
	version, err := register.ParseStamp(strings.Trim(text, `"`))
	if err != nil {
		return version, refuse(errcode.BadRequest, "etag is %.64q; it must be the ETag of one version, such as 1a2b-1; nothing was done", text)
	}
	return version, nil
}

// readVersion reads the key's value with this version. It tries the key first: a value has its copy before it goes.
func (x *exchange) readVersion(version register.Stamp) (_ register.Record, _ io.ReadSeekCloser, isPermanent bool, _ error) {
	record, value, keyErr := x.server.config.Keys.Read(x.ctx, x.key, false)
	if keyErr == nil && record.Present() && record.Version == version {
		return record, value, record.Deadline() == 0, nil
	} else if value != nil {
		value.Close()
	}
	if copyKey := versions.CopyOf(x.key, version); len(x.key) <= key.MaxVersioned {
		record, value, err := x.server.config.Keys.Read(x.ctx, copyKey, false)
		if record, isPermanent = versions.Original(copyKey, record, version); err != nil || record.Present() {
			return record, value, isPermanent, err
		} else if value != nil {
			value.Close()
		}
	}
	return register.Record{}, nil, false, cmp.Or(keyErr, errNoSuchVersion)
}

var errNoSuchVersion = refuse(errcode.NotFound, "the key has no such version: it has expired, an admin has destroyed it, or no rule of -keep has kept it; nothing was done")

// versionsOfKey answers GET and HEAD of /_versions/KEY, with one version or with the list of them all.
func (x *exchange) versionsOfKey() error {
	if x.request.URL.RawQuery == "" {
		return x.sendHistory()
	}
	version, err := x.wantedVersion()
	if err != nil {
		return err
	}
	condition, err := conditionOf(x.request.Header)
	if err != nil {
		return err
	}
	record, value, _, err := x.readVersion(version)
	if value != nil {
		defer value.Close()
	}
	if err != nil {
		return err
	}
	return x.answerRead(&condition, &record, value)
}

// destroy answers DELETE of /_versions/KEY. It works without room. The key's present value goes only with current=true.
// With current=keep, it gets a new ETag if a copy of it is to go.
func (x *exchange) destroy() error {
	version, err := x.wantedVersion("current", "marker")
	if err != nil {
		return err
	}
	query := x.request.URL.Query()
	d := versions.Destruction{Version: version, Current: query.Get("current") == "true", OnlyMarkers: query.Has("marker")}
	if d.OnlyMarkers && query.Get("marker") != "only" {
		return refuse(errcode.BadRequest, "marker is %.64q; it must be only; nothing was done", query.Get("marker"))
	}
	isFinal, err := x.destroyVersion(d)
	if err == versions.ErrSpareCopy && query.Get("current") == "keep" {
		if err = x.renewUnchanged(version); err == nil {
			isFinal, err = x.destroyVersion(d)
		}
	}
	switch {
	case errors.Is(err, versions.ErrNoSuchVersion):
		return errNoSuchVersion
	case errors.Is(err, versions.ErrCurrent):
		return refuse(errcode.Conflict, "%v: add current=true to destroy it", err)
	case errors.Is(err, versions.ErrRenewed):
		return refuse(errcode.Conflict, "%v", err)
	case err != nil:
		return err
	case isFinal:
		x.Header().Set(apitypes.FinalHeader, "true")
	}
	x.written = version
	x.WriteHeader(http.StatusNoContent)
	return nil
}

// destroyVersion leaves no marker beside older nodes, which would take it for an empty version.
func (x *exchange) destroyVersion(d versions.Destruction) (isFinal bool, err error) {
	allKnowMarkers := len(x.server.config.MembersBelow(release.Markers)) == 0
	d.Key, d.Writer, d.Marker = x.key, x.tokenName, allKnowMarkers
	lacksMarker, err := x.server.config.Destroy(x.ctx, d)
	return allKnowMarkers && !lacksMarker, err
}

// renewUnchanged gives a value a new version, and keeps its deadline. It does nothing if the key has moved on.
func (x *exchange) renewUnchanged(version register.Stamp) error {
	current, err := x.readRecord()
	if err != nil || current.Version != version {
		return err
	}
	if versions.IsHeldLease(&current) { // its holder would lose it
		return refuse(errcode.Conflict, "this is a copy of a lease that is held: try again after its next renewal")
	}
	lifetime := current.RuleLifetime()
	lifetime.Left, _ = x.server.config.TimeLeft(&current)
	lifetime.TTL = cmp.Or(lifetime.TTL, lifetime.Left)
	_, err = expiry.Renew(x.ctx, x.keys(), x.key, lifetime, func(r *register.Record) error {
		if r.Version != version {
			return expiry.ErrAbsent
		}
		return nil
	})
	if errors.Is(err, expiry.ErrAbsent) {
		return nil
	}
	return err
}

package api

import (
	"cmp"
	"io"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/api/errcode"
	"github.com/estorajed/estorajed/internal/cas"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/security"
	"github.com/estorajed/estorajed/internal/versions"
)

const etagParameter = "etag"

// readVersions allows the tokens that may read the key in the path's parameter. -public does not apply: what was
// replaced may have been published by mistake.
func readVersions(x *exchange) error {
	return x.checkVersionedKey(func(t *security.Token) error { return checkPrefixes(t, "read", t.Read, string(x.key)) })
}

// restoreKey allows the tokens that may read and write that key.
func restoreKey(x *exchange) error { return cmp.Or(readVersions(x), writeKey(x)) }

// destroyVersions allows admins.
func destroyVersions(x *exchange) error {
	return cmp.Or(x.checkVersionedKey(func(*security.Token) error { return nil }), admin(x))
}

// checkVersionedKey is checkToken, after it has made the path's parameter the request's key.
func (x *exchange) checkVersionedKey(check func(*security.Token) error) (err error) {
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
	return requireAll(x.server.config.ShowingVersions, "-keep, which covers this key,")
}

// withVersionsAdvice completes a refusal for lack of room.
func (x *exchange) withVersionsAdvice(text string) string {
	switch {
	case len(x.rules().Keep) == 0:
		return text
	case x.rules().KeepFor(x.key) != 0:
		text = strings.Replace(text, "reads and deletes still work", "reads still work", 1) + "; under -keep a delete makes no room"
	}
	return text + "; an admin removes earlier versions for good with 'estorajed destroy -prefix PREFIX', and a present value with 'estorajed destroy KEY ETAG'"
}

// wantedVersion returns the version that the query names. The query may have the further parameters, too.
func (x *exchange) wantedVersion(further ...string) (register.Stamp, error) {
	if _, err := wantsEventual(x.request.URL, x.request.Method != http.MethodGet && x.request.Method != http.MethodHead, append(further, etagParameter)...); err != nil {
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
func (x *exchange) readVersion(version register.Stamp) (register.Record, io.ReadSeekCloser, error) {
	record, value, keyErr := x.server.config.Keys.Read(x.ctx, x.key, false)
	if keyErr == nil && record.Present() && record.Version == version {
		return record, value, nil
	} else if value != nil {
		value.Close()
	}
	if len(x.key) <= key.MaxVersioned {
		record, value, err := x.server.config.Keys.Read(x.ctx, versions.CopyOf(x.key, version), false)
		if err != nil || record.Present() {
			return versions.Original(record, version), value, err
		}
	}
	return register.Record{}, nil, cmp.Or(keyErr,
		refuse(errcode.NotFound, "the key has no such version: its time is up, an admin has destroyed it, or no rule of -keep has kept it; nothing was done"))
}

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
	record, value, err := x.readVersion(version)
	if value != nil {
		defer value.Close()
	}
	if err != nil {
		return err
	}
	return x.answerRead(&condition, &record, value)
}

// restore answers POST of /_versions/KEY. It is a write of the earlier value, or a delete for etag=nothing. So it keeps
// what it replaces.
func (x *exchange) restore() error {
	condition, conditionErr := writeConditionOf(x.request.Header)
	lifetime, _, lifetimeErr := x.lifetime()
	if err := cmp.Or(conditionErr, x.checkKeepable(), lifetimeErr); err != nil {
		return err
	}
	earlier, source := register.Record{Kind: register.Tombstone}, io.ReadSeekCloser(nil)
	if x.request.URL.RawQuery != etagParameter+"="+apitypes.FollowsNothing {
		version, err := x.wantedVersion(ttlParameter)
		if err == nil {
			earlier, source, err = x.readVersion(version)
		}
		if source != nil {
			defer source.Close()
		}
		if err = cmp.Or(err, x.acquireTransfer(earlier.Value.Length)); err != nil {
			return err
		}
	}
	earlier.Metadata = register.WithoutDeadline(versions.WithoutHistory(earlier.Metadata))
	value, err := cas.NewValue(source)
	if err != nil {
		return err
	}
	outcome, err := value.Write(x.ctx, func() (register.Change, error) {
		return x.prepareRestore(&condition, &earlier, value.Head, lifetime)
	}, func(change register.Change, value io.Reader) (register.Outcome, error) {
		return x.write(change, value, earlier.Value.Length) // it passes any quota, or a large mistake could not be undone
	})
	switch {
	case err != nil:
	case earlier.Present():
		x.answerWrite(outcome, lifetime)
	default:
		x.WriteHeader(http.StatusNoContent)
	}
	return err
}

// prepareRestore reads the key, and returns the change that replaces its present state by the earlier one.
func (x *exchange) prepareRestore(c *condition, earlier *register.Record, head []byte, l register.Lifetime) (change register.Change, err error) {
	current, err := x.readRecord(x.key)
	isDamaged := register.IsOnlyDamage(err) // it then counts as absent, as in its list of versions
	if err == nil || isDamaged {
		_, err = c.checkWrite(&current)
	}
	switch {
	case err != nil:
		return change, err
	case current.MediaType() == lockType:
		return change, refuse(errcode.Locked, "this key is a lock, which a restore leaves alone; nothing was changed")
	case current.Present() && x.rules().KeepFor(x.key) == 0:
		return change, refuse(errcode.Conflict, "no rule of -keep covers this key here, so its present value would be lost: add the rule again; nothing was changed")
	}
	if change.Kind = earlier.Kind; !isDamaged {
		change.Condition = register.Unchanged(&current)
	}
	metadata, err := x.fenceRestored(&current, earlier, head)
	if earlier.Present() {
		change.Metadata, change.Lifetime = metadata, l
	}
	return change, err
}

// destroy answers DELETE of /_versions/KEY. It needs no room. The key's present value goes only with current=true.
func (x *exchange) destroy() error {
	version, err := x.wantedVersion("current")
	if err != nil {
		return err
	}
	keys := x.server.config.Keys
	if x.request.URL.Query().Get("current") == "true" { // first, so that no later write copies it again
		_, err := keys.Write(x.ctx, x.key, register.Change{Kind: register.Tombstone, Condition: register.IfVersion(version), Destroys: true}, nil, 0)
		if err != nil && !cas.IsOvertaken(err) {
			return err
		}
	}
	// A write under way relies on the copy of the present value. On a full disk this read may fail.
	if current, _ := x.readRecord(x.key); current.Present() && current.Version == version {
		return errStillCurrent
	}
	if len(x.key) <= key.MaxVersioned {
		if _, err := keys.Write(x.ctx, versions.CopyOf(x.key, version), register.Change{Kind: register.Tombstone}, nil, 0); err != nil {
			return err
		}
	}
	x.written = version
	x.WriteHeader(http.StatusNoContent)
	return nil
}

var errStillCurrent = refuse(errcode.Conflict, "this is the key's present value, which stays: add current=true to destroy it")

// readRecord is a linearizable read without the value.
func (x *exchange) readRecord(k key.Key) (register.Record, error) {
	record, value, err := x.server.config.Keys.Read(x.ctx, k, false)
	if value != nil {
		value.Close()
	}
	return record, err
}

package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/api/errcode"
	"github.com/estorajed/estorajed/internal/cas"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// LOCK and UNLOCK are those of Terraform's http backend, not those of WebDAV. A lock is a key whose value is the
// holder's JSON. LOCK is a create-only write, and UNLOCK a delete of the version that it has read. So both are
// linearizable, and a client may repeat either after an unknown outcome, if it names its ID.
const (
	methodLock   = "LOCK"
	methodUnlock = "UNLOCK"

	lockType = apitypes.LockType
	// lockParameter names the lock's holder in a write of the state; see fence.go.
	lockParameter = "ID"

	maxLockBytes = 16 << 10
	lockAttempts = 8 // each further attempt means that another client has changed the key meanwhile
)

// A heldLock is the state of a lock's key. Without an ID, the lock is free.
type heldLock struct {
	lockInfo
	holder  []byte         // the JSON that LOCK has stored
	version register.Stamp // of a free lock: that of its tombstone, or zero
}

// A lockInfo is what the holder's JSON says. Only the ID is required.
type lockInfo struct{ ID, Who, Operation string }

// hasReadState reports whether the holder is a plan, apply or refresh. Those read the state once they have the lock.
func (l lockInfo) hasReadState() bool { return strings.HasPrefix(l.Operation, "OperationType") }

// lock answers LOCK. The lock never expires, whatever its prefix: Terraform would not notice, and would go on writing.
func (x *exchange) lock() error {
	holder, err := x.readLockRequest()
	if err != nil {
		return err
	}
	id := lockInfoOf(holder).ID
	if id == "" {
		return badLockRequest(`LOCK needs JSON that names the holder, such as {"ID":"job-17"}`)
	}
	return x.changeLock(func(held heldLock) error {
		if held.ID != "" {
			return held.requireID(id)
		}
		create := register.Change{
			Kind: register.Data, Metadata: []register.Field{{Name: register.ContentType, Value: lockType}},
			Condition: register.Condition{IfNoneMatch: register.Tags{Sent: true, Any: true}},
		}
		_, err := x.write(create, bytes.NewReader(holder), int64(len(holder)))
		return err
	})
}

// unlock answers UNLOCK. Without an ID it frees the lock of any holder, because Terraform's force-unlock sends none.
func (x *exchange) unlock() error {
	body, err := x.readLockRequest(lockParameter)
	if err != nil {
		return err
	}
	return x.unlockAs(body)
}

func (x *exchange) unlockAs(body []byte) error {
	id, err := unlockID(body, x.request.URL.Query()[lockParameter])
	if err != nil {
		return err
	}
	named := id != ""
	return x.changeLock(func(held heldLock) error {
		if held.ID == "" {
			return nil
		}
		if err := held.requireID(cmp.Or(id, held.ID)); err != nil {
			return err
		}
		id = held.ID // a further attempt must not free the next holder's lock
		_, err := x.write(register.Change{Kind: register.Tombstone, Condition: register.IfVersion(held.version)}, nil, 0)
		if err == nil && (!named || lockInfoOf(body).Who != held.Who) { // Terraform itself repeats all that its LOCK said
			if report := x.server.config.Events.ForcedUnlock; report != nil {
				report(x.ctx, held.ID, held.Who, x.tokenName)
			}
		}
		return err
	})
}

// changeLock reads the lock and calls change, until change has not lost a race. It then sends the response.
func (x *exchange) changeLock(change func(heldLock) error) error {
	for range lockAttempts {
		held, err := x.readLock(x.key)
		if errors.Is(err, errNotALock) {
			return x.refuseLock(err.Error())
		}
		if err == nil {
			err = change(held)
		}
		if cas.IsOvertaken(err) {
			continue
		}
		if err == nil {
			x.WriteHeader(http.StatusOK)
		}
		return err
	}
	return register.ErrOverload
}

var errNotALock = errors.New("this key holds a value that is not a lock: give lock_address and unlock_address a key of their own, such as STATE.lock")

// readLock returns the lock's state, or errNotALock if the key holds any other value.
func (x *exchange) readLock(k key.Key) (heldLock, error) {
	record, value, err := x.server.config.Keys.Read(x.ctx, k, false)
	if value != nil {
		defer value.Close()
	}
	if err != nil || !record.Present() {
		return heldLock{version: record.Version}, err
	}
	if record.MediaType() != lockType || record.Value.Length > maxLockBytes {
		return heldLock{}, errNotALock
	}
	holder, err := io.ReadAll(value)
	if err != nil {
		return heldLock{}, fmt.Errorf("read the lock: %w", err)
	}
	info := lockInfoOf(holder)
	if info.ID == "" {
		return heldLock{}, errNotALock
	}
	return heldLock{info, holder, record.Version}, nil
}

// requireID returns a refusal with the holder's JSON, unless the holder has this ID.
func (l heldLock) requireID(id string) error {
	if l.ID == id {
		return nil
	}
	return &refusal{code: errcode.Locked, text: "the lock has another holder", body: l.holder}
}

// mayBeFromTerraform reports whether a request has the headers that Terraform sends with a state or a lock.
func (x *exchange) mayBeFromTerraform() bool {
	return len(x.request.Header["Content-Md5"]) > 0 && x.request.Header.Get("Content-Type") == "application/json"
}

// mayBeLockRequest reports whether a write or delete may come from lock_method or unlock_method.
func (x *exchange) mayBeLockRequest() bool {
	return 0 < x.request.ContentLength && x.request.ContentLength <= maxLockBytes && x.mayBeFromTerraform()
}

// isLockRequest reports whether a body is the JSON with which Terraform locks and unlocks.
func isLockRequest(body []byte) bool {
	var fields map[string]string
	return json.Unmarshal(body, &fields) == nil &&
		slices.Equal(slices.Sorted(maps.Keys(fields)), []string{"Created", "ID", "Info", "Operation", "Path", "Version", "Who"})
}

// refuseLock repeats its text in the field ID, because Terraform shows nothing else of a refusal.
func (x *exchange) refuseLock(text string) error {
	text += "; nothing was changed"
	body, _ := json.Marshal(struct { // strings can always be encoded
		errcode.Body
		ID string
	}{errcode.Body{Error: text, Code: errcode.Conflict, TraceID: x.server.traceID(x.ctx)}, "none; " + text})
	return &refusal{code: errcode.Conflict, text: text, body: body}
}

// readLockRequest checks what LOCK and UNLOCK have in common, and returns the body.
func (x *exchange) readLockRequest(parameters ...string) (body []byte, err error) {
	if _, err := wantsEventual(x.request.URL, true, parameters...); err != nil {
		return nil, err
	}
	if err := x.checkLength(); err != nil {
		return nil, err
	}
	for _, name := range [...]string{"Lock-Token", "If", "If-Match", "If-None-Match", "If-Unmodified-Since"} {
		if len(x.request.Header[name]) > 0 {
			return nil, badLockRequest(x.request.Method + " takes no header " + name)
		}
	}
	if x.body.digests, err = digestsOf(x.request); err != nil {
		return nil, err
	}
	return x.readShortBody(min(maxLockBytes, x.server.config.MaxValueSize))
}

// lockInfoOf reads a holder's JSON. A field that is missing, or is no string, stays empty.
func lockInfoOf(holder []byte) (info lockInfo) {
	_ = json.Unmarshal(holder, &info)
	return info
}

// unlockID returns the ID that an UNLOCK names: in the holder's JSON, alone in the body, or in the query. The result is
// "" only if the request has neither a body nor the parameter, so a mistake never forces a lock open.
func unlockID(body []byte, inQuery []string) (string, error) {
	ids := inQuery
	switch text := strings.TrimSpace(string(body)); {
	case len(body) == 0:
	case strings.HasPrefix(text, "{") || strings.HasPrefix(text, "<"):
		ids = append(ids, lockInfoOf(body).ID)
	default:
		ids = append(ids, strings.Trim(text, `"`))
	}
	for _, id := range ids {
		if id == "" || id != ids[0] {
			return "", badLockRequest(`UNLOCK needs the holder's one ID, such as {"ID":"job-17"}, or no body at all to force it`)
		}
	}
	return cmp.Or(ids...), nil
}

func badLockRequest(text string) error {
	return refuse(errcode.BadRequest, "%s; these are Terraform's locks, and WebDAV's are not supported; nothing was changed", text)
}

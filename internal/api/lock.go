package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/register"
)

// LOCK and UNLOCK are those of Terraform's http backend, not those of WebDAV. A lock is a key whose value is the
// holder's JSON. LOCK is a create-only write, and UNLOCK a delete of the version that it has read. So both are
// linearizable, and a client may repeat either after an unknown outcome, if it names its ID.
const (
	methodLock   = "LOCK"
	methodUnlock = "UNLOCK"

	// lockType tells a lock from every other value, however similar. Unlike a field of its own, a type survives a backup.
	lockType = "application/vnd.estorajed.lock+json"
	// lockParameter names the lock in a write of the state. It is not checked: the lock is another key.
	lockParameter = "ID"

	maxLockBytes = 16 << 10
	lockAttempts = 8 // each further attempt means that another client has changed the key meanwhile
)

// A heldLock is the state of a lock's key. Its zero value is a free lock.
type heldLock struct {
	id      string
	holder  []byte // the JSON that LOCK has stored
	version register.Stamp
}

// lock answers LOCK. The lock never expires, whatever its prefix: Terraform would not notice, and would go on writing.
func (x *exchange) lock() error {
	holder, err := x.readLockRequest()
	if err != nil {
		return err
	}
	id := lockID(holder)
	if id == "" {
		return badLockRequest(`LOCK needs JSON that names the holder, such as {"ID":"job-17"}`)
	}
	return x.changeLock(func(held heldLock) error {
		if held.id != "" {
			return held.requireID(id)
		}
		create := register.Change{
			Kind: register.Data, Metadata: []register.Field{{Name: register.ContentType, Value: lockType}},
			Condition: register.Condition{IfNoneMatch: register.Tags{Sent: true, Any: true}},
		}
		_, err := x.server.config.Keys.Write(x.ctx, x.key, create, bytes.NewReader(holder), int64(len(holder)))
		return err
	})
}

// unlock answers UNLOCK. Without an ID it frees the lock of any holder, because Terraform's force-unlock sends none.
func (x *exchange) unlock() error {
	body, err := x.readLockRequest(lockParameter)
	if err != nil {
		return err
	}
	id, err := unlockID(body, x.request.URL.Query()[lockParameter])
	if err != nil {
		return err
	}
	return x.changeLock(func(held heldLock) error {
		if held.id == "" {
			return nil
		}
		if err := held.requireID(cmp.Or(id, held.id)); err != nil {
			return err
		}
		id = held.id // a further attempt must not free the next holder's lock
		same := register.Condition{IfMatch: register.Tags{Sent: true, Versions: []register.Stamp{held.version}}}
		_, err := x.server.config.Keys.Write(x.ctx, x.key, register.Change{Kind: register.Tombstone, Condition: same}, nil, 0)
		return err
	})
}

// changeLock reads the lock and calls change, until change has not lost a race. It then sends the response.
func (x *exchange) changeLock(change func(heldLock) error) error {
	for range lockAttempts {
		held, err := x.readLock()
		if err == nil {
			err = change(held)
		}
		if _, unknown := errors.AsType[*register.UnknownError](err); !unknown && errors.Is(err, register.ErrPrecondition) {
			continue
		}
		if err == nil {
			x.WriteHeader(http.StatusOK)
		}
		return err
	}
	return register.ErrOverload
}

// readLock returns the lock's state, or an error if the key holds any other value.
func (x *exchange) readLock() (heldLock, error) {
	record, value, err := x.server.config.Keys.Read(x.ctx, x.key, false)
	if value != nil {
		defer value.Close()
	}
	if err != nil || !record.Present() {
		return heldLock{}, err
	}
	if record.MediaType() != lockType || record.Value.Length > maxLockBytes {
		return heldLock{}, x.notALock()
	}
	holder, err := io.ReadAll(value)
	if err != nil {
		return heldLock{}, fmt.Errorf("read the lock: %w", err)
	}
	id := lockID(holder)
	if id == "" {
		return heldLock{}, x.notALock()
	}
	return heldLock{id: id, holder: holder, version: record.Version}, nil
}

// requireID returns a refusal with the holder's JSON, unless the holder has this ID.
func (l heldLock) requireID(id string) error {
	if l.id == id {
		return nil
	}
	return &refusal{status: http.StatusLocked, text: "the lock has another holder", body: l.holder}
}

// notALock repeats its text in the field ID, because Terraform shows nothing else of a refusal.
func (x *exchange) notALock() error {
	const text = "this key holds a value that is not a lock: give lock_address and unlock_address a key of their own, such as STATE.lock; nothing was changed"
	body, _ := json.Marshal(struct { // strings can always be encoded
		errorBody
		ID string
	}{errorBody{Error: text, TraceID: x.server.traceID(x.ctx)}, "none; " + text})
	return &refusal{status: http.StatusConflict, reason: ReasonBadRequest, text: text, body: body}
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

// lockID returns the field ID of a JSON object, or "" if there is none.
func lockID(holder []byte) string {
	var info struct{ ID string }
	if json.Unmarshal(holder, &info) != nil {
		return ""
	}
	return info.ID
}

// unlockID returns the ID that an UNLOCK names: in the holder's JSON, alone in the body, or in the query. The result is
// "" only if the request has neither a body nor the parameter, so a mistake never forces a lock open.
func unlockID(body []byte, inQuery []string) (string, error) {
	ids := inQuery
	switch text := strings.TrimSpace(string(body)); {
	case len(body) == 0:
	case strings.HasPrefix(text, "{") || strings.HasPrefix(text, "<"):
		ids = append(ids, lockID(body))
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
	return refuse(http.StatusBadRequest, ReasonBadRequest, "%s; these are Terraform's locks, and WebDAV's are not supported; nothing was changed", text)
}

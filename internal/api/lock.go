package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// LOCK and UNLOCK are those of Terraform's http backend, not those of WebDAV. Package tfstate has the protocol.
const (
	methodLock   = "LOCK"
	methodUnlock = "UNLOCK"

	lockParameter = "ID" // names the lock's holder in a write of the state
)

// lock answers LOCK. The lock never expires, whatever its prefix: Terraform would not notice, and would go on writing.
func (x *exchange) lock() error {
	holder, err := x.readLockRequest()
	if err != nil {
		return err
	}
	if tfstate.HolderOf(holder).ID == "" {
		return badLockRequest(`LOCK needs JSON that names the holder, such as {"ID":"job-17"}`)
	}
	return x.answerLock(tfstate.Lock(x.ctx, x.keys(), x.key, holder))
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
	freed, err := tfstate.Unlock(x.ctx, x.keys(), x.key, id)
	forced := id == "" || tfstate.HolderOf(body).Who != freed.Who // Terraform itself repeats all that its LOCK said
	if report := x.server.config.Events.ForcedUnlock; freed.ID != "" && forced && report != nil {
		report(x.ctx, freed.ID, freed.Who, x.tokenName)
	}
	return x.answerLock(err)
}

func (x *exchange) answerLock(err error) error {
	if errors.Is(err, tfstate.ErrNotALock) {
		return x.refuseLock(err.Error())
	} else if err == nil {
		x.WriteHeader(http.StatusOK)
	}
	return err
}

// refuseSave also tells the log, because Terraform shows only the status. Only who may read the lock learns its holder.
func (x *exchange) refuseSave(lost *tfstate.LostError) error {
	x.server.config.Events.failed(x.ctx, lost)
	if h := lost.Holder; h.ID != "" && readKeyNamed(x, tfstate.LockKey(x.key)) == nil {
		return refuse(errcode.LockLost, "%v: ID %.100q of %.100q; nothing was changed", lost, h.ID, h.Who)
	}
	return refuse(errcode.LockLost, "%v; nothing was changed", lost)
}

// mayBeFromTerraform reports whether a request has the headers that Terraform sends with a state or a lock.
func (x *exchange) mayBeFromTerraform() bool {
	return len(x.request.Header["Content-Md5"]) > 0 && x.request.Header.Get("Content-Type") == "application/json"
}

// mayBeLockRequest reports whether a write or delete may come from lock_method or unlock_method.
func (x *exchange) mayBeLockRequest() bool {
	return 0 < x.request.ContentLength && x.request.ContentLength <= tfstate.HolderBytesMax && x.mayBeFromTerraform()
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
	if err := checkQuery(x.request.URL, parameters...); err != nil {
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
	return x.readShortBody(min(tfstate.HolderBytesMax, x.server.config.MaxValueSize))
}

// unlockID returns the ID that an UNLOCK names: in the holder's JSON, alone in the body, or in the query. The result is
// "" only if the request has neither a body nor the parameter, so a mistake never forces a lock open.
func unlockID(body []byte, inQuery []string) (string, error) {
	ids := inQuery
	switch text := strings.TrimSpace(string(body)); {
	case len(body) == 0:
	case strings.HasPrefix(text, "{") || strings.HasPrefix(text, "<"):
		ids = append(ids, tfstate.HolderOf(body).ID)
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

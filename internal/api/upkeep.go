package api

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"

	"github.com/estorajed/estorajed/internal/model/register"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

const (
	recordMax     = 8 << 10 // bytes
	recordHostMax = 255
)

var clusterID = regexp.MustCompile(`^[0-9a-f]{0,32}$`) // it goes into the settings of balancers

// record answers POST /_upkeep. A token may record only what it could have seen, so a team cannot silence an alert.
func (x *exchange) record() error {
	body, err := x.readShortBody(recordMax)
	if err != nil {
		return err
	}
	var r apitypes.Record
	isLong := func(host string) bool { return len(host) > recordHostMax }
	if json.Unmarshal(body, &r) != nil || !clusterID.MatchString(r.RestoredFrom) || slices.ContainsFunc(slices.Collect(maps.Keys(r.Balancers)), isLong) {
		return refuse(errcode.BadRequest, "the body is no request of 'estorajed record'; nothing was done")
	}
	err = x.checkToken(func(t *token.Token) error {
		switch {
		case t.Admin:
		case r.NoBackups || r.RestoredFrom != "":
			return forbidden(t, "lacks the scope admin")
		case r.Backup != nil && !t.Read.Match(""):
			return forbidden(t, "may not read all keys")
		case r.Balancers != nil && !t.Metrics:
			return forbidden(t, "lacks the scope metrics")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := x.server.config.Record(x.ctx, r); err != nil {
		return refuse(errcode.Unavailable, "%v", err)
	}
	x.sendReport(apitypes.Result{Status: "recorded"})
	return nil
}

// refuseWhileRestoring keeps clients from taking a key that is not loaded yet for one that does not exist. It comes
// before the grant, since their tokens are not loaded either.
func (x *exchange) refuseWhileRestoring() error {
	if restoring := x.server.config.Restoring; restoring == nil || !restoring() || x.route.label == routeCommand {
		return nil
	}
	if x.request.Header.Get(apitypes.RecoverHeader) != "" {
		return policyToken(x)
	}
	return &register.NotReadyError{Why: "the cluster waits for 'estorajed recover' to load its backup"}
}

package api

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// health answers the liveness check. A process that can answer is live.
func (x *exchange) health() error {
	x.sendJSON(http.StatusOK, map[string]string{"status": "live"})
	return nil
}

// ready answers the readiness check: 503 with the reason, or 200 with any problem. With ?strict, a node that is cut off
// or unsteady fails it too. With ?settled, so does one that has not settled since its start. Earlier releases ignore the query.
func (x *exchange) ready() error {
	if x.refuseUnready() {
		return nil
	}
	if isolated := x.server.config.Isolated; isolated != nil && x.request.URL.Query().Has("strict") {
		if why := isolated(); why != "" {
			x.sendError(errorResponse{code: errcode.NotReady, text: "not ready: " + why})
			return nil
		}
	}
	if unsettled := x.server.config.Unsettled; unsettled != nil && x.request.URL.Query().Has("settled") {
		if why := unsettled(); why != "" {
			x.sendError(errorResponse{code: errcode.NotReady, text: "not settled: " + why})
			return nil
		}
	}
	resp := map[string]string{"status": "ready"}
	if node := x.request.URL.Query().Get("without"); node != "" && x.server.config.Without != nil {
		resp["without"] = x.server.config.Without(x.ctx, node)
	}
	if problem := x.server.config.Problem(); problem != "" {
		resp["trouble"] = problem
	}
	if cutOff := x.server.config.CutOff; cutOff != nil {
		if from := cutOff(); from != "" {
			resp["cut_off"] = from
		}
	}
	x.sendJSON(http.StatusOK, resp)
	return nil
}

// refuseUnready answers a probe with 503 if the node is not ready. That does not count as a rejected request.
func (x *exchange) refuseUnready() (refused bool) {
	reason := strings.ReplaceAll(x.server.config.NotReady(), "\n", "; ") // errors.Join separates errors by line breaks
	if reason != "" {
		x.sendError(errorResponse{code: errcode.NotReady, text: "not ready: " + reason})
	}
	return reason != ""
}

func (x *exchange) metrics() error {
	c := &x.server.config
	handler := c.Metrics
	if t, _ := x.token(); t != nil && !t.Metrics && !t.Admin && !c.OpenMetrics && c.TeamMetrics != nil {
		handler = c.TeamMetrics
	}
	handler.ServeHTTP(x, x.request.WithContext(x.ctx))
	return nil
}

// clusterStatus answers with this node's status, or with what the node in the parameter has last told it.
func (x *exchange) clusterStatus() error {
	if name := x.request.URL.Query().Get("node"); name != "" {
		x.sendJSON(http.StatusOK, x.server.config.StatusOf(name).Within(x.mayRead))
		return nil
	}
	x.sendJSON(http.StatusOK, x.server.config.Status(x.mayRead))
	return nil
}

// discovery ignores formats that it does not know, as earlier releases ignored the query.
func (x *exchange) discovery() error {
	if x.request.URL.Query().Get("format") == "prometheus" {
		return x.discoveryForPrometheus()
	}
	x.sendJSON(http.StatusOK, map[string][]apitypes.Node{"nodes": x.server.config.Nodes()})
	return nil
}

// A targetGroup is an element of the answer to Prometheus's http_sd_configs.
type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// discoveryForPrometheus lists all members. If a node that is down were left out, its alert would vanish with it.
func (x *exchange) discoveryForPrometheus() error {
	var groups []targetGroup
	for _, n := range x.server.config.Members() {
		groups = append(groups, targetGroup{[]string{n.Address}, map[string]string{"instance": n.Name, "__scheme__": cmp.Or(n.Scheme, "http")}})
	}
	if groups == nil { // Prometheus keeps its targets after an error, but drops them after an empty list
		return &register.NotReadyError{Why: "this node does not know its cluster yet"}
	}
	x.sendJSON(http.StatusOK, groups)
	return nil
}

func (x *exchange) discoveryPlain() error {
	var b strings.Builder
	for _, n := range x.server.config.Nodes() {
		b.WriteString(n.Address)
		b.WriteByte('\n')
	}
	x.Header().Set("Content-Type", "text/plain; charset=utf-8")
	x.WriteHeader(http.StatusOK)
	if x.request.Method == http.MethodHead {
		return nil
	}
	if _, err := io.WriteString(x, b.String()); err != nil {
		return &clientGoneError{err}
	}
	return nil
}

// keyToLocate returns the key in a /_nodes/{key} path. net/url has already decoded the path, but key.FromPath expects
// an encoded path. The key is therefore escaped again.
func (x *exchange) keyToLocate() (key.Key, error) {
	return key.FromPath("/" + url.PathEscape(strings.TrimPrefix(x.params.ByName("key"), "/")))
}

// locate responds with a key's partition and replicas.
func (x *exchange) locate() error {
	k, err := x.keyToLocate()
	if err != nil {
		return refuse(errcode.BadKey, "%v", err)
	}
	placement, err := x.server.config.Locate(k)
	if err != nil {
		return err
	}
	if readMetrics(x) != nil {
		placement.KeyHash = "" // only those who may read /_requests have a use for it
	}
	if x.request.URL.Query().Get("copies") == "true" {
		placement.Copies = x.server.config.Copies(x.ctx, k)
	}
	x.sendJSON(http.StatusOK, placement)
	return nil
}

// DescribeCopy fills in c from a replica's answer, or from err if the request to the replica failed.
func DescribeCopy(c *apitypes.Copy, a register.Answer, err error) {
	_, damaged := errors.AsType[*register.DamageError](err)
	switch {
	case damaged:
		c.State, c.Reason = "damaged", err.Error()
		return
	case err != nil:
		c.State, c.Reason = "unknown", err.Error()
		return
	case a.Reply != register.Shown:
		c.State, c.Reason = "unknown", "the replica refused the request: "+a.Reply.String()
		return
	}
	rec := a.Record
	switch rec.Kind {
	case register.None:
		c.State = "none"
		return
	case register.Tombstone:
		c.State = "deleted"
	case register.Data:
		c.State, c.Bytes, c.Type = "value", rec.Value.Length, rec.MediaType()
		c.Expires = rec.Deadline().String()
	}
	c.ETag = entityTag(rec.Version)
	c.Time = rec.Date().Format(time.RFC3339)
}

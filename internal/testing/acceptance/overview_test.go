package acceptance

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// The page asks only its own node. That node must learn of the others, although their API wants TLS and a token.
func TestOneNodeGivesThePageAllThatItShows(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	shop, root := makeToken(t, file, "shop", "-read=orders/"), makeToken(t, file, "root", "-read=", "-write=")
	c := newTestCluster(t, 3, "-token-file="+file)
	client := newTLSClient(t, c.enableTLS(), false)
	c.start(nil)
	ask := func(token, method, path string, status int, out any) error {
		req, err := http.NewRequestWithContext(t.Context(), method, c.Nodes[0].URL(path), nil)
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != status {
			return fmt.Errorf("%s /%s = %d %s, %v; want %d", method, path, resp.StatusCode, body, err, status)
		}
		return json.Unmarshal(body, out)
	}
	awaitOverview := func(what string, holds func(o apitypes.Overview) bool) {
		t.Helper()
		poll.Until(t, 2*startTimeout, func() error {
			var o apitypes.Overview
			if err := ask(shop, "GET", "_overview", 200, &o); err != nil || len(o.Members) == 3 && holds(o) {
				return err
			}
			return fmt.Errorf("the overview does not show %s: %+v", what, o)
		})
	}
	awaitOverview("three sound nodes", func(o apitypes.Overview) bool {
		return o.Severity == "ok" && !slices.ContainsFunc(o.Members, func(m apitypes.OverviewMember) bool {
			return m.Storage == nil || m.Traffic == nil || m.CertificateExpires == ""
		})
	})

	list := strings.ReplaceAll(c.initialClusterEntry(0)+","+c.initialClusterEntry(2), "http://", "https://")
	c.signal(2, syscall.SIGSTOP)
	awaitOverview("how to replace the frozen node", func(o apitypes.Overview) bool {
		return o.Severity == "warning" && o.Members[1].Traffic != nil && o.Members[2].Traffic == nil && len(o.Advice) >= 2 &&
			strings.HasSuffix(o.Advice[1].Command, " -add -initialCluster "+list)
	})
	c.Nodes[1].Kill()
	awaitOverview("an outage", func(o apitypes.Overview) bool {
		return o.Severity == "outage" && len(o.Ring) > 0 && o.Ring[0].State == "unavailable" && len(o.Ring[0].Missing) >= 2
	})

	var refusal struct {
		TraceID string `json:"trace_id"`
	}
	var recent apitypes.RecentRequests
	var placement, placementForShop apitypes.Placement
	poll.Until(t, startTimeout, func() error { return ask(shop, "GET", "orders/secret", 503, &refusal) })
	for _, err := range []error{
		ask(root, "GET", "_nodes/orders/secret", 200, &placement), ask(shop, "GET", "_nodes/orders/secret", 200, &placementForShop),
		ask(shop, "GET", "_requests", 403, new(any)),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	poll.Until(t, startTimeout, func() error {
		if err := ask(root, "GET", "_requests", 200, &recent); err != nil {
			return err
		}
		i := slices.IndexFunc(recent.Requests, func(r apitypes.Request) bool { return r.TraceID == refusal.TraceID })
		if i < 0 || recent.Requests[i].KeyHash != placement.KeyHash || !strings.HasPrefix(recent.Requests[i].Error, "no quorum") {
			return fmt.Errorf("the trace %s with the key hash %s is not in %+v", refusal.TraceID, placement.KeyHash, recent)
		}
		return nil
	})
	if strings.Contains(fmt.Sprint(recent), "secret") || placement.KeyHash == "" || placementForShop.KeyHash != "" {
		t.Errorf("requests %+v; the key's hash is %q, and %q for a token without metrics", recent, placement.KeyHash, placementForShop.KeyHash)
	}
}

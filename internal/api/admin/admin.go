// Package admin serves the commands that change the cluster, on a listener that is reachable only from this machine.
// The API offers the same routes to clients that have a token with the admin scope.
//
// Routes defines the routes. node/commands.go carries the commands out, and cli/change.go sends them.
package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/health"
)

// Commands is the interface through which Handler changes the cluster. Each command method returns a one-line
// description of its effect. An error is also a single line, and means that nothing was changed.
type Commands interface {
	// IsNamed reports whether a name is the cluster's id, or the address of this node's API.
	IsNamed(name string) bool
	Drain(ctx context.Context, node string) (string, error)
	Remove(ctx context.Context, node string) (string, error)
	Forget(ctx context.Context, nodes []string, confirmed bool) (string, error) // a dry run unless confirmed
	Undrain(ctx context.Context, node string) (string, error)
	SetWeight(ctx context.Context, node string, weight float64) (string, error)    // 0 restores the node's -weight
	Plan(ctx context.Context, change, node string, weight float64) (string, error) // previews a change
	PlanStop(ctx context.Context, node string) (string, error)                     // an error means that the node must not be stopped
	Pause(ctx context.Context) (string, error)
	Resume(ctx context.Context) (string, error)
	Cancel(ctx context.Context) (string, error)
}

const (
	timeout        = 20 * time.Second // time limit for one command
	maxHeaderBytes = 16 << 10
)

// Address returns the admin address of a node with the given -host and -admin-port. The IP address is normally
// 127.0.0.1. A node whose -host is a loopback address, such as 127.0.0.2, uses that address instead. Nodes with
// different loopback addresses can thus share one port number.
func Address(host string, port int) string {
	if a, err := netip.ParseAddr(host); err != nil || !a.IsLoopback() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// Serve serves admin commands on l until ctx ends.
func Serve(ctx context.Context, l net.Listener, c Commands) error {
	s := &http.Server{Handler: Handler(c), ReadTimeout: timeout, WriteTimeout: 2 * timeout, MaxHeaderBytes: maxHeaderBytes}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serving the admin port: %w", err)
	}
	return nil
}

// Handler returns the handler of the admin port: the commands and Go's profiles, for local programs only.
func Handler(c Commands) http.Handler {
	routes := Routes(c)
	addProfiles(routes)
	return localOnly(routes)
}

// Routes returns the routes of the commands, without any guard. A request may name the intended cluster with
// ?cluster=ID, or with the address of this node's API in place of the id. It is refused if that names another one.
func Routes(c Commands) *http.ServeMux {
	routes := http.NewServeMux()
	add := func(pattern string, fn func(r *http.Request) (string, error)) {
		routes.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if clusterID := r.URL.Query().Get("cluster"); clusterID != "" && !c.IsNamed(clusterID) {
				writeResult(w, "", errors.New("the node on this admin port belongs to another cluster; nothing was changed: use a different -admin-port for each cluster"))
				return
			}
			ctx, cancel := context.WithTimeout(r.Context(), timeout)
			defer cancel()
			msg, err := fn(r.WithContext(ctx))
			writeResult(w, msg, err)
		})
	}
	nodeCommand := func(fn func(context.Context, string) (string, error)) func(*http.Request) (string, error) {
		return func(r *http.Request) (string, error) { return fn(r.Context(), r.PathValue("node")) }
	}
	clusterCommand := func(fn func(context.Context) (string, error)) func(*http.Request) (string, error) {
		return func(r *http.Request) (string, error) { return fn(r.Context()) }
	}
	add("POST /_cluster/drain/{node}", nodeCommand(c.Drain))
	add("POST /_cluster/remove/{node}", nodeCommand(c.Remove))
	add("POST /_cluster/forget/{nodes}", func(r *http.Request) (string, error) {
		return c.Forget(r.Context(), strings.Split(r.PathValue("nodes"), ","), r.URL.Query().Get("yes") == "true")
	})
	add("POST /_cluster/undrain/{node}", nodeCommand(c.Undrain))
	add("POST /_cluster/weight/{node}", func(r *http.Request) (string, error) {
		weight, err := parseWeight(r)
		if err != nil {
			return "", err
		}
		return c.SetWeight(r.Context(), r.PathValue("node"), weight)
	})
	add("POST /_cluster/plan/stop/{node}", nodeCommand(c.PlanStop))
	add("POST /_cluster/plan/{change}/{node}", func(r *http.Request) (string, error) {
		weight := 0.0
		if r.PathValue("change") == "weight" {
			var err error
			if weight, err = parseWeight(r); err != nil {
				return "", err
			}
		}
		return c.Plan(r.Context(), r.PathValue("change"), r.PathValue("node"), weight)
	})
	add("POST /_cluster/pause", clusterCommand(c.Pause))
	add("POST /_cluster/resume", clusterCommand(c.Resume))
	add("POST /_cluster/cancel", clusterCommand(c.Cancel))
	routes.HandleFunc("POST /_cluster/", func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, errcode.NoEndpoint, "there is no such command; nothing was changed")
	})
	return routes
}

// addProfiles serves Go's profiles under /debug/pprof/. A profile that takes longer than the port's WriteTimeout extends
// that deadline by itself.
func addProfiles(routes *http.ServeMux) {
	routes.HandleFunc("GET /debug/pprof/", pprof.Index) // also serves the named profiles, such as heap and goroutine
	routes.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	routes.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	routes.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	routes.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	routes.HandleFunc("POST /debug/pprof/symbol", pprof.Symbol)
}

func parseWeight(r *http.Request) (float64, error) {
	text := r.URL.Query().Get("weight")
	weight, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, fmt.Errorf("weight=%q is not a number; use 0 to restore the node's configured -weight", text)
	}
	return weight, nil
}

// localOnly refuses requests from web pages, which could reach this port through a browser on this machine.
func localOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		a, err := netip.ParseAddr(host)
		if r.Header.Get("Origin") != "" || host != "localhost" && (err != nil || !a.IsLoopback()) {
			writeError(w, errcode.LocalOnly, "this port accepts commands from local programs, not from web pages")
			return
		}
		next.ServeHTTP(w, r)
	})
}

// writeResult reports the outcome of a command: 202 if the change has started, 409 if it failed, 503 if it may
// succeed later.
func writeResult(w http.ResponseWriter, msg string, err error) {
	switch _, notYet := errors.AsType[health.NotYetError](err); {
	case notYet:
		writeError(w, errcode.Unavailable, err.Error())
	case err != nil:
		writeError(w, errcode.CommandFailed, err.Error())
	default:
		writeJSON(w, http.StatusAccepted, map[string]string{"status": msg})
	}
}

func writeError(w http.ResponseWriter, code errcode.Code, text string) {
	writeJSON(w, code.Status(), map[string]string{"error": text, "code": string(code)})
}

func writeJSON(w http.ResponseWriter, status int, body map[string]string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(body) // fails only if the client has gone
}

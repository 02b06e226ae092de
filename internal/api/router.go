package api

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/julienschmidt/httprouter"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
)

// A router finds a request's row in the table of routes.
type router struct {
	keys  map[string]*route // the rows with keyPattern, by method
	waits map[string]*route // the rows with waitPattern, by method
	// paths has all other rows. Only its Lookup is used, because its ServeHTTP would redirect, and paths such as /a and
	// /a/ are different keys.
	paths   *httprouter.Router
	methods []string // the methods of all rows, in the order of an Allow header
}

// newRouter checks the table and indexes its rows.
func (s *Server) newRouter(table []route) (*router, error) {
	rt := &router{keys: map[string]*route{}, waits: map[string]*route{}, paths: httprouter.New()}
	for _, row := range table {
		if err := row.check(); err != nil {
			return nil, fmt.Errorf("api: the route %v %s %w", row.methods, row.pattern, err)
		}
	}
	for _, row := range withOptions(table) {
		for _, method := range row.methods {
			switch {
			case row.pattern == waitPattern:
				rt.waits[method] = &row
			case row.pattern != keyPattern: // Handle panics if two rows overlap
				rt.paths.Handle(method, row.pattern, func(w http.ResponseWriter, r *http.Request, params httprouter.Params) {
					s.answer(w, r, &row, "", params)
				})
			case rt.keys[method] != nil:
				return nil, fmt.Errorf("api: two routes match %s %s", method, keyPattern)
			default:
				rt.keys[method] = &row
			}
			if method != http.MethodOptions && !slices.Contains(rt.methods, method) {
				rt.methods = append(rt.methods, method)
			}
		}
	}
	rt.methods = append(rt.methods, http.MethodOptions)
	return rt, nil
}

// check returns an error if the row is incomplete, or if its pattern would hide keys.
func (row *route) check() error {
	_, err := key.FromPath(row.pattern)
	switch {
	case row.grant == nil:
		return errors.New("has no grant; if it needs no token, its grant is public")
	case row.limit == nil:
		return errors.New("has no limit; if it needs none, its limit is noLimit")
	case len(row.methods) == 0 || row.label == "" || row.handle == nil:
		return errors.New("needs methods, a label and a handler")
	case row.pattern != keyPattern && row.pattern != waitPattern && row.pattern != "/" && !isReserved(err):
		return errors.New("is not a reserved path; its pattern must begin with /_")
	}
	return nil
}

// withOptions returns the rows. If a pattern has a row for GET but none for OPTIONS, it adds one with the same
// grant and label.
func withOptions(table []route) []route {
	rows := slices.Clone(table)
	for _, row := range rows {
		answersOptions := func(other route) bool {
			return other.pattern == row.pattern && slices.Contains(other.methods, http.MethodOptions)
		}
		if row.pattern != waitPattern && slices.Contains(row.methods, http.MethodGet) && !slices.ContainsFunc(rows, answersOptions) {
			row.methods, row.limit, row.handle = []string{http.MethodOptions}, noLimit, (*exchange).pathOptions
			rows = append(rows, row)
		}
	}
	return rows
}

// ServeHTTP answers a request by its row, or refuses it if it matches none.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.isAllowedPreflight(r) {
		s.answer(w, r, &preflightRow, "", nil)
		return
	}
	path := r.URL.Path
	if path == "*" || path == "" { // both stand for the whole server
		path = "/"
	}
	if path == "/" && opensPage(r) {
		path = pageEntrance
	}
	if handle, params, _ := s.router.paths.Lookup(r.Method, path); handle != nil {
		handle(w, r, params)
		return
	}
	k, err := key.FromPath(r.URL.EscapedPath())
	row := s.router.keys[r.Method]
	if waitOf(r.URL) > 0 {
		row = cmp.Or(s.router.waits[r.Method], row)
	}
	if err != nil || row == nil {
		row = s.router.refusalRow(r, err)
	}
	s.answer(w, r, row, k, nil)
}

// refusalRow returns the row for a request that matches no row of the table. pathErr says why its path is no key, or is
// nil. Only clients with a token learn which routes exist.
func (rt *router) refusalRow(r *http.Request, pathErr error) *route {
	label, err := RouteKey, error(nil)
	switch {
	case isReserved(pathErr):
		label, err = RouteReserved, rt.reservedError(r, pathErr)
	case rt.keys[r.Method] == nil:
		err = notAllowed(r.Method, "a key", rt.keyMethods())
	default:
		err = refuse(errcode.BadKey, "%v; nothing was done", pathErr)
	}
	return &route{grant: anyToken, limit: noLimit, label: label, handle: func(*exchange) error { return err }}
}

func isReserved(err error) bool {
	pathErr, ok := errors.AsType[*key.PathError](err)
	return ok && pathErr.Fault == key.Reserved
}

// reservedError returns the error for a reserved path. A PUT or POST gets 400, whether or not an endpoint has that name.
func (rt *router) reservedError(r *http.Request, cause error) error {
	allow := rt.pathMethods(r.URL.Path)
	switch {
	case r.Method == http.MethodPut || r.Method == http.MethodPost:
		return refuse(errcode.BadKey, "%v; nothing was written", cause)
	case allow != "":
		return notAllowed(r.Method, r.URL.Path, allow)
	case rt.keys[r.Method] != nil:
		return refuse(errcode.NoEndpoint, "there is no endpoint %.64q here; %v", r.URL.Path, cause)
	}
	return notAllowed(r.Method, "reserved names", "GET, HEAD, OPTIONS")
}

func notAllowed(method, target, allow string) error {
	return &refusal{
		code:   errcode.MethodNotAllowed,
		header: map[string]string{"Allow": allow},
		text:   fmt.Sprintf("method %.32s is not allowed for %.64s; use one of %s; nothing was done", method, target, allow),
	}
}

// keyMethods returns the Allow header for keys.
func (rt *router) keyMethods() string {
	return rt.allow(func(method string) bool { return rt.keys[method] != nil })
}

// pathMethods returns the Allow header for a reserved path, or "" if no row matches it.
func (rt *router) pathMethods(path string) string {
	return rt.allow(func(method string) bool {
		handle, _, _ := rt.paths.Lookup(method, path)
		return handle != nil
	})
}

func (rt *router) allow(hasRow func(method string) bool) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(rt.methods), func(method string) bool { return !hasRow(method) }), ", ")
}

package api

import (
	"net/http"
	"strings"
)

// requireUpgrade refuses a request that needs expiry or waiting while some member's release lacks them. The feature is
// named as the client wrote it, such as "?ttl".
func (x *exchange) requireUpgrade(feature string) error {
	if x.server.config.Outdated == nil {
		return nil
	}
	old := x.server.config.Outdated()
	if len(old) == 0 {
		return nil
	}
	return refuse(http.StatusNotImplemented, ReasonBadRequest,
		"%s works only when all nodes support it: upgrade %s; nothing was done", feature, strings.Join(old, ", "))
}

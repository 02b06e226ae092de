package api

import (
	"strings"

	"github.com/estorajed/estorajed/internal/api/errcode"
)

// requireUpgrade refuses a request that needs expiry or waiting while some member's release lacks them. The feature is
// named as the client wrote it, such as "?ttl".
func (x *exchange) requireUpgrade(feature string) error {
	return requireAll(x.server.config.Outdated, feature)
}

// requireAll refuses a request while lacking names any member. lacking may be nil.
func requireAll(lacking func() []string, feature string) error {
	if lacking == nil {
		return nil
	}
	old := lacking()
	if len(old) == 0 {
		return nil
	}
	return refuse(errcode.UpgradeRequired,
		"%s works only when all nodes support it: upgrade %s; nothing was done", feature, strings.Join(old, ", "))
}

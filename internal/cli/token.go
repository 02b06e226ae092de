package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/security"
)

const tokenExample = "token shop -read= -write=orders/"

// token creates a token, adds its hash to the token file, and prints the token.
func token(_ context.Context, in *invocation) error {
	a, file := in.args, in.config.TokenFile
	t := security.Token{Name: in.words[0], Read: a.Own["read"], Write: a.Own["write"], Metrics: a.On("metrics"), Admin: a.On("admin")}
	for _, name := range []string{"read", "write"} {
		for _, prefix := range a.Own[name] {
			if strings.HasPrefix(prefix, "/") {
				return usagef("-%[1]s=%[2]s: keys have no leading slash: write -%[1]s=%[3]s", name, config.Quote(prefix), printable(strings.TrimLeft(prefix, "/")))
			}
		}
	}
	if err := t.Validate(); err != nil {
		return usagef("%w; for example: estorajed %s", err, tokenExample)
	}
	if file == "" {
		return usagef("'estorajed token' needs the path of the nodes' token file: give -token-file FILE")
	}
	secret, err := security.AddToken(file, t)
	if err != nil {
		return usageError{err}
	}
	fmt.Fprintln(in.stdout, secret)
	fmt.Fprintf(in.stderr, "This is the only time that the token is shown. To revoke it, remove the entry %s from %s.\n", t.Name, printable(file))
	return nil
}

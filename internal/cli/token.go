package cli

import (
	"context"
	"fmt"

	"github.com/estorajed/estorajed/internal/security"
)

const tokenExample = "token shop -read= -write=orders/"

// token creates a token, adds its hash to the token file, and prints the token.
func token(_ context.Context, in *invocation) error {
	a, file := in.args, in.config.TokenFile
	t := security.Token{Name: in.words[0], Read: a.Own["read"], Write: a.Own["write"], Metrics: a.On("metrics"), Admin: a.On("admin")}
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
	if advice := t.Advice(); advice != nil {
		in.note(advice.Error())
	}
	fmt.Fprintln(in.stdout, secret)
	fmt.Fprintf(in.stderr, "This is the only time that the token is shown. To revoke it, remove the entry %s from %s.\n", t.Name, printable(file))
	return nil
}

package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/security"
)

// authorize adds the token from tokenVariable to a request, if that variable is set.
func authorize(r *http.Request) {
	// A token that was copied from a terminal may have line breaks in it.
	if token := strings.Join(strings.Fields(os.Getenv(config.TokenVariable)), ""); token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
}

// openTokens opens the token file. It returns nil if -token-file is not set.
func openTokens(c config.Config) (*security.Tokens, error) {
	if c.TokenFile == "" {
		return nil, nil
	}
	return security.OpenTokens(c.TokenFile)
}

// A tokenCommand is the command 'estorajed token', which creates a token.
type tokenCommand struct{ token security.Token }

// parseToken parses the arguments of 'estorajed token', and returns the remaining ones for Parse. It replaces "token"
// with "health", so that Parse finds the node's configuration as it does for 'estorajed health'. For example,
// 'token shop -read= -token-file=FILE' becomes 'health -token-file=FILE'.
// For any other command, parseToken returns args unchanged and a nil command.
func parseToken(args []string) ([]string, *tokenCommand, error) {
	if len(args) == 0 || args[0] != "token" {
		return args, nil, nil
	}
	rest := slices.Clone(args[1:])
	if slices.ContainsFunc(rest, isHelp) {
		return []string{"-help"}, nil, nil
	}
	cmd := &tokenCommand{security.Token{Metrics: takeSwitch(&rest, "metrics"), Admin: takeSwitch(&rest, "admin")}}
	var err error
	if cmd.token.Read, err = takePrefixes(&rest, "read"); err != nil {
		return nil, nil, err
	}
	if cmd.token.Write, err = takePrefixes(&rest, "write"); err != nil {
		return nil, nil, err
	}
	i := positionalIndex(rest)
	if i < 0 {
		return nil, nil, errors.New("token needs a name for the client: estorajed token shop -read= -write=orders/")
	}
	cmd.token.Name = rest[i]
	if err := cmd.token.Validate(); err != nil {
		return nil, nil, fmt.Errorf("%w; for example: estorajed token shop -read= -write=orders/", err)
	}
	return append([]string{"health"}, slices.Delete(rest, i, i+1)...), cmd, nil
}

// takePrefixes removes every occurrence of a flag from args, and returns the flag's values. Each value is a key prefix.
func takePrefixes(args *[]string, name string) (prefixes []string, err error) {
	var others []string
	for rest := *args; len(rest) > 0; {
		arg := rest[0]
		rest = rest[1:]
		flagName, prefix, hasValue := config.CutFlag(strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-"))
		if flagName != name || !strings.HasPrefix(arg, "-") {
			others = append(others, arg)
			continue
		}
		if !hasValue {
			if len(rest) == 0 || strings.HasPrefix(rest[0], "-") {
				return nil, fmt.Errorf("-%[1]s needs a key prefix: -%[1]s=orders/; for all keys write -%[1]s=", name)
			}
			prefix, rest = rest[0], rest[1:]
		}
		if strings.HasPrefix(prefix, "/") {
			return nil, fmt.Errorf("-%[1]s=%[2]s: keys have no leading slash: write -%[1]s=%[3]s", name, config.Quote(prefix), strings.TrimLeft(prefix, "/"))
		}
		prefixes = append(prefixes, prefix)
	}
	*args = others
	return prefixes, nil
}

// run creates the token, adds its hash to the token file, prints the token, and returns the exit code.
func (cmd *tokenCommand) run(c config.Config, stdout, stderr io.Writer) int {
	if c.TokenFile == "" {
		return failUsage(stderr, errors.New("'estorajed token' needs the path of the nodes' token file: give -token-file FILE"))
	}
	token, err := security.AddToken(c.TokenFile, cmd.token)
	if err != nil {
		return failUsage(stderr, err)
	}
	fmt.Fprintln(stdout, token)
	fmt.Fprintf(stderr, "This is the only time that the token is shown. To revoke it, remove the entry %s from %s.\n", cmd.token.Name, printable(c.TokenFile))
	return exitSuccess
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strconv"

	"github.com/estorajed/estorajed/internal/model/apitypes"

	"github.com/estorajed/estorajed/internal/access/secret"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/node/daemon"
)

// writeSecret writes the file of -secret, unless it exists, and prints its line with export.
func writeSecret(_ context.Context, in *invocation) error {
	c := in.config
	c.Secret = in.words[0]
	text, err := in.readFile(c.Secret)
	var file secret.File
	switch {
	case errors.Is(err, fs.ErrNotExist):
		file, err = newSecret(in, c.Secret)
	case err == nil:
		if file, err = secret.Parse(text); err == nil {
			err = checkSecretIsCurrent(in, file)
		}
	}
	if err != nil {
		return usagef("%s: %w", config.Quote(c.Secret), err)
	}
	line := "export "
	if len(c.InitialCluster) > 0 {
		var r roster
		for _, m := range c.InitialCluster {
			r.nodes = append(r.nodes, apitypes.Node{Scheme: "https", Address: net.JoinHostPort(m.Host, strconv.Itoa(c.Port))})
		}
		line += config.URLVariable + "=" + rules.Quote(r.urls()) + " "
	} else {
		in.note("commands also need " + config.URLVariable + ", such as https://h1:8000; with -initialCluster, the line has it")
	}
	_, err = fmt.Fprintf(in.stdout, "%s%s=%s %s=%s\n", line, config.CACertVariable, file.Pin, config.TokenVariable, file.Token)
	return err
}

// ownCA returns the CA of this machine's node, or nil if there is no node, or a new CA is wanted. Who runs the command on
// a node means to save that node's CA, so anything that prevents this is an error.
func ownCA(in *invocation) (ca, key []byte, err error) {
	c := in.config
	if _, err := os.Stat(c.Certificates); in.args.On("new") || c.Certificates == "" || errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if !daemon.Inspect(c).SignsItself {
		return nil, nil, errors.New("this machine has a node, but its CA's key cannot be read: run this with sudo on a node from init or -secret, or add -new for another cluster")
	}
	return security.ReadCA(c.Certificates)
}

func newSecret(in *invocation, path string) (secret.File, error) {
	ca, key, err := ownCA(in)
	told := "Wrote %s with the CA of this machine's cluster. Its token works only in a cluster that forms anew from this file.\n"
	if err == nil && ca == nil {
		ca, key, err = security.NewClusterCA()
		told = "Wrote %s with a new CA and a first admin token. Start each node with -secret and this file.\n"
	}
	if err != nil {
		return secret.File{}, err
	}
	file, err := secret.New(ca, key)
	if err == nil {
		err = writeNewFile(path, file.Text(), 0o600)
	}
	if err == nil {
		fmt.Fprintf(in.stderr, told+"Whoever has it has full access. Keep a copy away from the nodes.\n", printable(path))
	}
	return file, err
}

func checkSecretIsCurrent(in *invocation, file secret.File) error {
	ca, key, err := ownCA(in)
	if pin, _ := security.CheckCA(ca, key); err == nil && ca != nil && pin != file.Pin {
		return errors.New("it has another CA than this machine's node, and is never overwritten: name a new file")
	}
	fmt.Fprintln(in.stderr, "The file exists, and stays as it is.")
	return nil
}

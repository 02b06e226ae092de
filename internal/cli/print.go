package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"io"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/config"
)

// printedCAFile is where printed settings expect the cluster's CA, unless -cacert names a file.
const printedCAFile = "/etc/estorajed/ca.crt"

// plainPath matches the paths that need no quotes in any program's settings.
var plainPath = regexp.MustCompile(`^[\pL\pN_./@+-]+$`)

// printSettings prints the cluster's CA, or another program's settings for this cluster.
func printSettings(ctx context.Context, in *invocation) (err error) {
	what, p := in.words[0], printing{caFile: printedCAFile}
	if file := in.args.Last("cacert"); what != "ca" && file != "" && !security.IsPin(config.TrimValue(file)) {
		if p.caFile, err = filepath.Abs(file); err != nil || !plainPath.MatchString(p.caFile) {
			return usagef("-cacert %s: the settings would name this file, so its whole path may have only letters, digits and _ . / @ + -", config.Quote(cmp.Or(p.caFile, file)))
		}
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	if in.args.Own["update"] != nil {
		return updateSettings(ctx, in, t)
	}
	status, err := t.status(ctx)
	if err != nil {
		return err
	}
	if what == "ca" {
		return printCA(ctx, in.stdout, t.node, status.CA)
	}
	if err := p.learn(status); err != nil {
		return err
	}
	fill := map[string]func() string{"caddy": p.caddy, "nginx": p.nginx, "haproxy": p.haproxy, "prometheus": p.prometheus}[what]
	_, err = io.WriteString(in.stdout, fill())
	return err
}

func (p *printing) learn(s apitypes.Status) error {
	if len(s.Members) == 0 || s.Partitions == 0 && s.Waiting != "" {
		return errors.New("the node does not know its cluster yet: repeat this when 'estorajed health' succeeds")
	}
	p.roster = rosterOf(s)
	p.tls, p.tokens = p.nodes[0].Scheme == "https", s.Tokens != "" || s.Policy != 0
	if slices.ContainsFunc(p.nodes, func(n apitypes.Node) bool { return n.Scheme != p.nodes[0].Scheme }) {
		return errors.New("only some nodes speak TLS: repeat this when all have changed")
	}
	return nil
}

// printCA prints the CA with that pin. The node sends it along with its certificate, over a verified connection.
func printCA(ctx context.Context, w io.Writer, node client.Client, pin string) error {
	if pin == "" {
		return errors.New("this cluster was not made by 'estorajed init': if it has TLS, take the ca.crt of your own CA")
	}
	resp, err := node.Call(ctx, client.Request{Path: "/_health"})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.TLS != nil {
		for _, c := range resp.TLS.PeerCertificates {
			if security.Pin(sha256.Sum256(c.Raw)).String() == pin {
				return pem.Encode(w, &pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
			}
		}
	}
	return errors.New("the connection did not show the cluster's CA: ask a node itself, with https")
}

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/estorajed/estorajed/internal/node/daemon"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/node/config"
)

// defaultCertsFolder is the default output folder of 'estorajed certs'. The -certs flag overrides it.
const defaultCertsFolder = "certs"

// certs issues a certificate for each node or client named in its arguments. Without arguments, it issues one for each
// node of -initialCluster.
func certs(_ context.Context, in *invocation) error {
	c, stdout, forClients := in.config, in.stdout, in.args.On("client")
	if forClients && len(in.words) == 0 {
		return usagef("-client needs the names of the clients: estorajed certs -client NAME")
	}
	folder := defaultCertsFolder
	// Only -certs on the command line changes the output folder. The same setting in the environment or the
	// configuration file is ignored here, because it names the folder from which a node loads its own certificates.
	if s := c.Setting("certs"); s.OnCommandLine() && c.Certificates != "" {
		folder = c.Certificates
	}
	if in.args.On("ca") {
		return newClusterCA(in, folder)
	}
	holders, err := certificateHolders(c, in.words, forClients)
	if err != nil {
		return usageError{err}
	}
	newCA, err := security.Issue(folder, holders)
	if err != nil {
		return usageError{err}
	}
	if newCA {
		fmt.Fprintf(stdout, "%s: a new CA. Anyone with ca.key can issue certificates. Store it safely, away from the nodes: you need it to renew or add certificates.\n", folder)
	}
	for _, h := range holders {
		description := "client " + h.Name
		if len(h.Hosts) > 0 {
			description = "node " + h.Name + ", for " + strings.Join(h.Hosts, ", ")
		}
		fmt.Fprintf(stdout, "%s: %s\n", filepath.Join(folder, h.Name), description)
	}
	if forClients {
		fmt.Fprintf(stdout, "\nGive each client its folder: curl --cacert ca.crt --cert tls.crt --key tls.key https://...\n")
		return nil
	}
	fmt.Fprintf(stdout, "\nCopy each node's folder to its machine, and start the node with -certs set to that folder.\nClients need ca.crt: curl --cacert %s https://...\n", filepath.Join(folder, "ca.crt"))
	return nil
}

// newClusterCA makes a CA to replace that of nodes which sign their own certificates.
func newClusterCA(in *invocation, folder string) error {
	if len(in.words) > 0 {
		return usagef("-ca makes only a CA, so leave out the names")
	}
	certificate, key, err := security.NewClusterCA()
	if err != nil {
		return err
	}
	if err := security.InstallCA(folder, certificate, key); err != nil {
		return usageError{err}
	}
	pin, err := security.PinOf(certificate)
	fmt.Fprintf(in.stdout, "%s: a new CA, valid for 30 years. Once the nodes use it, commands need:\n  export %s=%s\n", folder, config.CACertVariable, pin)
	return err
}

// certificateHolders lists the nodes or clients that get a certificate. args are NAME=HOST,HOST... for nodes, and NAME
// for clients.
func certificateHolders(c config.Config, args []string, forClients bool) (list []security.Holder, err error) {
	add := func(name string, hosts ...string) error {
		if _, err := config.ParseNodeName(name); err != nil || strings.Trim(name, ".") == "" {
			return fmt.Errorf("%s: %w", config.Quote(name), cmp.Or(err, errors.New("not a name")))
		}
		for _, h := range hosts {
			if _, err := config.ParseReachableHost(h); err != nil {
				return fmt.Errorf("%s: %s: %w", name, config.Quote(h), err)
			}
		}
		list = append(list, security.Holder{Name: name, Hosts: hosts})
		return nil
	}
	for _, arg := range args {
		name, hosts, found := strings.Cut(arg, "=")
		switch {
		case forClients && found:
			err = fmt.Errorf("%s: a client has no host: write its name alone", config.Quote(arg))
		case forClients:
			err = add(name)
		case !found || hosts == "":
			err = fmt.Errorf("%s: write NAME=HOST, with the node's name and its reachable address or host name; for a client, write -client NAME", config.Quote(arg))
		default:
			err = add(name, daemon.NodeHosts(name, strings.Split(hosts, ",")...)...)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(list) > 0 {
		return list, nil
	}
	for _, member := range c.InitialCluster {
		hosts := []string{member.Host}
		if member.Name == c.Name && c.Host != member.Host {
			hosts = append(hosts, c.Host)
		}
		if err := add(member.Name, daemon.NodeHosts(member.Name, hosts...)...); err != nil {
			return nil, err
		}
	}
	if len(list) == 0 {
		hostname, _ := os.Hostname()
		if c, err = c.WithName("", hostname); err == nil {
			err = add(c.Name, daemon.NodeHosts(c.Name, c.Host)...)
		}
	}
	return list, err
}

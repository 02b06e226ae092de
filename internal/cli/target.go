package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/node/daemon"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// addressSettings are the settings that say where a node listens.
var addressSettings = []string{"host", "port", "bind", "initialCluster"}

// selectingSettings are the settings that tell one node from another.
var selectingSettings = append([]string{config.FileFlag, "name", "dataPath"}, addressSettings...)

const (
	requestTimeout = 5 * time.Second

	targetHelp = "If the node needs a token, put one into " + config.TokenVariable + ". " +
		"On a node's own machine, the flags that the node was started with find it, too."
)

// nodeFlags returns the flags that say which node a command asks.
func nodeFlags() []config.Flag {
	return targetFlags("the node to ask, such as https://h1:8000; or several, with commas between them", "the machine to ask")
}

// adminFlags returns the flags that say which node receives a change.
func adminFlags() []config.Flag {
	return append(targetFlags("the node to ask, on any machine; this takes a token made with -admin", "the address of a node on this machine"),
		config.Flag{Name: "admin-port", Placeholder: "PORT", Default: "8999", Description: "instead of -url: the admin port of a node on this machine"})
}

// targetFlags returns the flags that both have. Most are settings, described for this purpose.
func targetFlags(urlHelp, hostHelp string) []config.Flag {
	return []config.Flag{
		{Name: "url", Placeholder: "URL", DefaultHelp: "$" + config.URLVariable, Description: urlHelp},
		{Name: "cacert", Placeholder: "FILE", DefaultHelp: "$" + config.CACertVariable + ", else the system's CAs", Description: "the CA that signed the node's certificate: a file, or its hash as sha256:HEX"},
		{Name: "token-from", Placeholder: "FILE", DefaultHelp: "$" + config.TokenFromVariable, Description: "a file that holds the token, instead of $" + config.TokenVariable},
		{Name: "certs", Placeholder: "FOLDER", Description: "a node's or a client's folder from 'estorajed certs', if the node asks for a certificate"},
		{Name: "host", Placeholder: "HOST", DefaultHelp: "this machine", Description: "instead of -url: " + hostHelp},
		{Name: "port", Placeholder: "PORT", Default: "8000", Description: "instead of -url: the node's API port"},
		{Name: config.FileFlag, Placeholder: "FILE", Description: "instead of -url: the configuration of a node on this machine"},
	}
}

func (c command) asksNode() bool {
	return slices.ContainsFunc(c.target, func(f config.Flag) bool { return f.Name == "url" })
}

// A target is the node that a command asks, with what it takes to ask the other members, too.
type target struct {
	node   client.Client
	url    url.URL
	named  []url.URL // all nodes of -url; see choose
	config config.Config
	byURL  bool // the user gave a URL, so the node may be on another machine

	token        string
	isNodeToken  bool                   // the token is that of this machine's node, and must go nowhere else
	certificates *security.Certificates // nil without -certs
	cas          *x509.CertPool         // nil unless -cacert is a file
	pin          *security.Pin          // nil unless -cacert is a hash
	members      map[apitypes.Node]client.Client
	header       http.Header // for each request

	cache string // see invocation.rosterCache
	known roster // what that file has
}

// findTarget returns the node that the command is to ask.
//
// -host does not say whether that machine speaks TLS, so a request without the token finds out first. If it does, the
// certificates of this machine's service are used.
func findTarget(in *invocation) (*target, error) {
	t, err := selectTarget(in)
	if err == nil {
		t.choose(context.Background())
		t.recall(context.Background(), in)
	}
	if err != nil || t.url.Scheme != "http" || !t.config.Setting("host").OnCommandLine() {
		return t, err
	}
	probe := t.connect(t.url, "")
	defer probe.CloseIdleConnections()
	probe.Timeout = healthTimeout / 2
	if _, err = probe.Ready(context.Background()); client.CodeOf(err) != errcode.TLSRequired {
		return t, nil
	}
	installed, _ := config.Parse(config.Sources{ReadFile: in.readFile, Installed: addressSettings})
	if installed.Certificates == "" {
		return nil, err
	}
	if t.certificates, err = daemon.OpenCertificates(installed); err != nil {
		return nil, err
	}
	t.url.Scheme = "https"
	t.node = t.connect(t.url, t.token)
	return t, nil
}

// selectTarget returns the node that the flags, the environment or the configuration file select.
func selectTarget(in *invocation) (t *target, err error) {
	if urls := in.args.Own["url"]; slices.Contains(urls, "") {
		return nil, usagef("-url is empty: write it like http://h1:8000") // an unset variable must not select the local node
	}
	t = &target{config: in.config, byURL: in.givenURL() != "", members: map[apitypes.Node]client.Client{}}
	if in.command.name == "recover" {
		t.header = http.Header{apitypes.RecoverHeader: {"1"}}
	}
	if t.token, err = in.clientToken(); err != nil {
		return nil, err
	}
	if t.certificates, err = daemon.OpenCertificates(in.config); err != nil {
		return nil, err
	}
	if ca := cmp.Or(in.args.Last("cacert"), in.getenv(config.CACertVariable)); security.IsPin(config.TrimValue(ca)) {
		t.pin = new(security.Pin)
		if *t.pin, err = security.ParsePin(config.TrimValue(ca)); err != nil {
			return nil, usagef("-cacert %s: %w", config.Quote(ca), err)
		}
	} else if t.cas, err = readCAs(ca); err != nil {
		return nil, err
	}
	u := url.URL{Scheme: "http"}
	if t.certificates != nil || t.cas != nil || t.pin != nil {
		u.Scheme = "https"
	}
	switch c := in.config; {
	case t.byURL && in.args.Sets("host", "port", "admin-port"):
		return nil, usagef("-url names the node, so leave out -host, -port and -admin-port")
	case t.byURL:
		if t.named, err = parseURLs(in.givenURL()); err == nil {
			u = t.named[0]
		}
	case in.command.name == "load": // it is meant for a balancer, too, so -host counts wherever it was set
		u.Host = net.JoinHostPort(c.Host, strconv.Itoa(c.Port))
	default:
		if c.Name == "" && len(c.InitialCluster) > 0 { // the node's address may come from its entry in -initialCluster
			hostname, _ := os.Hostname()
			t.config, err = c.WithName("", hostname)
		}
		if err == nil {
			u.Host = daemon.APIAddress(t.config)
		}
	}
	if err != nil {
		return nil, err
	}
	if t.token == "" && len(t.named) < 2 {
		t.token = datadir.ReadToken(t.config.DataPath, u.Host)
		t.isNodeToken = t.token != ""
	}
	t.url = u
	t.node = t.connect(u, t.token)
	return t, nil
}

// clientToken returns the token from the file that the user has named, or else from the environment.
func (in *invocation) clientToken() (string, error) {
	text, path := in.getenv(config.TokenVariable), in.args.Last("token-from")
	if path == "" && text == "" {
		path = in.getenv(config.TokenFromVariable)
	}
	if path != "" {
		file, err := in.readFile(path)
		if err != nil {
			return "", usagef("the token's file %s: %w", config.Quote(path), err)
		}
		text = textfile.Decode(file)
	}
	secret := strings.Join(strings.Fields(text), "") // a copy from a terminal may have line breaks
	secret = token.Clean(strings.TrimPrefix(token.Clean(secret), "Bearer"))
	if path != "" && (!token.IsWellFormed(secret) || strings.Contains(secret, ":")) {
		return "", usagef("the token's file %s must hold one token as 'estorajed token' prints it, and nothing else", config.Quote(path))
	}
	return secret, nil
}

// givenURL returns the URL that the user gave, or "". Flags that select a node override the environment's URL.
func (in *invocation) givenURL() string {
	if !in.command.asksNode() {
		return ""
	}
	if u := in.args.Last("url"); u != "" || in.args.Sets(selectingSettings...) || in.args.Sets("admin-port") {
		return u
	}
	return in.getenv(config.URLVariable)
}

// parseURL parses one URL of -url. Its errors do not repeat a URL that may hold a password.
func parseURL(text string) (url.URL, error) {
	u, err := url.Parse(config.TrimValue(text))
	switch {
	case strings.Contains(text, "@"):
		return url.URL{}, usagef("the URL must not have a user or password: put the token into %s", config.TokenVariable)
	case err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsAny(text, "?#"):
		return url.URL{}, usagef("%s is not the URL of a node: write it like http://h1:8000 or https://h1:8000", config.Quote(text))
	}
	return *u, nil
}

// readCAs reads the file of -cacert. It returns nil if path is empty.
func readCAs(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	text, err := config.ReadFile(path)
	if err != nil {
		return nil, usagef("-cacert %s: %w", config.Quote(path), err)
	}
	list, err := security.ParseCertificates(text)
	if err != nil {
		return nil, usagef("-cacert %s: it %w; give the cluster's ca.crt", config.Quote(path), err)
	}
	cas := x509.NewCertPool()
	for _, ca := range list {
		cas.AddCert(ca)
	}
	return cas, nil
}

// member returns the client for another member of the cluster.
func (t *target) member(n apitypes.Node) client.Client {
	c, known := t.members[n]
	if !known {
		u, token := url.URL{Scheme: cmp.Or(n.Scheme, "http"), Host: n.Address}, t.token
		if t.isNodeToken {
			token = ""
		}
		if t.byURL && u.Scheme == "http" && strings.HasPrefix(t.node.URL(), "https:") {
			token = "" // the user chose TLS, so the token must not travel in plain text
		}
		c = t.connect(u, token)
		t.members[n] = c
	}
	return c
}

func (t *target) connect(u url.URL, token string) client.Client {
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: t.cas}
	if t.pin != nil {
		tlsConfig = t.pin.ClientConfig(u.Hostname())
	}
	switch {
	case t.certificates != nil && (t.cas != nil || t.pin != nil):
		tlsConfig.Certificates = t.certificates.ClientConfig("").Certificates
	case t.certificates != nil && !t.byURL && u == t.url: // it may be this machine's own node
		tlsConfig = t.certificates.CommandConfig(u.Hostname())
	case t.certificates != nil:
		tlsConfig = t.certificates.ClientConfig(u.Hostname())
	}
	settings := client.Config{URL: u, TLS: tlsConfig, Token: token, Header: t.header, Conns: archive.Requests}
	if t.isNodeToken && token != "" {
		settings.Renew = func() string { return cmp.Or(datadir.ReadToken(t.config.DataPath, u.Host), token) }
	}
	c := client.New(settings)
	c.Timeout = requestTimeout
	return c
}

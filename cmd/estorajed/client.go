package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/estorajed/estorajed/internal/api"
)

const answerMax = 16 << 20 // bytes of one answer of a node

// A client sends the requests of subcommands to nodes.
type client struct{ tls *tls.Config } // nil: plain text

// client returns a client for the API of the node with this configuration.
func (c Config) client() (client, error) {
	certificates, err := c.certificates()
	if err != nil || certificates == nil {
		return client{}, err
	}
	return client{certificates.Client(certificates.Name())}, nil // the certificate need not name the local address
}

// to returns a client for the API of another node.
func (c client) to(n api.Node) client {
	if n.Scheme != "https" || c.tls == nil {
		return client{}
	}
	other := c.tls.Clone()
	other.ServerName = ""
	return client{other}
}

func (c client) scheme() string {
	if c.tls == nil {
		return "http://"
	}
	return "https://"
}

// ask sends a request without a body to a node. The parameter within is the timeout. Its errors are one line for the
// user.
func (c client) ask(ctx context.Context, method, address, path string, within time.Duration) (status int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, c.scheme()+address+path, http.NoBody)
	if err != nil {
		return 0, nil, err
	}
	// The transport uses no proxy: containers often have one configured, for outside addresses.
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: c.tls}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	authorize(request)
	response, err := client.Do(request)
	if errors.Is(err, context.DeadlineExceeded) {
		return 0, nil, fmt.Errorf("no answer from %s within %v", address, within)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("no node answers on %s: %w", address, errors.Unwrap(err))
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, answerMax))
	if err != nil {
		return 0, nil, fmt.Errorf("the answer of %s broke off: %w", address, err)
	}
	return response.StatusCode, body, nil
}

// get decodes a node's JSON answer.
func (c client) get(ctx context.Context, address, path string, into any) error {
	status, body, err := c.ask(ctx, http.MethodGet, address, path, viewTimeout)
	if err != nil {
		return err
	}
	if status != 200 {
		return refusalIn(address, status, body)
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("what answers on %s is not estorajed: %w", address, err)
	}
	return nil
}

// refusalIn returns the error in a node's answer. If the token was refused, the error names tokenVariable.
func refusalIn(address string, status int, body []byte) error {
	if bytes.Contains(body, []byte("this port speaks TLS")) {
		return fmt.Errorf("%s speaks TLS: give this command the node's -certs, or its -config", address)
	}
	if status == http.StatusUnauthorized {
		return fmt.Errorf("%s requires a valid token: put one into %s; 'estorajed token' makes one", address, tokenVariable)
	}
	var refusal struct{ Error string }
	if json.Unmarshal(body, &refusal) != nil || refusal.Error == "" {
		refusal.Error = fmt.Sprintf("%s answers %d %s", address, status, http.StatusText(status))
	}
	if status == http.StatusForbidden {
		refusal.Error += "; put another token into " + tokenVariable
	}
	return errors.New(refusal.Error)
}

// askedAddress is where the node with this configuration listens.
func (c Config) askedAddress() (string, error) {
	c, err := c.asked()
	return c.localAddress(), err
}

// asked returns the configuration of the node that a command asks. It fills in the node's name if that is needed.
func (c Config) asked() (Config, error) {
	if c.Name == "" && len(c.InitialCluster) > 0 { // the node's entry in that list may set its host
		host, _ := os.Hostname()
		return c.Named("", host)
	}
	return c, nil
}

// localAddress is where a process on the same machine reaches the API of this node.
func (c Config) localAddress() string {
	host := cmp.Or(c.Bind, "127.0.0.1")
	if a, err := netip.ParseAddr(host); err == nil && a.IsUnspecified() {
		host = "127.0.0.1"
		if a.Is6() {
			host = "::1"
		}
	}
	return net.JoinHostPort(host, strconv.Itoa(c.Port))
}

// printable keeps text on one line and removes characters that could control a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}

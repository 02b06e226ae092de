package cli

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/config"
)

const maxResponseSize = 16 << 20 // maximum size of a node's response, in bytes

// A client sends the requests of subcommands to nodes.
type client struct{ tls *tls.Config } // tls is nil for plain HTTP

// newClient returns an API client for the node with configuration c.
func newClient(c config.Config) (client, error) {
	certificates, err := openCertificates(c)
	if err != nil || certificates == nil {
		return client{}, err
	}
	// Subcommands dial a local address, which the node's certificate might not list. Use one of the certificate's own
	// host names as the expected server name instead.
	return client{certificates.ClientConfig(certificates.Name())}, nil
}

// forNode returns a client for the API of another node. With TLS, the node's certificate must list the dialed host.
func (c client) forNode(n apitypes.Node) client {
	if n.Scheme != "https" || c.tls == nil {
		return client{}
	}
	clone := c.tls.Clone()
	clone.ServerName = ""
	return client{clone}
}

func (c client) scheme() string {
	if c.tls == nil {
		return "http://"
	}
	return "https://"
}

// request sends a bodyless request to a node and returns the response. Errors are one-line messages for the user.
func (c client) request(ctx context.Context, method, address, path string, timeout time.Duration) (status int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.scheme()+address+path, http.NoBody)
	if err != nil {
		return 0, nil, err
	}
	// The transport ignores proxy settings. Containers often have a proxy that is meant only for external addresses.
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: c.tls}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	authorize(req)
	resp, err := client.Do(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return 0, nil, fmt.Errorf("no answer from %s within %v", address, timeout)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("no node answers on %s: %w", address, errors.Unwrap(err))
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseSize))
	if err != nil {
		return 0, nil, fmt.Errorf("the response from %s was cut short: %w", address, err)
	}
	return resp.StatusCode, body, nil
}

// get requests path from a node and decodes the JSON response.
func (c client) get(ctx context.Context, address, path string, out any) error {
	status, body, err := c.request(ctx, http.MethodGet, address, path, viewTimeout)
	if err != nil {
		return err
	}
	if status != 200 {
		return responseError(address, status, body)
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("the server on %s is not estorajed: %w", address, err)
	}
	return nil
}

// responseError converts a node's error response to an error. If the node rejected the token, the error tells the user
// which environment variable to set.
func responseError(address string, status int, body []byte) error {
	if bytes.Contains(body, []byte("this port speaks TLS")) {
		return fmt.Errorf("%s speaks TLS: run this command with the node's -certs or -config flag", address)
	}
	if status == http.StatusUnauthorized {
		return fmt.Errorf("%s requires a valid token: set %s; 'estorajed token' creates tokens", address, config.TokenVariable)
	}
	var resp struct{ Error string }
	if json.Unmarshal(body, &resp) != nil || resp.Error == "" {
		resp.Error = fmt.Sprintf("%s answers %d %s", address, status, http.StatusText(status))
	}
	if status == http.StatusForbidden {
		resp.Error += "; put another token into " + config.TokenVariable
	}
	return errors.New(resp.Error)
}

// targetAddress returns the API address of the node that a subcommand contacts.
func targetAddress(c config.Config) (string, error) {
	c, err := targetConfig(c)
	return c.LocalAddress(), err
}

// targetConfig returns the configuration of the node that a subcommand contacts. If -initialCluster is set but -name is
// not, the node's name defaults to this machine's host name.
func targetConfig(c config.Config) (config.Config, error) {
	if c.Name == "" && len(c.InitialCluster) > 0 { // the node's address may come from its entry in -initialCluster
		host, _ := os.Hostname()
		return c.WithName("", host)
	}
	return c, nil
}

// printable replaces non-printable characters with spaces, so that text stays on one line and cannot control a
// terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}

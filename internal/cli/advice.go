package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/node/config"
)

// withAdvice says which flag or variable would get a refused request through.
func withAdvice(err error) error {
	refusal, _ := errors.AsType[*client.StatusError](err)
	_, unknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case unknownCA:
		return fmt.Errorf("%w; give the cluster's ca.crt with -cacert", err)
	case strings.Contains(err.Error(), "tls: certificate required"):
		return fmt.Errorf("%w; give a client's certificate with -certs", err)
	case refusal == nil:
	case refusal.Code == errcode.TLSRequired:
		return fmt.Errorf("%s speaks TLS: run this command with the node's -certs or -config flag, or with -cacert and an https URL", refusal.Address)
	case refusal.Status == http.StatusUnauthorized:
		return fmt.Errorf("%s requires a valid token: set %s or -token-from; 'estorajed token' creates tokens; on a node's machine, sudo needs none", refusal.Address, config.TokenVariable)
	case refusal.Code == errcode.TokenDenied:
		return fmt.Errorf("%w; put another token into %s, or into the file of -token-from", err, config.TokenVariable)
	}
	return err
}

// isUntrusted reports whether the server's certificate was refused. Another attempt cannot help then.
func isUntrusted(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}

// adviseOnURL says how to ask another node, if the environment names only one, and that is gone.
func (in *invocation) adviseOnURL(err error) error {
	lost, isLost := err.(*client.ConnectionError)
	if given := in.givenURL(); isLost && lost.NotSent() && !isUntrusted(err) && given != "" && in.args.Own["url"] == nil && !strings.Contains(given, ",") {
		return fmt.Errorf("%w; %s may also name other nodes, with commas between them", err, config.URLVariable)
	}
	return err
}

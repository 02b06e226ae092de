package daemon

import (
	"fmt"
	"io"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/node/config"
)

// logNotes logs how some of the settings were understood, and where the user may have meant otherwise.
func logNotes(c config.Config, logger hclog.Logger, getenv func(string) string, concerns func(name string) bool) {
	for _, note := range c.Meanings() {
		if concerns(note.Setting[1:]) {
			logger.Info("a setting was read", "setting", note.Setting, "as", note.Why)
		}
	}
	for _, note := range c.Notes(getenv) {
		if concerns(note.Setting[1:]) {
			logger.Warn("a setting may not do what you intended", "setting", note.Setting, "why", note.Why)
		}
	}
}

// logWarnings logs a warning for each setting that may not do what the user intended.
func logWarnings(c config.Config, certificates *security.Certificates, logger hclog.Logger, getenv func(string) string) {
	logNotes(c, logger, getenv, func(string) bool { return true })
	if certificates != nil && !c.UsesPeerTLS() {
		if err := certificates.VerifyHostname(c.Host); err != nil {
			logger.Warn("the certificate is not valid for -host, so other machines may refuse this node", "host", c.Host, "error", err)
		}
	}
	if c.Bind == "" && c.Setting("bind").IsDefault() {
		logger.Warn("listening on all interfaces, as -host is not an IP address; give the address to listen on with -bind", "host", c.Host)
	}
	if bindsLoopback(c) {
		return
	}
	apiAccess := "anyone who can reach the API may read, write and delete all keys; set -token-file to restrict access"
	peerAccess := "anyone who can reach the peer and etcd ports may change everything: keep these ports on a private network, or see 'estorajed certs'"
	if Inspect(c).NeedsToken {
		apiAccess = "clients need a token"
	} else if c.Certificates != "" && c.TLS == config.TLSMutual {
		apiAccess = "clients need a certificate"
	}
	if c.UsesPeerTLS() && c.TLS != config.TLSOptional {
		peerAccess = "connections to the peer and etcd ports need a certificate"
	}
	logger.Warn("other machines may reach this node", "api", apiAccess, "between_nodes", peerAccess)
}

// printGreeting prints the node's address and a few curl commands to try.
func printGreeting(stdout io.Writer, address string, c config.Config, certificates *security.Certificates) {
	curl, url := "curl", "http://"+address
	if certificates != nil {
		url = "https://" + address
		if certificates.HasCA() {
			curl += " --cacert " + filepath.Join(c.Certificates, "ca.crt")
		}
		if c.TLS == config.TLSMutual {
			curl += " --cert " + filepath.Join(c.Certificates, "tls.crt") + " --key " + filepath.Join(c.Certificates, "tls.key")
		}
	}
	if Inspect(c).NeedsToken {
		curl += ` -H "Authorization: Bearer $ESTORAJED_TOKEN"`
	}
	fmt.Fprintf(stdout, `estorajed serves on %[1]s. Try:

  %[2]s -X POST -d 'hello' %[3]s/greeting
  %[2]s %[3]s/greeting
  %[2]s -X DELETE %[3]s/greeting

See the cluster and its keys in a browser: %[3]s/_ui/

`, address, curl, url)
}

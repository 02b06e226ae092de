package security

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A credentials value holds a certificate and its private key, along with the trusted CAs.
type credentials struct {
	files   [3][]byte
	cert    tls.Certificate // its Leaf field is always set
	cas     *x509.CertPool  // never nil, because a nil pool would let every public CA vouch for a node
	caPEM   []byte          // the same CAs in plain PEM; nil without ca.crt
	expires time.Time       // when the certificate or one of its issuers expires
}

// readFolder reads ca.crt, tls.crt and tls.key. A public CA gives no ca.crt, so that file may be missing.
func readFolder(folder string) (files [3][]byte, err error) {
	for i, name := range []string{caFile, certificateFile, keyFile} {
		path := filepath.Join(folder, name)
		info, err := os.Stat(path)
		switch {
		case err != nil:
		case !info.Mode().IsRegular():
			return files, fmt.Errorf("%s is not a regular file; Docker mounts an empty folder if the source of a mount is missing", name)
		case name == keyFile && info.Mode()&0o007 != 0 && !inSecretVolume(path):
			return files, fmt.Errorf("every user of this machine has access to %s: remove that permission with chmod o= %s; "+
				"for a mounted secret, set its mode or defaultMode to 0440", name, path)
		default:
			files[i], err = os.ReadFile(path)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist) && name == caFile:
		case errors.Is(err, fs.ErrNotExist):
			return files, fmt.Errorf("%s is missing; the folder must contain %s and %s, and for a private CA %s", name, certificateFile, keyFile, caFile)
		case errors.Is(err, fs.ErrPermission):
			return files, fmt.Errorf("%s cannot be read by the user that runs this process: change the file's owner with chown, or in Kubernetes set fsGroup", name)
		case err != nil:
			return files, fmt.Errorf("%s: %w", name, stripPath(err))
		}
	}
	return files, nil
}

// inSecretVolume reports whether Kubernetes has mounted the file. Such files have the mode 0644 by default, but only
// their pod sees them.
func inSecretVolume(path string) bool {
	target, err := os.Readlink(path)
	return err == nil && strings.HasPrefix(target, "..data/")
}

// stripPath removes the path from an error of package os.
func stripPath(err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err
	}
	return err
}

// parseCredentials parses the contents of ca.crt, tls.crt and tls.key. It checks that they match each other and are
// valid at the given time.
func parseCredentials(files [3][]byte, now time.Time) (*credentials, error) {
	creds := &credentials{files: files, cas: x509.NewCertPool()}
	var err error
	if creds.cert, err = parsePair(certificateFile, files[1], keyFile, files[2]); err != nil {
		return nil, err
	}
	leaf := creds.cert.Leaf
	switch {
	case now.After(leaf.NotAfter):
		return nil, fmt.Errorf("%s expired on %s: make a new one", certificateFile, formatTime(leaf.NotAfter))
	case now.Before(leaf.NotBefore):
		return nil, fmt.Errorf("%s is not valid before %s, but this machine's clock says %s", certificateFile, formatTime(leaf.NotBefore), formatTime(now))
	}
	presented, _ := ParseCertificates(files[1]) // parsePair has checked them
	if isBlank(files[0]) {
		// Only clients need to trust this certificate, and their CAs may differ from this machine's.
		chains, err := buildChains(nil, leaf, creds.cert.Certificate[1:], x509.ExtKeyUsageAny, now)
		if err != nil {
			chains = [][]*x509.Certificate{presented}
		}
		creds.expires = lastValid(chains)
		return creds, nil
	}
	cas, err := ParseCertificates(files[0])
	if err != nil {
		return nil, fmt.Errorf("%s %w", caFile, err)
	}
	for _, ca := range cas {
		creds.cas.AddCert(ca)
	}
	creds.caPEM = encodeCertificates(cas)
	chains, err := buildChains(creds.cas, leaf, creds.cert.Certificate[1:], x509.ExtKeyUsageAny, now)
	if err != nil {
		return nil, explainChain(leaf, append(presented, cas...), now, err)
	}
	creds.expires = lastValid(chains)
	return creds, nil
}

// explainChain follows the leaf's issuers among the known certificates, and names the link that is broken.
func explainChain(leaf *x509.Certificate, known []*x509.Certificate, now time.Time, cause error) error {
	for range known {
		i := slices.IndexFunc(known, func(issuer *x509.Certificate) bool { return leaf.CheckSignatureFrom(issuer) == nil })
		if i < 0 {
			return fmt.Errorf("%s is not signed by the CA in %s: neither file has the issuer %q; append any intermediate certificates to %[1]s (%[4]w)",
				certificateFile, caFile, leaf.Issuer.String(), cause)
		}
		switch leaf = known[i]; {
		case now.After(leaf.NotAfter):
			return fmt.Errorf("the CA %q, on which %s depends, expired on %s: renew that CA", leaf.Subject.String(), certificateFile, formatTime(leaf.NotAfter))
		case now.Before(leaf.NotBefore):
			return fmt.Errorf("the CA %q is not valid before %s, but this machine's clock says %s", leaf.Subject.String(), formatTime(leaf.NotBefore), formatTime(now))
		}
	}
	return fmt.Errorf("%s is not signed by the CA in %s: %w", certificateFile, caFile, cause)
}

// lastValid returns when the last of the chains expires. A chain expires with the first of its certificates.
func lastValid(chains [][]*x509.Certificate) (last time.Time) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(last) {
			last = first.NotAfter
		}
	}
	return last
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// buildChains returns the chains from a certificate to the roots. Nil roots are the system's CAs. chainDER holds the
// intermediate certificates.
func buildChains(roots *x509.CertPool, leaf *x509.Certificate, chainDER [][]byte, usage x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	intermediates := x509.NewCertPool()
	for _, der := range chainDER {
		if c, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(c)
		}
	}
	return leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}})
}

// serverRoots returns the CAs by which a client judges a server: those of ca.crt, or else nil for the system's.
func (creds *credentials) serverRoots() *x509.CertPool {
	if creds.caPEM == nil {
		return nil
	}
	return creds.cas
}

// A Use says what a node does with its certificate, beyond serving the API.
type Use struct {
	ChecksClients bool     // the API demands certificates of clients
	PeerHosts     []string // the hosts at which other nodes reach this one over TLS; nil if they do not
}

// check returns an error if the credentials cannot serve a node in that way.
func (creds *credentials) check(use Use) error {
	leaf := creds.cert.Leaf
	switch usages := leaf.ExtKeyUsage; {
	case creds.caPEM == nil && use.PeerHosts != nil:
		return fmt.Errorf("%s is missing or empty, and nodes need it to recognise each other: use a private CA, such as that of 'estorajed certs'; "+
			"with http:// in -initialCluster, only the API speaks TLS", caFile)
	case creds.caPEM == nil && use.ChecksClients:
		return fmt.Errorf("%s is missing or empty, and -tls=mutual needs it to recognise clients", caFile)
	case use.PeerHosts == nil && len(usages) > 0 && !slices.Contains(usages, x509.ExtKeyUsageServerAuth) && !slices.Contains(usages, x509.ExtKeyUsageAny):
		return fmt.Errorf("%s is not valid for servers, so clients would refuse it: give the node's folder, not a client's", certificateFile)
	case use.PeerHosts == nil:
		return nil
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := buildChains(creds.cas, leaf, creds.cert.Certificate[1:], usage, time.Now()); err != nil {
			return fmt.Errorf("%s must be valid for servers and for clients, as a node acts as both: %w", certificateFile, err)
		}
	}
	for _, host := range use.PeerHosts {
		if err := leaf.VerifyHostname(host); err != nil {
			return fmt.Errorf("%s is not valid for %s, the host that other nodes use to reach this node: %w", certificateFile, host, err)
		}
	}
	return nil
}

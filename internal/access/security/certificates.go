// Package security makes and loads the certificates of nodes and clients, and speaks TLS between nodes.
//
// Certificates are files in one folder, named as in Kubernetes and cert-manager: ca.crt, tls.crt and tls.key. The
// function [Issue] creates such folders. OpenCertificates loads a folder, and Watch reloads it when the files change.
// credentials.go checks the files, and pem.go reads their formats. network.go implements TLS between nodes. With the
// CA's key in its folder, a node signs its own certificate (signer.go), and clients need only the CA's hash (pin.go).
// limiter.go keeps unauthenticated clients from using up a port's connections.
package security

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
	"github.com/estorajed/estorajed/internal/base/sleep"
)

// The names of the files in a certificate folder.
const (
	caFile          = "ca.crt" // the certificates of one or more trusted CAs
	certificateFile = "tls.crt"
	keyFile         = "tls.key"
)

// etcdPairFile is the file from which the embedded etcd reads both the certificate and its key (see etcdCopy). One
// rename replaces both, so a failed update cannot leave a new certificate beside an old key.
const etcdPairFile = "tls.pem"

// certPollInterval is how often Watch reads the files. A change is applied only after two consecutive reads return the
// same contents, so that half-replaced files are not used.
const certPollInterval = 2 * time.Second

// ErrEtcdCopy means that the certificate files could not be copied for etcd. See Certificates.Copy.
var ErrEtcdCopy = errors.New("cannot copy the certificates for etcd")

// Certificates are a node's own certificate and the CAs that it trusts.
type Certificates struct {
	folder   string
	current  atomic.Pointer[credentials] // the certificate and CAs in use; never nil
	use      *Use                        // nil until CheckNode is called
	etcdCopy atomic.Pointer[etcdCopy]
}

// An etcdCopy describes etcd's copy of the certificate files. The node's embedded etcd reads certificates from disk by
// itself. It gets a copy, updated only with validated files, so that it never sees rejected ones.
type etcdCopy struct {
	folder string
	cas    []byte // the CAs at the time Copy was called
}

// OpenCertificates reads the certificates in a folder. Errors are one-line messages that name the file and the problem.
func OpenCertificates(folder string) (*Certificates, error) {
	if info, err := os.Stat(folder); err != nil || !info.IsDir() {
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = errors.New("there is no such folder")
		}
		return nil, fmt.Errorf("%w; 'estorajed certs' makes certificates", stripPath(err))
	}
	files, err := readFolder(folder)
	if err != nil {
		return nil, err
	}
	creds, err := parseCredentials(files, time.Now())
	if err != nil {
		return nil, err
	}
	c := &Certificates{folder: folder}
	c.current.Store(creds)
	return c, nil
}

// Watch reloads the files when they change, until ctx ends. It calls onChange after each change, with one of these:
//   - nil: the new files are in use.
//   - An error that wraps ErrEtcdCopy: the node uses the new files, but etcd does not. Watch retries the copy.
//   - Any other error: the new files were rejected, and the old ones stay in use. Watch retries the new files, because
//     a certificate may become valid later.
//
// A retry that fails in the same way does not call onChange.
func (c *Certificates) Watch(ctx context.Context, onChange func(expires time.Time, err error)) {
	var latest snapshot
	reported, rejected := snapshot{files: c.current.Load().files}, false
	copyPending := false // etcd's copy is older than the certificate in use
	for range sleep.Every(ctx, certPollInterval) {
		if copyPending && c.copyFiles() == nil {
			copyPending = false
			if !rejected { // after a rejection, a nil error would wrongly say that the rejected files are in use
				onChange(c.Expires(), nil)
			}
		}
		prev := latest
		if latest = c.snapshot(); !latest.equal(prev) {
			continue // the files may be half written
		}
		changed := !latest.equal(reported)
		if !changed && !rejected {
			continue
		}
		err := c.reload(latest)
		reported, rejected = latest, err != nil && !errors.Is(err, ErrEtcdCopy)
		if !rejected {
			copyPending = err != nil
		}
		if changed || !rejected {
			onChange(c.Expires(), err)
		}
	}
}

// reload validates the files of a snapshot and puts them into use. It updates etcd's copy last, so the node uses a
// renewed certificate even if the disk is too full for the copy.
func (c *Certificates) reload(s snapshot) error {
	if s.err != nil {
		return s.err
	}
	creds, err := parseCredentials(s.files, time.Now())
	if err == nil && c.use != nil {
		err = creds.check(*c.use)
	}
	if err != nil {
		return err
	}
	c.current.Store(creds)
	return c.copyFiles()
}

// A snapshot holds the contents of the folder's files, or the error from reading them.
type snapshot struct {
	files [3][]byte
	err   error
}

func (c *Certificates) snapshot() (s snapshot) {
	s.files, s.err = readFolder(c.folder)
	return s
}

func (s snapshot) equal(other snapshot) bool {
	for i := range s.files {
		if !bytes.Equal(s.files[i], other.files[i]) {
			return false
		}
	}
	return (s.err == nil) == (other.err == nil)
}

// Expires returns the time at which the certificate in use expires, or a CA on which it depends.
func (c *Certificates) Expires() time.Time { return c.current.Load().expires }

// HasCA reports whether the folder has a ca.crt.
func (c *Certificates) HasCA() bool { return c.current.Load().caPEM != nil }

// VerifyHostname returns nil if the certificate is valid for host.
func (c *Certificates) VerifyHostname(host string) error {
	return c.current.Load().cert.Leaf.VerifyHostname(host)
}

// CheckNode checks that a node can use the certificate in that way. Call CheckNode before Watch, which then applies the
// same check to reloaded certificates.
func (c *Certificates) CheckNode(use Use) error {
	c.use = &use
	return c.current.Load().check(use)
}

// Name returns one of the hosts that the certificate is valid for. It returns "" if the certificate lists no host, as
// is the case for client certificates.
func (c *Certificates) Name() string {
	switch leaf := c.current.Load().cert.Leaf; {
	case len(leaf.DNSNames) > 0:
		return leaf.DNSNames[0]
	case len(leaf.IPAddresses) > 0:
		return leaf.IPAddresses[0].String()
	}
	return ""
}

// ServerConfig returns the TLS configuration for a server. If requireClientCert is true, clients must present a
// certificate signed by a trusted CA.
func (c *Certificates) ServerConfig(requireClientCert bool, protocols ...string) *tls.Config {
	config := &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &c.current.Load().cert, nil },
	}
	if requireClientCert {
		// tls.Config.ClientCAs would keep the old CAs after a reload, so VerifyConnection checks the client's
		// certificate instead. That callback also runs when a session is resumed.
		config.ClientAuth, config.VerifyConnection = tls.RequireAnyClientCert, func(s tls.ConnectionState) error {
			return c.verifyPeer(s, x509.ExtKeyUsageClientAuth)
		}
	}
	return config
}

// verifyPeer checks the certificate of the other end.
func (c *Certificates) verifyPeer(s tls.ConnectionState, usage x509.ExtKeyUsage) error {
	return verifyConnection(s, c.current.Load().cas, usage)
}

func verifyConnection(s tls.ConnectionState, roots *x509.CertPool, usage x509.ExtKeyUsage) error {
	var chainDER [][]byte
	for _, cert := range s.PeerCertificates[1:] {
		chainDER = append(chainDER, cert.Raw)
	}
	if _, err := buildChains(roots, s.PeerCertificates[0], chainDER, usage, time.Now()); err != nil {
		return fmt.Errorf("the certificate of %q: %w", s.PeerCertificates[0].Subject.CommonName, err)
	}
	return nil
}

// ClientConfig returns the TLS configuration for a client. The server's certificate must be valid for host.
func (c *Certificates) ClientConfig(host string) *tls.Config {
	creds := c.current.Load()
	return &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host, RootCAs: creds.serverRoots(), Certificates: []tls.Certificate{creds.cert}}
}

// CommandConfig is like ClientConfig, but also accepts a server that has this certificate's own name. A command on a
// node's machine may dial an address, such as 127.0.0.1, that the node's certificate does not list.
func (c *Certificates) CommandConfig(host string) *tls.Config {
	config := c.ClientConfig(host)
	config.InsecureSkipVerify = true // VerifyConnection checks both the chain and the name
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if !c.HasCA() && s.PeerCertificates[0].Equal(config.Certificates[0].Leaf) {
			return nil // the server has this very certificate and its key
		}
		err := verifyConnection(s, config.RootCAs, x509.ExtKeyUsageServerAuth)
		if leaf := s.PeerCertificates[0]; err == nil && (c.Name() == "" || leaf.VerifyHostname(c.Name()) != nil) {
			err = leaf.VerifyHostname(host)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
	return config
}

// Copy writes the current certificate files to the given folder, and returns the paths of the copies. Watch keeps the
// copies up to date. The certificate and the key share one file.
func (c *Certificates) Copy(folder string) (cas, certificate, key string, err error) {
	c.etcdCopy.Store(&etcdCopy{folder, c.current.Load().caPEM})
	pair := filepath.Join(folder, etcdPairFile)
	return filepath.Join(folder, caFile), pair, pair, c.copyFiles()
}

func (c *Certificates) copyFiles() error {
	dst := c.etcdCopy.Load()
	if dst == nil {
		return nil
	}
	if err := c.current.Load().writeForEtcd(dst.folder); err != nil {
		return fmt.Errorf("%w: %w", ErrEtcdCopy, err)
	}
	return nil
}

// writeForEtcd writes ca.crt and etcdPairFile. It encodes the parsed certificate and key instead of joining tls.crt and
// tls.key, because those files may hold other PEM blocks too.
func (creds *credentials) writeForEtcd(folder string) error {
	key, err := x509.MarshalPKCS8PrivateKey(creds.cert.PrivateKey)
	if err != nil {
		return err
	}
	var pair []byte
	for _, der := range creds.cert.Certificate {
		pair = append(pair, encodeCertificate(der)...)
	}
	pair = append(pair, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := atomicfile.Write(filepath.Join(folder, caFile), creds.caPEM, 0o600); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(folder, etcdPairFile), pair, 0o600)
}

// CAsChanged reports whether the CAs have changed since the last call of Copy.
func (c *Certificates) CAsChanged() bool {
	dst := c.etcdCopy.Load()
	return dst != nil && !bytes.Equal(dst.cas, c.current.Load().caPEM)
}

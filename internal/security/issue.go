package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// caKeyFile holds the CA's private key, which signs new certificates. Nodes do not need it.
const caKeyFile = "ca.key"

const (
	year         = 365 * 24 * time.Hour
	caLifetime   = 10 * year
	certLifetime = 2 * year  // Apple's clients reject certificates that are valid for more than 825 days
	clockSlack   = time.Hour // how far the start of a certificate's validity is backdated
)

// A Holder is a node or a client that gets a certificate.
type Holder struct {
	Name  string
	Hosts []string // a node's DNS names and IP addresses; nil for a client
}

// Issue makes a certificate for each holder, in the subfolder folder/<Holder.Name>. The certificates are signed by the
// CA whose files are in folder itself. If there is no CA, Issue creates one first. Issue replaces existing
// certificates, but never the CA.
func Issue(folder string, holders []Holder) (newCA bool, err error) {
	ca, newCA, err := openCA(folder)
	if err != nil {
		return false, err
	}
	for _, h := range holders {
		if err := ca.issue(filepath.Join(folder, h.Name), h); err != nil {
			return newCA, fmt.Errorf("the certificate of %s: %w", h.Name, err)
		}
	}
	return newCA, nil
}

// An authority signs certificates.
type authority struct {
	certificate *x509.Certificate
	key         any
	bundle      []byte // the contents of ca.crt, which may include other CAs
}

func openCA(folder string) (a *authority, isNew bool, err error) {
	certificate, certErr := os.ReadFile(filepath.Join(folder, caFile))
	key, keyErr := os.ReadFile(filepath.Join(folder, caKeyFile))
	certMissing, keyMissing := errors.Is(certErr, fs.ErrNotExist), errors.Is(keyErr, fs.ErrNotExist)
	switch {
	case certMissing && keyMissing:
		a, err = newCA(folder)
		return a, true, err
	case certMissing || keyMissing:
		return nil, false, fmt.Errorf("%s has only one of %s and %s, and both are needed to sign: nothing was changed; use the folder in which the CA was made, or use an empty folder to create a new CA", folder, caFile, caKeyFile)
	case certErr != nil || keyErr != nil:
		return nil, false, errors.Join(certErr, keyErr)
	}
	pair, err := parsePair(caFile, certificate, caKeyFile, key)
	if err != nil {
		return nil, false, fmt.Errorf("in %s, %w", folder, err)
	}
	if time.Now().After(pair.Leaf.NotAfter) {
		return nil, false, fmt.Errorf("the CA in %s expired on %s: make a new one in an empty folder", folder, formatTime(pair.Leaf.NotAfter))
	}
	cas, _ := ParseCertificates(certificate) // parsePair has checked them
	return &authority{pair.Leaf, pair.PrivateKey, encodeCertificates(cas)}, false, nil
}

func newCA(folder string) (*authority, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "estorajed CA"}, NotAfter: time.Now().Add(caLifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	a := &authority{certificate: template, key: key}
	if a.bundle, err = a.sign(template, key); err != nil {
		return nil, err
	}
	if a.certificate, err = x509.ParseCertificate(decodePEM(a.bundle)); err != nil {
		return nil, err
	}
	return a, a.write(folder, caKeyFile, key, caFile, a.bundle)
}

func (a *authority) issue(folder string, h Holder) error {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: h.Name}, NotAfter: time.Now().Add(certLifetime), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if template.NotAfter.After(a.certificate.NotAfter) {
		template.NotAfter = a.certificate.NotAfter
	}
	if len(h.Hosts) > 0 { // a node is a server, and a client of the other nodes
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, host := range h.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	certificate, err := a.sign(template, key)
	if err != nil {
		return err
	}
	if err := a.write(folder, keyFile, key, certificateFile, certificate); err != nil {
		return err
	}
	return writeFileAtomic(filepath.Join(folder, caFile), a.bundle, 0o644)
}

// sign returns the certificate as PEM.
func (a *authority) sign(template *x509.Certificate, key *ecdsa.PrivateKey) ([]byte, error) {
	template.NotBefore = time.Now().Add(-clockSlack) // backdated to allow for clock skew
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}

func decodePEM(text []byte) []byte {
	block, _ := pem.Decode(text)
	return block.Bytes
}

// write stores a certificate and its private key. The key file is readable only by its owner.
func (a *authority) write(folder, keyName string, key *ecdsa.PrivateKey, certName string, certificate []byte) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := makeFolder(folder); err != nil {
		return err
	}
	if err := writeFileAtomic(filepath.Join(folder, keyName), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		return err
	}
	return writeFileAtomic(filepath.Join(folder, certName), certificate, 0o644)
}

// writeFileAtomic replaces a file by renaming a temporary one, so readers see either the old or the new contents.
func writeFileAtomic(path string, contents []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(contents)
	if err = errors.Join(err, setAccess(f, path, mode), f.Sync(), f.Close()); err == nil {
		err = renameDurably(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// renameDurably renames a file and syncs its folder. Without the sync, a power cut could undo the rename.
func renameDurably(from, to string) error {
	folder, err := os.Open(filepath.Dir(to))
	if err != nil {
		return err
	}
	defer folder.Close()
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := folder.Sync(); !errors.Is(err, syscall.EINVAL) { // some shared file systems cannot sync folders
		return err
	}
	return nil
}

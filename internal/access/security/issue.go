package security

import (
	"cmp"
	"crypto"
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
	"time"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
)

// caKeyFile holds the CA's private key, which signs new certificates. Only a node with a Signer needs it.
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
	now := time.Now()
	if isNew = !exists(filepath.Join(folder, caFile)) && !HoldsCAKey(folder); isNew {
		certificate, key, err := makeCA("estorajed CA", now.Add(-clockSlack), now.Add(caLifetime))
		if err == nil {
			err = writePair(folder, caKeyFile, key, caFile, certificate)
		}
		if err != nil {
			return nil, true, err
		}
	}
	a, err = readCA(folder, now)
	return a, isNew, err
}

func readCA(folder string, now time.Time) (*authority, error) {
	certificate, certErr := os.ReadFile(filepath.Join(folder, caFile))
	key, keyErr := os.ReadFile(filepath.Join(folder, caKeyFile))
	if err := cmp.Or(certErr, keyErr); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has only one of %s and %s, and both are needed to sign: nothing was changed; use the folder in which the CA was made, or use an empty folder to create a new CA", folder, caFile, caKeyFile)
	} else if err != nil {
		return nil, err
	}
	a, err := parseCA(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("in %s, %w", folder, err)
	}
	if now.After(a.certificate.NotAfter) {
		return nil, fmt.Errorf("the CA in %s expired on %s: make a new one in an empty folder, unless this machine's clock is wrong", folder, formatTime(a.certificate.NotAfter))
	}
	return a, nil
}

func parseCA(certificate, key []byte) (*authority, error) {
	pair, err := parsePair(caFile, certificate, caKeyFile, key)
	if err != nil {
		return nil, err
	}
	cas, _ := ParseCertificates(certificate) // parsePair has checked them
	return &authority{pair.Leaf, pair.PrivateKey, encodeCertificates(cas)}, nil
}

// makeCA returns the certificate and the key of a new CA, as PEM.
func makeCA(name string, from, until time.Time) (certificate, keyPEM []byte, err error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return encodeCertificate(der), keyPEM, err
}

func (a *authority) issue(folder string, h Holder) error {
	key, keyPEM, err := newKey()
	if err != nil {
		return err
	}
	certificate, err := a.sign(h, key, time.Now(), certLifetime)
	if err != nil {
		return err
	}
	if err := writePair(folder, keyFile, keyPEM, certificateFile, certificate); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(folder, caFile), a.bundle, 0o644)
}

// sign returns the holder's certificate as PEM.
func (a *authority) sign(h Holder, key crypto.Signer, now time.Time, lifetime time.Duration) ([]byte, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: h.Name}, NotBefore: now.Add(-clockSlack), NotAfter: now.Add(lifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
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
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key)
	return encodeCertificate(der), err
}

func newKey() (key crypto.Signer, asPEM []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// writePair stores a certificate and its private key. The key file is readable only by its owner.
func writePair(folder, keyName string, key []byte, certName string, certificate []byte) error {
	if err := atomicfile.MakeFolder(folder); err != nil {
		return err
	}
	if err := atomicfile.Write(filepath.Join(folder, keyName), key, 0o600); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(folder, certName), certificate, 0o644)
}

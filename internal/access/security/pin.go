package security

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Pin is the SHA-256 hash of a CA's certificate. It lets a client trust a cluster without a file, as a node that signs
// its own certificate sends the CA along.
type Pin [sha256.Size]byte

const pinPrefix = "sha256:"

// PinOf returns the pin of the first certificate in a PEM or DER file.
func PinOf(file []byte) (Pin, error) {
	list, err := ParseCertificates(file)
	if err != nil {
		return Pin{}, fmt.Errorf("%s %w", caFile, err)
	}
	return sha256.Sum256(list[0].Raw), nil
}

// IsPin reports whether text is meant as a pin, and not as the name of a file.
func IsPin(text string) bool { return strings.HasPrefix(strings.ToLower(text), pinPrefix) }

// ParsePin reads what Pin.String writes. Capitals and colons between the digits are allowed, as openssl prints them.
func ParsePin(text string) (Pin, error) {
	digits, found := strings.CutPrefix(strings.ToLower(text), pinPrefix)
	hash, err := hex.DecodeString(strings.ReplaceAll(digits, ":", ""))
	if !found || err != nil || len(hash) != sha256.Size {
		return Pin{}, errors.New("the hash of a CA is sha256: and 64 hexadecimal digits; copy it again, in full")
	}
	return Pin(hash), nil
}

func (p Pin) String() string { return pinPrefix + hex.EncodeToString(p[:]) }

// ClientConfig returns the TLS configuration for a client of host. The handshake fails with a
// *tls.CertificateVerificationError, before the client has sent any data, unless the pinned CA vouches for that server.
func (p Pin) ClientConfig(host string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: host,
		InsecureSkipVerify: true, // VerifyConnection checks the chain, the usage and the name
		VerifyConnection: func(s tls.ConnectionState) error {
			if err := p.verify(s.PeerCertificates, host, time.Now()); err != nil {
				return pinError{&tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}}
			}
			return nil
		},
	}
}

func (p Pin) verify(chain []*x509.Certificate, host string, now time.Time) error {
	i := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return sha256.Sum256(c.Raw) == p })
	if i < 0 {
		return fmt.Errorf("it shows no CA with the hash %.19s...: check the address and the hash; a balancer, or a node with a CA of your own, needs the CA's file instead", p)
	}
	leaf, roots, intermediates := chain[0], x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(chain[i])
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	for _, c := range []*x509.Certificate{leaf, chain[i]} {
		if now.Before(c.NotBefore) || now.After(c.NotAfter) {
			return fmt.Errorf("its certificate is valid from %s to %s, but this machine's clock says %s: check the clocks of both machines",
				formatTime(c.NotBefore), formatTime(c.NotAfter), formatTime(now))
		}
	}
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now}); err != nil { // by default, for a server
		return fmt.Errorf("the CA with that hash has not signed its certificate for a server (%v)", err)
	}
	if err := leaf.VerifyHostname(host); err != nil {
		return fmt.Errorf("%w; use one of its names, or add this one with the node's -allow-host", err)
	}
	return nil
}

// A pinError is a verification error without the preamble of package tls.
type pinError struct {
	cause *tls.CertificateVerificationError
}

func (e pinError) Error() string { return e.cause.Err.Error() }
func (e pinError) Unwrap() error { return e.cause }

// Pin returns the pin of the CA that is sent along with the certificate, or "" if there is none.
func (c *Certificates) Pin() string {
	if chain := c.current.Load().cert.Certificate; len(chain) == 2 {
		return Pin(sha256.Sum256(chain[1])).String()
	}
	return ""
}

// CheckCA returns the pin of the CA that has this key, or an error if the two do not make a CA.
func CheckCA(certificate, key []byte) (Pin, error) {
	a, err := parseCA(certificate, key)
	if err != nil {
		return Pin{}, err
	}
	if !a.certificate.IsCA {
		return Pin{}, errors.New("the certificate is not that of a CA")
	}
	return sha256.Sum256(a.certificate.Raw), nil
}

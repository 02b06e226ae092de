package security

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/base/textfile"
)

// The errors of ParseCertificates and parseKey continue a sentence that begins with the file's name.

// ParseCertificates returns the certificates in a PEM or DER file; there is at least one.
func ParseCertificates(file []byte) ([]*x509.Certificate, error) {
	list, err := x509.ParseCertificates(file)
	if err == nil && len(list) > 0 {
		return list, nil
	}
	err = fmt.Errorf("has no certificate: %s", describeFile(file))
	for _, block := range pemBlocks(file) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if c, parseErr := x509.ParseCertificate(block.Bytes); parseErr == nil {
			list = append(list, c)
		} else {
			err = fmt.Errorf("has no certificate that can be used: %w", parseErr)
		}
	}
	if len(list) == 0 {
		return nil, err
	}
	return list, nil
}

// parseKey returns the first private key in a PEM or DER file.
func parseKey(file []byte) (crypto.Signer, error) {
	for _, block := range append(pemBlocks(file), &pem.Block{Type: "PRIVATE KEY", Bytes: file}) {
		if strings.Contains(block.Type+block.Headers["Proc-Type"], "ENCRYPTED") {
			return nil, errors.New("is encrypted, and nobody can be asked for its passphrase: decrypt it with 'openssl pkey'")
		}
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue
		}
		if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
	}
	return nil, fmt.Errorf("has no private key of type RSA, ECDSA or Ed25519: %s", describeFile(file))
}

// parsePair returns the key with its certificate and the issuers, whatever their order in the file.
func parsePair(certName string, certFile []byte, keyName string, keyFile []byte) (tls.Certificate, error) {
	list, err := ParseCertificates(certFile)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s %w", certName, err)
	}
	key, err := parseKey(keyFile)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s %w", keyName, err)
	}
	public := key.Public().(interface{ Equal(crypto.PublicKey) bool }) // all of the standard library's keys have this
	i := slices.IndexFunc(list, func(c *x509.Certificate) bool { return public.Equal(c.PublicKey) })
	if i < 0 {
		return tls.Certificate{}, fmt.Errorf("%s and %s do not match: the key belongs to another certificate", certName, keyName)
	}
	pair := tls.Certificate{PrivateKey: key, Leaf: list[i], Certificate: [][]byte{list[i].Raw}}
	for _, issuer := range slices.Delete(list, i, i+1) {
		pair.Certificate = append(pair.Certificate, issuer.Raw)
	}
	return pair, nil
}

var pemBoundary = regexp.MustCompile(`-----(BEGIN|END) [A-Z0-9 ]+-----`)

// pemBlocks returns the blocks of a PEM file. Package pem wants each boundary alone on its line, which is not so after
// an editor has added a byte-order mark or indentation, or after files were joined.
func pemBlocks(file []byte) (blocks []*pem.Block) {
	var text []byte
	for line := range strings.Lines(pemBoundary.ReplaceAllString(textfile.Decode(file), "\n$0\n")) {
		if line = strings.TrimSpace(line); line != "" {
			text = append(append(text, line...), '\n')
		}
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	return blocks
}

func isBlank(file []byte) bool { return strings.TrimSpace(textfile.Decode(file)) == "" }

// describeFile says what a file holds, for a user who expected something else.
func describeFile(file []byte) string {
	switch blocks, text := pemBlocks(file), textfile.Decode(file); {
	case isBlank(file):
		return "it is empty"
	case len(blocks) > 0 && blocks[0].Type == "PKCS7":
		return "it is a PKCS #7 bundle; convert it with 'openssl pkcs7 -print_certs'"
	case len(blocks) > 0:
		return fmt.Sprintf("it holds a block of type %.40q", blocks[0].Type)
	case strings.Contains(text, "-----BEGIN"):
		return "its PEM text is cut short or damaged"
	case strings.HasPrefix(text, "LS0tLS1CRUdJTi"): // "-----BEGIN"
		return "it is encoded in base64 once more; decode it with 'base64 -d'"
	case bytes.HasPrefix(file, []byte{0x30}) && bytes.Contains(file, []byte("\x2a\x86\x48\x86\xf7\x0d\x01\x07")): // the OID of PKCS #7
		return "it is a PKCS #12 or PKCS #7 bundle; convert it to PEM with 'openssl pkcs12' or 'openssl pkcs7'"
	}
	return "it is neither PEM nor plain DER"
}

func encodeCertificates(list []*x509.Certificate) (text []byte) {
	for _, c := range list {
		text = append(text, encodeCertificate(c.Raw)...)
	}
	return text
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

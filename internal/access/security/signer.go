package security

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
	"github.com/estorajed/estorajed/internal/base/sleep"
)

const clusterCALifetime = 30 * year

// earliestNow is a time before this release was built. A clock that shows less is wrong.
var earliestNow = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// NewClusterCA makes a CA for nodes that sign their own certificates, and returns its certificate and key as PEM.
//
// The CA is valid from 1970 on, so a wrong clock at this moment does no lasting harm. Its name is unique, so tools can
// tell it from the CA that replaces it.
func NewClusterCA() (certificate, key []byte, err error) {
	now := slices.MaxFunc([]time.Time{time.Now(), earliestNow}, time.Time.Compare)
	return makeCA("estorajed CA "+rand.Text()[:8], time.Unix(0, 0), now.Add(clusterCALifetime))
}

// InstallCA stores a CA as ca.crt and ca.key in a folder, which it creates if necessary. A call that was cut short can
// be repeated. InstallCA never replaces another CA: its error then wraps fs.ErrExist.
//
// ca.key comes last, so a folder that has this file has the whole CA.
func InstallCA(folder string, certificate, key []byte) error {
	if _, err := parseCA(certificate, key); err != nil {
		return err
	}
	files := []struct {
		name     string
		contents []byte
		mode     fs.FileMode
	}{{caFile, certificate, 0o644}, {caKeyFile, key, 0o600}}
	for _, f := range files {
		if old, err := os.ReadFile(filepath.Join(folder, f.name)); err == nil && !bytes.Equal(old, f.contents) {
			return fmt.Errorf("%s holds another CA, and nothing was changed: %s: %w", folder, f.name, fs.ErrExist)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := atomicfile.MakeFolder(folder); err != nil {
		return err
	}
	for _, f := range files {
		if err := atomicfile.Write(filepath.Join(folder, f.name), f.contents, f.mode); err != nil {
			return err
		}
	}
	atomicfile.GiveToService(filepath.Join(folder, caKeyFile)) // unlike the key of a CA from Issue, the node needs this one
	return nil
}

// ReadCA returns what InstallCA has stored.
func ReadCA(folder string) (certificate, key []byte, err error) {
	if certificate, err = os.ReadFile(filepath.Join(folder, caFile)); err == nil {
		key, err = os.ReadFile(filepath.Join(folder, caKeyFile))
	}
	return certificate, key, err
}

// HasClusterCA reports whether a folder's CA is one from NewClusterCA.
func HasClusterCA(folder string) bool {
	text, _ := os.ReadFile(filepath.Join(folder, caFile))
	cas, _ := ParseCertificates(text)
	return slices.ContainsFunc(cas, func(ca *x509.Certificate) bool {
		return ca.NotBefore.Unix() == 0 && strings.HasPrefix(ca.Subject.CommonName, "estorajed CA ")
	})
}

// HoldsCAKey reports whether a folder has a ca.key.
func HoldsCAKey(folder string) bool { return exists(filepath.Join(folder, caKeyFile)) }

// KeysErased reports whether a folder is as Signer.Erase leaves it: it has both certificates, but neither key.
func KeysErased(folder string) bool {
	return exists(filepath.Join(folder, caFile)) && exists(filepath.Join(folder, certificateFile)) &&
		!exists(filepath.Join(folder, keyFile)) && !HoldsCAKey(folder)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// A Signer keeps a node's own certificate valid, with the CA whose certificate and key are in the same folder. It only
// writes the files; Certificates.Watch puts them into use. Renewal needs no other node, so it also works at a node that
// was off for years.
type Signer struct {
	Folder   string
	Holder   Holder
	Lifetime time.Duration // of a certificate; 0 means two years
}

// Check returns an error if the folder's CA cannot sign. It changes nothing.
func (s Signer) Check() error {
	_, err := readCA(s.Folder, time.Now())
	return err
}

// Renew signs a certificate, unless the present one is good for half a lifetime more. It returns why it signed, or "".
// The node's key stays, so one rename replaces the certificate.
func (s Signer) Renew(now time.Time) (why string, err error) {
	ca, err := readCA(s.Folder, now)
	if err != nil {
		return "", err
	}
	keyPath, path := filepath.Join(s.Folder, keyFile), filepath.Join(s.Folder, certificateFile)
	keyPEM, err := os.ReadFile(keyPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	old, _ := os.ReadFile(path) // what cannot be read is replaced
	lifetime := cmp.Or(s.Lifetime, certLifetime)
	if why = ca.whyRenew(old, keyPEM, s.Holder.Hosts, now, lifetime); why == "" {
		return "", nil
	}
	key, err := parseKey(keyPEM)
	if err != nil {
		if key, keyPEM, err = newKey(); err == nil {
			err = atomicfile.Write(keyPath, keyPEM, 0o600)
		}
		if err != nil {
			return "", err
		}
	}
	certificate, err := ca.sign(s.Holder, key, now, lifetime)
	if err != nil {
		return "", err
	}
	// The CA goes along, for clients that know only its hash.
	return why, atomicfile.Write(path, append(certificate, encodeCertificate(ca.certificate.Raw)...), 0o644)
}

// whyRenew says what is wrong with a node's certificate, or returns "".
func (a *authority) whyRenew(certificate, key []byte, hosts []string, now time.Time, lifetime time.Duration) string {
	pair, err := parsePair(certificateFile, certificate, keyFile, key)
	switch leaf := pair.Leaf; {
	case err != nil:
		return "there was none that could be used"
	case leaf.CheckSignatureFrom(a.certificate) != nil || len(pair.Certificate) != 2 || !bytes.Equal(pair.Certificate[1], a.certificate.Raw):
		return "the CA has changed"
	case now.Before(leaf.NotBefore):
		return "the clock was set back"
	case slices.ContainsFunc(hosts, func(host string) bool { return leaf.VerifyHostname(host) != nil }):
		return "a name was missing"
	case leaf.NotAfter.Sub(now) < lifetime/2 && leaf.NotAfter.Before(a.certificate.NotAfter): // none outlasts the CA
		return "over half of its life had passed"
	}
	return ""
}

// Run calls Renew every few seconds, until ctx ends. It reports each renewal, and each error that differs from the one
// before.
func (s Signer) Run(ctx context.Context, report func(why string, err error)) {
	reported := ""
	for range sleep.Every(ctx, certPollInterval) {
		why, err := s.Renew(time.Now())
		if cause := fmt.Sprint(stripPath(err)); err == nil && why != "" || err != nil && cause != reported { // a temporary file's path is random
			report(why, err)
		}
		reported = fmt.Sprint(stripPath(err))
	}
}

// Erase deletes the keys with which the folder opens the cluster, and etcd's copy of them in etcdFolder. Run must have
// returned. ca.key goes last, so that a node which is killed meanwhile gets here again.
func (s Signer) Erase(etcdFolder string) error {
	copies, _ := filepath.Glob(filepath.Join(s.Folder, "*.key.*")) // of writes that were cut short
	for _, path := range append(copies, filepath.Join(etcdFolder, etcdPairFile), filepath.Join(s.Folder, keyFile), filepath.Join(s.Folder, caKeyFile)) {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return atomicfile.SyncFolder(s.Folder)
}

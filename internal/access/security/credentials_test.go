package security

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"errors"
	mathrand "math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

const day = 24 * time.Hour

// newChain returns a root, an intermediate CA and a leaf, which expire after the given days, and the leaf's key.
func newChain(t testing.TB, days ...int) (root, middle, leaf, key []byte) {
	t.Helper()
	var signer *authority
	var files [][]byte
	for i, name := range []string{"root", "middle", "leaf"} {
		private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Duration(days[i]) * day),
			IsCA: name != "leaf", BasicConstraintsValid: true,
		}
		if signer == nil {
			signer = &authority{certificate: template, key: private}
		}
		template.NotBefore = time.Now().Add(-clockSlack)
		signed, signErr := x509.CreateCertificate(rand.Reader, template, signer.certificate, private.Public(), signer.key)
		text := encodeCertificate(signed)
		der, keyErr := x509.MarshalPKCS8PrivateKey(private)
		if err := errors.Join(signErr, keyErr); err != nil {
			t.Fatal(err)
		}
		files, key = append(files, text), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
		signer = &authority{certificate: template, key: private}
	}
	return files[0], files[1], files[2], key
}

func TestExpiryIsThatOfTheWeakestLink(t *testing.T) {
	unrelated, _, _, _ := newChain(t, 1, 1, 1)
	for _, days := range [][]int{{5, 90, 90}, {90, 5, 90}, {90, 90, 5}} {
		root, middle, leaf, key := newChain(t, days...)
		for name, files := range map[string][3][]byte{
			"with ca.crt":    {slices.Concat(unrelated, root), slices.Concat(leaf, middle), key},
			"without ca.crt": {nil, slices.Concat(leaf, middle, root), key},
		} {
			creds, err := parseCredentials(files, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			if left := time.Until(creds.expires).Round(day); left != 5*day {
				t.Errorf("%v days, %s: it expires in %v, want 5 days", days, name, left)
			}
		}
	}
}

func inUTF16(text []byte) (file []byte) {
	for _, unit := range utf16.Encode([]rune("\ufeff" + string(text))) {
		file = binary.LittleEndian.AppendUint16(file, unit)
	}
	return file
}

func TestCertificatesAreReadHoweverTheyWereSaved(t *testing.T) {
	root, middle, leaf, key := newChain(t, 9, 9, 9)
	for seed := range uint64(200) {
		random := mathrand.New(mathrand.NewPCG(seed, 0))
		pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
		save := func(blocks ...[]byte) (file []byte) {
			if len(blocks) == 1 && random.IntN(8) == 0 {
				return decodePEM(blocks[0])
			}
			for _, i := range random.Perm(len(blocks)) {
				text := strings.ReplaceAll(strings.TrimSpace(string(blocks[i])), "\n", pick("\n", "\r\n", "\r", " \n", "\n  ", "\n\n"))
				file = append(file, pick("", "\ufeff", "Bag Attributes: é\n")+text+pick("", "\n", "\r\n")...)
			}
			if random.IntN(4) == 0 {
				return inUTF16(file)
			}
			return file
		}
		files := [3][]byte{save(root), save(leaf, middle), save(key)}
		if seed%4 == 0 {
			files[1] = save(key, leaf, middle, root)
			files[2] = files[1]
		}
		creds, err := parseCredentials(files, time.Now())
		if err != nil || !bytes.Equal(creds.cert.Certificate[0], decodePEM(leaf)) || !bytes.Equal(creds.caPEM, root) {
			t.Fatalf("seed %d: %v, with the files %q", seed, err, files)
		}
	}
}

func TestTheTrueCauseIsNamed(t *testing.T) {
	root, middle, leaf, key := newChain(t, 2, 9, 9)
	chain := slices.Concat(leaf, middle)
	block := func(kind string, headers map[string]string) []byte {
		return pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: []byte("x")})
	}
	for _, tc := range []struct {
		files [3][]byte
		after time.Duration
		want  string
	}{
		{[3][]byte{root, chain, key}, 3 * day, `the CA "CN=root", on which tls.crt depends, expired`},
		{[3][]byte{root, leaf, key}, 0, `neither file has the issuer "CN=middle"`},
		{[3][]byte{root, chain, block("ENCRYPTED PRIVATE KEY", nil)}, 0, "tls.key is encrypted"},
		{[3][]byte{root, chain, block("RSA PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"})}, 0, "tls.key is encrypted"},
		{[3][]byte{root, key, chain}, 0, `tls.crt has no certificate: it holds a block of type "PRIVATE KEY"`},
		{[3][]byte{root, block("PKCS7", nil), key}, 0, "PKCS #7"},
		{[3][]byte{root, leaf[:100], key}, 0, "cut short"},
		{[3][]byte{root, chain, nil}, 0, "it is empty"},
		{[3][]byte{base64.StdEncoding.AppendEncode(nil, root), chain, key}, 0, "base64 -d"},
	} {
		if _, err := parseCredentials(tc.files, time.Now().Add(tc.after)); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("got %v, want %q", err, tc.want)
		}
	}
}

func FuzzParseCredentials(f *testing.F) {
	root, middle, leaf, key := newChain(f, 9, 9, 9)
	f.Add(root, slices.Concat(leaf, middle), key)
	f.Add([]byte{}, inUTF16(leaf), decodePEM(key))
	f.Fuzz(func(t *testing.T, cas, certificate, key []byte) {
		creds, err := parseCredentials([3][]byte{cas, certificate, key}, time.Now())
		if err == nil && creds.expires.After(creds.cert.Leaf.NotAfter) {
			t.Errorf("it expires on %v, after its own certificate", creds.expires)
		}
	})
}

func TestSecretVolumeKeepsItsDefaultMode(t *testing.T) {
	folder := t.TempDir()
	mustIssue(t, folder, node1)
	volume := t.TempDir()
	err := errors.Join(os.Chmod(filepath.Join(folder, "node_1", keyFile), 0o644), os.Symlink(filepath.Join(folder, "node_1"), filepath.Join(volume, "..data")))
	for _, name := range []string{caFile, certificateFile, keyFile} {
		err = errors.Join(err, os.Symlink("..data/"+name, filepath.Join(volume, name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	mustOpen(t, volume)
}

func TestWithoutCAACommandTrustsOnlyItsOwnNode(t *testing.T) {
	folder := t.TempDir()
	mustIssue(t, folder, node1, Holder{"node_2", node1.Hosts})
	if err := os.Remove(filepath.Join(folder, "node_1", caFile)); err != nil {
		t.Fatal(err)
	}
	own, other := mustOpen(t, filepath.Join(folder, "node_1")), mustOpen(t, filepath.Join(folder, "node_2"))
	if _, err := runHandshake(t, own.ServerConfig(false), own.CommandConfig("h1")); err != nil {
		t.Error(err)
	}
	if _, err := runHandshake(t, other.ServerConfig(false), own.CommandConfig("h1")); err == nil {
		t.Error("a certificate of an unknown CA was trusted")
	}
}

func TestRenewalKeepsTheKeyReadableForItsGroup(t *testing.T) {
	folder := t.TempDir()
	mustIssue(t, folder, node1)
	key := filepath.Join(folder, "node_1", keyFile)
	if err := os.Chmod(key, 0o644); err != nil {
		t.Fatal(err)
	}
	mustIssue(t, folder, node1)
	if info, err := os.Stat(key); err != nil || info.Mode() != 0o640 {
		t.Errorf("the renewed key: %v, %v; want the mode 0640", info.Mode(), err)
	}
}

func TestSpeaksTLS(t *testing.T) {
	folder := t.TempDir()
	mustIssue(t, folder, node1)
	secured := NewNetwork(mustOpen(t, filepath.Join(folder, "node_1")), false, func(string, error) {})
	for _, network := range []*Network{nil, secured} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l = network.Listen(l)
		go func() {
			if c, err := l.Accept(); err == nil {
				c.Close()
			}
		}()
		if got := SpeaksTLS(t.Context(), l.Addr().String()); got != (network != nil) {
			t.Errorf("SpeaksTLS = %t, want the opposite", got)
		}
		l.Close()
	}
}

func decodePEM(text []byte) []byte {
	block, _ := pem.Decode(text)
	return block.Bytes
}

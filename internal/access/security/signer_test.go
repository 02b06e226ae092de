package security

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func newSigner(t *testing.T, hosts ...string) (s Signer, ca, key []byte) {
	t.Helper()
	s = Signer{Folder: filepath.Join(t.TempDir(), "certs"), Holder: Holder{Name: "n1", Hosts: hosts}}
	ca, key, err := NewClusterCA()
	if err == nil {
		err = InstallCA(s.Folder, ca, key)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s, ca, key
}

// chainAt renews the certificate, and returns what the node then presents.
func chainAt(t *testing.T, s Signer, now time.Time) []*x509.Certificate {
	t.Helper()
	if _, err := s.Renew(now); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(filepath.Join(s.Folder, certificateFile))
	chain, err := ParseCertificates(text)
	if err != nil {
		t.Fatal(err)
	}
	return chain
}

func TestSignerRenewsWhenItMust(t *testing.T) {
	s, _, _ := newSigner(t, "h1.example.", "10.0.0.1", "::1")
	start := time.Now()
	var key []byte
	for _, step := range []struct {
		at     time.Duration
		change func()
		want   string
	}{
		{0, nil, "there was none that could be used"},
		{year - time.Hour, nil, ""},
		{year + time.Hour, nil, "over half of its life had passed"},
		{5 * year, nil, "over half of its life had passed"},
		{0, nil, "the clock was set back"},
		{-50 * year, nil, "the clock was set back"},
		{0, nil, "over half of its life had passed"},
		{0, func() { s.Holder.Hosts = append(s.Holder.Hosts, "store") }, "a name was missing"},
		{0, func() { _ = os.WriteFile(filepath.Join(s.Folder, certificateFile), []byte("torn"), 0o644) }, "there was none that could be used"},
		{0, func() {
			_, ca, key := newSigner(t)
			_ = errors.Join(os.WriteFile(filepath.Join(s.Folder, caFile), ca, 0o644), os.WriteFile(filepath.Join(s.Folder, caKeyFile), key, 0o600))
		}, "the CA has changed"},
		{29*year + 300*24*time.Hour, nil, "over half of its life had passed"},
	} {
		if step.change != nil {
			step.change()
		}
		now := start.Add(step.at)
		for _, want := range []string{step.want, ""} {
			if why, err := s.Renew(now); why != want || err != nil {
				t.Fatalf("after %v: renewed because %q, %v; want %q", step.at, why, err, want)
			}
		}
		files, err := readFolder(s.Folder)
		if err == nil {
			_, err = parseCredentials(files, now)
		}
		if err != nil || key != nil && !bytes.Equal(key, files[2]) {
			t.Fatalf("after %v: %v; want a valid certificate for the same key", step.at, err)
		}
		key = files[2]
	}
	if _, err := s.Renew(start.Add(40 * year)); err == nil || !strings.Contains(err.Error(), "clock") {
		t.Errorf("after the CA's end: %v; want an error that names the clock", err)
	}
}

func TestInstallCAResumesButNeverReplaces(t *testing.T) {
	s, ca, key := newSigner(t)
	_, otherCA, otherKey := newSigner(t)
	for _, missing := range [][]string{{}, {caKeyFile}, {caFile}} {
		for _, name := range missing {
			os.Remove(filepath.Join(s.Folder, name))
		}
		if err := InstallCA(s.Folder, otherCA, otherKey); !errors.Is(err, fs.ErrExist) {
			t.Errorf("another CA, without %v: %v", missing, err)
		}
		if err := errors.Join(InstallCA(s.Folder, ca, key), s.Check()); err != nil {
			t.Errorf("the same CA, without %v: %v", missing, err)
		}
	}
	if info, err := os.Stat(filepath.Join(s.Folder, caKeyFile)); err != nil || info.Mode() != 0o600 {
		t.Errorf("ca.key: %v, %v; want the mode 0600", info, err)
	}
	if folder := t.TempDir(); InstallCA(folder, ca, otherKey) == nil || exists(filepath.Join(folder, caFile)) {
		t.Error("a CA with a foreign key was installed")
	}
}

func TestPinAcceptsOnlyServersOfItsCA(t *testing.T) {
	ours, ca, _ := newSigner(t, "10.0.0.1")
	theirs, _, _ := newSigner(t, "10.0.0.1")
	pin, err := PinOf(ca)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	client := chainAt(t, Signer{Folder: ours.Folder, Holder: Holder{Name: "alice"}}, now)
	node, foreign := chainAt(t, ours, now), chainAt(t, theirs, now)
	for _, tc := range []struct {
		name, host string
		chain      []*x509.Certificate
		want       string
	}{
		{"a node", "10.0.0.1", node, ""},
		{"a node at another address", "10.0.0.2", node, "not 10.0.0.2"},
		{"another cluster", "10.0.0.1", foreign, "shows no CA with the hash"},
		{"another cluster that shows our CA", "10.0.0.1", append(foreign[:2:2], node[1]), "has not signed"},
		{"a client", "10.0.0.1", client, "has not signed its certificate for a server"},
		{"a clock that is ahead", "10.0.0.1", chainAt(t, ours, now.Add(3*year)), "check the clocks"},
		{"a clock that is behind", "10.0.0.1", chainAt(t, ours, now.Add(-3*year)), "check the clocks"},
	} {
		err := pin.ClientConfig(tc.host).VerifyConnection(tls.ConnectionState{PeerCertificates: tc.chain})
		_, refused := errors.AsType[*tls.CertificateVerificationError](err)
		if tc.want == "" && err != nil || tc.want != "" && (!refused || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: %v; want %q", tc.name, err, tc.want)
		}
	}
}

func TestPinIsReadOnlyInFull(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	for i := range 200 {
		var pin Pin
		_, _ = random.Read(pin[:])
		text := pin.String()
		if got, err := ParsePin(strings.ToUpper(text[:9] + ":" + text[9:])); got != pin || err != nil {
			t.Fatalf("%s is read as %s, %v", text, got, err)
		}
		for _, bad := range []string{text[:i%len(text)], text + "00", text[len(pinPrefix):]} {
			if _, err := ParsePin(bad); err == nil {
				t.Fatalf("%q was accepted", bad)
			}
		}
	}
}

func FuzzParsePin(f *testing.F) {
	f.Add(Pin{1}.String())
	f.Fuzz(func(t *testing.T, text string) {
		if pin, err := ParsePin(text); err == nil {
			if again, err := ParsePin(pin.String()); again != pin || err != nil || !IsPin(text) {
				t.Errorf("%q is read as %s, and that as %s, %v", text, pin, again, err)
			}
		}
	})
}

package security

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func mustIssue(t *testing.T, folder string, holders ...Holder) {
	t.Helper()
	if _, err := Issue(folder, holders); err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t *testing.T, folder string) *Certificates {
	t.Helper()
	c, err := OpenCertificates(folder)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

var node1 = Holder{"node_1", []string{"h1", "node_1", "127.0.0.1", "::1"}}

func TestIssueKeepsTheCA(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "certs")
	isNew, err := Issue(folder, []Holder{node1})
	if err != nil || !isNew {
		t.Fatalf("first Issue = %v, %v; want a new CA", isNew, err)
	}
	ca, _ := os.ReadFile(filepath.Join(folder, "ca.crt"))
	before := mustOpen(t, filepath.Join(folder, "node_1"))
	if isNew, err := Issue(folder, []Holder{node1, {"node_2", []string{"h2"}}, {"alice", nil}}); err != nil || isNew {
		t.Fatalf("second Issue = %v, %v; want the existing CA reused", isNew, err)
	}
	if again, _ := os.ReadFile(filepath.Join(folder, "ca.crt")); string(again) != string(ca) {
		t.Error("the CA was replaced")
	}
	after := mustOpen(t, filepath.Join(folder, "node_1"))
	if after.current.Load().cert.Leaf.Equal(before.current.Load().cert.Leaf) {
		t.Error("the node's certificate was not renewed")
	}
	for _, host := range node1.Hosts {
		if err := after.VerifyHostname(host); err != nil {
			t.Error(err)
		}
	}
	if left := time.Until(after.Expires()); left < certLifetime-time.Minute || left > 825*24*time.Hour {
		t.Errorf("the certificate expires in %v, want about certLifetime and at most 825 days", left)
	}
	for name, want := range map[string]os.FileMode{"ca.key": 0o600, "ca.crt": 0o644, "node_1": 0o700, "node_1/tls.key": 0o600, "node_1/tls.crt": 0o644, "node_1/ca.crt": 0o644} {
		if info, err := os.Stat(filepath.Join(folder, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v; want the mode %v", name, info.Mode(), err, want)
		}
	}

	os.Remove(filepath.Join(folder, "ca.key"))
	if _, err := Issue(folder, []Holder{node1}); err == nil || !strings.Contains(err.Error(), "only one of ca.crt and ca.key") {
		t.Errorf("Issue without ca.key: got %v, want an error about the incomplete CA", err)
	}
}

func TestUnusableCertificatesAreExplained(t *testing.T) {
	other := t.TempDir()
	mustIssue(t, other, node1)
	copyFromOther := func(name string) func(string) error {
		return func(folder string) error {
			b, err := os.ReadFile(filepath.Join(other, "node_1", name))
			return errors.Join(err, os.WriteFile(filepath.Join(folder, name), b, 0o600))
		}
	}
	for _, tc := range []struct {
		name    string
		corrupt func(folder string) error
		want    string
	}{
		{"no folder", os.RemoveAll, "there is no such folder; 'estorajed certs' makes"},
		{"a file is missing", func(f string) error { return os.Remove(filepath.Join(f, "tls.crt")) }, "tls.crt is missing"},
		{"another key", copyFromOther("tls.key"), "tls.crt and tls.key do not match"},
		{"another CA", copyFromOther("ca.crt"), "tls.crt is not signed by the CA in ca.crt"},
		{"no PEM", func(f string) error { return os.WriteFile(filepath.Join(f, "ca.crt"), []byte("x"), 0o600) }, "ca.crt has no certificate"},
		{"world-readable key", func(f string) error { return os.Chmod(filepath.Join(f, "tls.key"), 0o644) }, "every user of this machine has access to tls.key"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			folder := t.TempDir()
			mustIssue(t, folder, node1)
			folder = filepath.Join(folder, "node_1")
			if err := tc.corrupt(folder); err != nil {
				t.Fatal(err)
			}
			if _, err := OpenCertificates(folder); err == nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%v; want %q", err, tc.want)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		mustIssue(t, folder, node1)
		<-time.After(certLifetime + time.Hour)
		if _, err := OpenCertificates(filepath.Join(folder, "node_1")); err == nil || !strings.Contains(err.Error(), "tls.crt expired on 2001-") {
			t.Errorf("after two years: got %v, want an error about the expired certificate", err)
		}
	})
}

func TestCertificateRenewedBeforeWatchIsLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		mustIssue(t, folder, node1)
		c := mustOpen(t, filepath.Join(folder, "node_1"))
		first := c.Expires()
		<-time.After(time.Minute)
		mustIssue(t, folder, node1)
		go c.Watch(t.Context(), func(time.Time, error) {})
		<-time.After(5 * certPollInterval)
		if !c.Expires().After(first) {
			t.Error("the old certificate is still in use")
		}
	})
}

// issueCurrentAndFuture issues two certificates for node_1, and returns their folders. The clock starts over in each
// synctest bubble. So in the next bubble, the first certificate is valid, and the second becomes valid after a minute.
func issueCurrentAndFuture(t *testing.T) (current, future string) {
	current, future = t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		mustIssue(t, current, node1)
		<-time.After(clockSlack + time.Minute)
		mustIssue(t, future, node1)
	})
	return current, future
}

func TestCertificateInstalledEarlyIsLoadedOnceValid(t *testing.T) {
	current, future := issueCurrentAndFuture(t)
	synctest.Test(t, func(t *testing.T) {
		folder := filepath.Join(current, "node_1")
		c := mustOpen(t, folder)
		first := c.Expires()
		if err := errors.Join(os.RemoveAll(folder), os.Rename(filepath.Join(future, "node_1"), folder)); err != nil {
			t.Fatal(err)
		}
		reports := make(chan error, 1000)
		go c.Watch(t.Context(), func(_ time.Time, err error) { reports <- err })
		<-time.After(2 * time.Minute)
		if !c.Expires().After(first) {
			t.Error("the old certificate is still in use")
		}
		if len(reports) != 2 || <-reports == nil || <-reports != nil {
			t.Error("want one report of the rejection, followed by one of the reload")
		}
	})
}

func TestWatchLoadsOnlyUsableCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder, other := t.TempDir(), t.TempDir()
		mustIssue(t, folder, node1)
		mustIssue(t, other, node1)
		nodeFolder := filepath.Join(folder, "node_1")
		c := mustOpen(t, nodeFolder)
		changes := make(chan error, 10)
		go c.Watch(t.Context(), func(_ time.Time, err error) { changes <- err })
		// expectReports waits for several polls and checks what Watch reported. "" stands for a successful reload.
		expectReports := func(want ...string) {
			t.Helper()
			<-time.After(5 * certPollInterval)
			synctest.Wait()
			var reports []error
			for len(changes) > 0 {
				reports = append(reports, <-changes)
			}
			if len(reports) != len(want) {
				t.Fatalf("Watch reported %v, want %q", reports, want)
			}
			for i, err := range reports {
				if (err == nil) != (want[i] == "") || err != nil && !strings.Contains(err.Error(), want[i]) {
					t.Errorf("Watch reported %v, want %q", err, want[i])
				}
			}
		}
		expectReports()
		first := c.Expires()
		mustIssue(t, folder, node1)
		expectReports("")
		if !c.Expires().After(first) {
			t.Error("the old certificate is still in use")
		}
		second := c.Expires()
		key, _ := os.ReadFile(filepath.Join(other, "node_1", "tls.key"))
		if err := os.WriteFile(filepath.Join(nodeFolder, "tls.key"), key, 0o600); err != nil {
			t.Fatal(err)
		}
		expectReports("do not match") // reported only once, although Watch polls several times
		os.Remove(filepath.Join(nodeFolder, "tls.key"))
		expectReports("tls.key is missing")
		if !c.Expires().Equal(second) {
			t.Error("the certificate in use has changed")
		}
		mustIssue(t, folder, node1)
		expectReports("")

		copied := t.TempDir()
		_, certificate, _, err := c.Copy(copied)
		if err = errors.Join(err, c.CheckNode(Use{PeerHosts: []string{"h1"}})); err != nil {
			t.Fatal(err)
		}
		before, _ := os.ReadFile(certificate)
		mustIssue(t, folder, Holder{"node_1", []string{"h2"}})
		expectReports("tls.crt is not valid for h1")
		if after, _ := os.ReadFile(certificate); !bytes.Equal(after, before) {
			t.Error("the copy was overwritten with a certificate for another host")
		}
		mustIssue(t, folder, node1)
		expectReports("")
		after, _ := os.ReadFile(certificate)
		if current, _ := os.ReadFile(filepath.Join(nodeFolder, "tls.crt")); !bytes.HasPrefix(after, current) || c.CAsChanged() {
			t.Errorf("the copy is not the certificate in use, or the CAs have changed: %v", c.CAsChanged())
		}
	})
}

// blockFile makes every attempt to replace a file fail, until the returned function puts the file back.
func blockFile(t *testing.T, path string) (restore func()) {
	t.Helper()
	if err := errors.Join(os.Rename(path, path+".saved"), os.Mkdir(path, 0o700)); err != nil {
		t.Fatal(err)
	}
	return func() {
		t.Helper()
		if err := errors.Join(os.Remove(path), os.Rename(path+".saved", path)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFailedCopyIsReportedAndRetried(t *testing.T) {
	current, future := issueCurrentAndFuture(t)
	synctest.Test(t, func(t *testing.T) {
		folder := filepath.Join(current, "node_1")
		c := mustOpen(t, folder)
		first := c.Expires()
		_, certificate, key, err := c.Copy(t.TempDir())
		if err = errors.Join(err, os.RemoveAll(folder), os.Rename(filepath.Join(future, "node_1"), folder)); err != nil {
			t.Fatal(err)
		}
		restore := blockFile(t, key)
		reports := make(chan error, 1000)
		go c.Watch(t.Context(), func(_ time.Time, err error) { reports <- err })
		<-time.After(2 * time.Minute)
		if !c.Expires().After(first) {
			t.Error("the failed copy blocked the renewal")
		}
		if len(reports) != 2 || errors.Is(<-reports, ErrEtcdCopy) || !errors.Is(<-reports, ErrEtcdCopy) {
			t.Error("want one report of the rejection, followed by one of the failed copy")
		}

		os.Remove(filepath.Join(folder, "tls.key")) // an unusable folder must not end the retries
		<-time.After(5 * certPollInterval)
		synctest.Wait()
		restore()
		<-time.After(5 * certPollInterval)
		if pair, err := tls.LoadX509KeyPair(certificate, key); err != nil || !pair.Leaf.NotAfter.Equal(c.Expires()) {
			t.Errorf("etcd's copy is not the certificate in use; error: %v", err)
		}
	})
}

func TestFailedCopyLeavesEtcdAMatchingKey(t *testing.T) {
	folder := t.TempDir()
	mustIssue(t, folder, node1)
	c := mustOpen(t, filepath.Join(folder, "node_1"))
	_, certificate, key, err := c.Copy(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	mustIssue(t, folder, node1)
	restore := blockFile(t, key)
	if err := c.reload(c.snapshot()); !errors.Is(err, ErrEtcdCopy) {
		t.Fatalf("reload = %v, want ErrEtcdCopy", err)
	}
	restore()
	if _, err := tls.LoadX509KeyPair(certificate, key); err != nil {
		t.Errorf("etcd cannot load its certificate: %v", err)
	}
}

// runHandshake performs a TLS handshake, and returns the error that each side saw.
func runHandshake(t *testing.T, server, client *tls.Config) (serverErr, clientErr error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	done := make(chan error, 1)
	go func() {
		a, err := l.Accept()
		if err == nil {
			defer a.Close()
			_, err = tls.Server(a, server).Write([]byte("x"))
		}
		done <- err
	}()
	b, err := tls.Dial("tcp", l.Addr().String(), client)
	if err == nil {
		defer b.Close()
		_, err = io.ReadFull(b, make([]byte, 1)) // in TLS 1.3, the client sees a refusal only when it reads
	}
	return <-done, err
}

func TestServerAsksClientsForCertificates(t *testing.T) {
	folder, other := t.TempDir(), t.TempDir()
	mustIssue(t, folder, node1, Holder{"alice", nil})
	mustIssue(t, other, Holder{"eve", nil})
	server := mustOpen(t, filepath.Join(folder, "node_1"))
	alice, eve := mustOpen(t, filepath.Join(folder, "alice")), mustOpen(t, filepath.Join(other, "eve"))
	noCert := alice.ClientConfig("h1")
	noCert.Certificates = nil
	foreignCert := eve.ClientConfig("h1")
	foreignCert.RootCAs = alice.current.Load().cas
	for _, tc := range []struct {
		name   string
		mutual bool
		client *tls.Config
		want   string
	}{
		{"certificate from the server's CA", true, alice.ClientConfig("h1"), ""},
		{"no certificate", true, noCert, "didn't provide a certificate"},
		{"certificate from another CA", true, foreignCert, `the certificate of "eve"`},
		{"no certificate, and none is needed", false, noCert, ""},
	} {
		serverErr, clientErr := runHandshake(t, server.ServerConfig(tc.mutual, "http/1.1"), tc.client)
		if tc.want == "" && (serverErr != nil || clientErr != nil) || tc.want != "" && (serverErr == nil || clientErr == nil || !strings.Contains(serverErr.Error(), tc.want)) {
			t.Errorf("%s: server error %v, client error %v; want server error %q", tc.name, serverErr, clientErr, tc.want)
		}
	}
	if _, err := runHandshake(t, server.ServerConfig(false), alice.ClientConfig("h2")); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("connecting with the wrong server name: got %v, want a HostnameError", err)
	}
}

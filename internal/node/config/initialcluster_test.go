package config

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestParseMembers(t *testing.T) {
	for _, tc := range []struct{ text, want string }{
		{"", "[]"},
		{"n1=http://127.0.0.1:2380", "[{n1 127.0.0.1 2380 false}]"},
		{"n1=http://a.example:2380, n2=http://[::1]:2381/", "[{n1 a.example 2380 false} {n2 ::1 2381 false}]"},
		{"n1=https://a:2380", "[{n1 a 2380 true}]"},
		{"n1=https://a:2380,n2=http://b:2380", `! nodes "n1" and "n2" mix http:// and https://: give all nodes the same scheme`},
		{"n1=http://a:2380,n1=http://b:2380", `! node "n1" is listed twice`},
		{"n1=http://a:2380,", "[{n1 a 2380 false}]"},
		{" n1 = http://a:2380 ,, n2=HTTP://b:2380\nn3=http://c:2380 ", "[{n1 a 2380 false} {n2 b 2380 false} {n3 c 2380 false}]"},
		{"n1=http://a:2380,n2=http://a:2380", `! nodes "n1" and "n2" have the same address, a:2380: give each its own`},
		{"http://a:2380", "! http://a:2380: write name=http://host:2380, with commas between nodes"},
		{"n/1=http://a:2380", "! n/1=http://a:2380: a name is 1 to 63 characters from A-Z a-z 0-9 . _ -"},
		{"n1=a:2380", "! n1=a:2380: the address must begin with http://: write n1=http://a:2380"},
		{"n1=http://a", "! n1=http://a: write n1=http://a:2380"},
		{"n1=https://a", "! n1=https://a: write n1=https://a:2380"},
		{"n1=a", "! n1=a: the address must begin with http://: write n1=http://a:2380"},
		{"n1=http://::1", "! n1=http://::1: write n1=http://[::1]:2380"},
		{"n1=http://a:0", "! n1=http://a:0: a port is a number from 1 to 65535"},
		{"n1=http://0.0.0.0:2380", "! n1=http://0.0.0.0:2380: nobody can connect to this address; to listen on all interfaces use -bind"},
		{"n1=http://a:2380/path", "! n1=http://a:2380/path: a port is a number from 1 to 65535"},
	} {
		list, err := parseMembers(tc.text)
		got := fmt.Sprint(list)
		if err != nil {
			got = "! " + err.Error()
		}
		if got != tc.want {
			t.Errorf("parseMembers(%q)\n gives %s\n want  %s", tc.text, got, tc.want)
		}
	}
}

func TestBindFollowsInitialCluster(t *testing.T) {
	for line, want := range map[string]string{
		"-name n1 -initialCluster n1=http://10.1.2.3:2380":                   "10.1.2.3",
		"-name n1 -initialCluster n1=http://h1:2380":                         "",
		"-name n1 -initialCluster n1=http://h1:2380 -bind 10.1.2.3":          "10.1.2.3",
		"-name n1 -initialCluster n1=http://10.1.2.3:2380 -host 127.0.0.1":   "127.0.0.1",
		"-name n1 -initialCluster n1=http://10.1.2.3:2380 -bind=127.0.0.1":   "127.0.0.1",
		"-name n1 -initialCluster n1=http://10.1.2.3:2380 -bind= -port 8001": "10.1.2.3",
	} {
		c, err := parse(splitArgs(line), nil, fakeFiles{}.read)
		if err != nil || c.Bind != want {
			t.Errorf("Parse(%s): listens on %q, %v; want %q", line, c.Bind, err, want)
		}
	}
}

func TestHostAndPeerPortFollowInitialCluster(t *testing.T) {
	const three = "n1=http://a:2380,n2=http://b:2381,n3=http://c:2380"
	for line, want := range map[string]string{
		"-name n2 -initialCluster " + three:                      "b 2381",
		"-name n2 -host h -initialCluster " + three:              "h 2381",
		"-name n2 -etcd-peer-port 2381 -initialCluster " + three: "b 2381",
		"-name n2 -etcd-peer-port 2380 -initialCluster " + three: "-etcd-peer-port 2380: -initialCluster sets this node's etcd peer port to 2381: use the same port in both flags",
		"-name n2 -port 2381 -initialCluster " + three:           "-etcd-peer-port 2381: -port is set to the same port; each listener needs a port of its own",
		"-name n4 -initialCluster n1=http://a:1":                 `-initialCluster n1=http://a:1: does not name this node, "n4": add it to the list, or set -name to this node's name in the list`,
		"-add -initialCluster n1=http://a:1":                     "-add true: -initialCluster must list this node and at least one node of the cluster to join",
	} {
		c, err := parse(splitArgs(line), nil, fakeFiles{}.read)
		got := fmt.Sprint(c.Host, " ", c.EtcdPeerPort)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("Parse(%s)\n got   %s\n want  %s", line, got, want)
		}
	}
}

func FuzzMembers(f *testing.F) {
	f.Add("n1=http://a:2380, n2=http://[::1]:2381/")
	f.Add("n1=https://a:2380")
	f.Add("n1 = a,;\n=")
	f.Fuzz(func(t *testing.T, text string) {
		list, err := parseMembers(text)
		if err != nil {
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("error %q has several lines, want one", err)
			}
			return
		}
		var formatted []string
		for _, m := range list {
			scheme := "http"
			if m.TLS {
				scheme = "https"
			}
			formatted = append(formatted, fmt.Sprintf("%s=%s://%s", m.Name, scheme, net.JoinHostPort(m.Host, strconv.Itoa(m.Port))))
		}
		if reparsed, err := parseMembers(strings.Join(formatted, ",")); err != nil || !slices.Equal(reparsed, list) {
			t.Errorf("parseMembers(%q) = %v, but formatting and parsing that list gives %v, %v", text, list, reparsed, err)
		}
	})
}

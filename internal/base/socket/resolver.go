package socket

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// Resolver returns a resolver with the results of Dial, to be the process's default. etcd takes no dialer for the
// connections between voters, and its own gives up after 3 s.
func Resolver() *net.Resolver {
	return resolverOf(func(ctx context.Context, question string) ([]netip.Addr, error) {
		settings, _ := os.ReadFile("/etc/resolv.conf") // the search domains are among its words
		return names.lookUp(ctx, names.hostOf(question, strings.Fields(string(settings))))
	})
}

// hostOf returns the known name behind a question, or else the question. Package net appends a dot, and perhaps one of
// the search domains.
func (b *book) hostOf(question string, domains []string) string {
	name := strings.TrimSuffix(question, ".")
	for _, domain := range append([]string{""}, domains...) {
		if host := strings.TrimSuffix(name, "."+strings.TrimSuffix(domain, ".")); b.get(host).hasResult() {
			return host
		}
	}
	return question
}

type lookupFunc func(ctx context.Context, question string) ([]netip.Addr, error)

// resolverOf returns a resolver that calls f in place of a nameserver. Package net has no simpler hook.
func resolverOf(f lookupFunc) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		client, server := net.Pipe()
		go answer(ctx, server, f)
		return client, nil
	}}
}

// answer answers one question. As over TCP, each message follows its length (RFC 1035, section 4.2.2).
func answer(ctx context.Context, c net.Conn, f lookupFunc) {
	defer c.Close()
	var length uint16
	if binary.Read(c, binary.BigEndian, &length) != nil {
		return
	}
	text, _ := io.ReadAll(io.LimitReader(c, int64(length))) // Unpack refuses a part
	var m dnsmessage.Message
	if m.Unpack(text) != nil || len(m.Questions) != 1 {
		return
	}
	q := m.Questions[0]
	addresses, err := f(ctx, q.Name.String())
	m.Response, m.RecursionAvailable = true, true
	if err != nil && !isNotFound(err) {
		m.RCode = dnsmessage.RCodeServerFailure
	}
	header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
	for _, a := range addresses {
		switch {
		case a.Is4() && q.Type == dnsmessage.TypeA:
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: a.As4()}})
		case a.Is6() && q.Type == dnsmessage.TypeAAAA:
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AAAAResource{AAAA: a.As16()}})
		}
	}
	if text, err = m.Pack(); err == nil {
		_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
	}
}

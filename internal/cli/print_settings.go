package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/packaging"
)

// A printing fills a cluster into the files of packaging/. Each result has the page, and TLS if the nodes do.
type printing struct {
	members     []apitypes.Member
	tls, tokens bool
	caFile      string
}

func (p printing) caddy() string {
	var nodes []string
	for _, m := range p.members {
		nodes = append(nodes, m.Address)
	}
	text := from(packaging.Caddy, "# Caddy 2.")
	defaults := map[string]string{"NODES": strings.Join(nodes, " "), "UI": "on", "ADMIN": "localhost:2019"}
	if p.tls {
		defaults["SCHEME"], defaults["PORT"], defaults["TLS"] = "https", "8443", "on"
		text = replaceAll(text, `(?m)^(# BALANCER_CERTS|\ttls_client_auth) .*\n`, "")
		text = replaceAll(text, `\{\$BALANCER_CERTS:.*`, p.caFile)
	}
	for name, value := range defaults {
		text = replaceAll(text, `(\{\$BALANCER_`+name+`:)[^}]*`, "${1}"+value)
		text = replaceAll(text, `(# BALANCER_`+name+` +)\w+;`, "${1}"+value+";")
	}
	return p.balancerHead("/etc/caddy/Caddyfile", "/etc/caddy/site/tls.crt and tls.key") + text
}

func (p printing) nginx() string {
	text := strings.ReplaceAll(from(packaging.Nginx, "# Debian gives"), "#page ", "")
	text = strings.Replace(text, "_tries 3;", fmt.Sprint("_tries ", len(p.members), ";"), 1)
	if p.tls {
		text = strings.NewReplacer("#tls ", "", "listen 8080;", "listen 8443 ssl;", "proxy_pass http:", "proxy_pass https:", printedCAFile, p.caFile).Replace(text)
	}
	return p.balancerHead("/etc/nginx/conf.d/estorajed.conf", "/etc/nginx/site/tls.crt and tls.key") + p.withMembers(text)
}

func (p printing) haproxy() string {
	text := strings.ReplaceAll(from(packaging.HAProxy, "global\n"), "#page ", "")
	if p.tls {
		text = strings.NewReplacer("#tls ", "", "\tbind :8080\n", "", printedCAFile, p.caFile).Replace(text)
	}
	return p.balancerHead("/etc/haproxy/haproxy.cfg", "/etc/haproxy/site.pem, both in that one file") + p.withMembers(text)
}

func (p printing) prometheus() string {
	head := "# Written by 'estorajed print'. Save this as /etc/prometheus/prometheus.yml.\n"
	text := replaceAll(packaging.Prometheus, `(?m)^  # If .* uncomment .*\n`, "")
	text = strings.Replace(text, "10.0.0.9:2019", "localhost:2019", 1)
	if p.tls {
		head += p.caLine()
		text = strings.NewReplacer("#tls_config:", "tls_config:", "url: http:", "url: https:", "/etc/prometheus/estorajed-ca.crt", p.caFile).Replace(text)
	}
	if p.tokens {
		head += "# /etc/prometheus/estorajed.token must hold a token: estorajed token prometheus -metrics\n"
		text = strings.ReplaceAll(text, "#authorization:", "authorization:")
	}
	return head + "#\n" + p.withMembers(text)
}

// balancerHead says where a balancer's settings go, and which files they need.
func (p printing) balancerHead(file, certificate string) string {
	head := "# Written by 'estorajed print'. Save this as " + file + ", and print it anew when the nodes change.\n"
	if p.tls {
		head += "# The balancer's own certificate and key go to " + certificate + ".\n" +
			"# Bring them, or run 'estorajed certs -certs=site balancer=ADDRESS'. Never sign them with the cluster's CA.\n" + p.caLine()
	}
	return head + "#\n"
}

func (p printing) caLine() string {
	return "# " + p.caFile + " must hold the cluster's CA: estorajed print ca\n"
}

// exampleNode matches a line with one of the files' three nodes, and in YAML the rest of its entry.
var exampleNode = regexp.MustCompile(`(?m)^.*10\.0\.0\.[123]:8000.*\n(?: {8}.*\n)*`)

// withMembers repeats the first node's lines for each member, and drops those of the other two.
func (p printing) withMembers(text string) string {
	return exampleNode.ReplaceAllStringFunc(text, func(lines string) string {
		var all strings.Builder
		if strings.Contains(lines, "10.0.0.1:") {
			for _, m := range p.members {
				all.WriteString(strings.NewReplacer("10.0.0.1:8000", m.Address, "node_1", m.Name).Replace(lines))
			}
		}
		return all.String()
	})
}

// from cuts off the start of a file, which says how to fill it in by hand.
func from(file, start string) string { return file[strings.Index(file, start):] }

func replaceAll(text, pattern, replacement string) string {
	return regexp.MustCompile(pattern).ReplaceAllString(text, replacement)
}

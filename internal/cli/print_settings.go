package cli

import (
	"regexp"
	"strings"

	"github.com/estorajed/estorajed/packaging"
)

// A printing fills a cluster into the files of packaging/. Each result has the page, and TLS if the nodes do.
type printing struct {
	roster
	tls, tokens bool
	caFile      string
}

func (p printing) caddy() string {
	text := from(packaging.Caddy, "# Caddy 2.")
	defaults := map[string]string{"NODES": p.addresses(), "UI": "on", "ADMIN": "localhost:2019"}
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
	if p.hasIPv6() {
		text = strings.Replace(text, "\tlisten 8080;\n", "\tlisten 8080;\n\tlisten [::]:8080;\n", 1)
	}
	if p.tls {
		text = strings.NewReplacer("#tls ", "", "8080;", "8443 ssl;", "proxy_pass http:", "proxy_pass https:", printedCAFile, p.caFile).Replace(text)
	}
	return p.balancerHead("/etc/nginx/conf.d/estorajed.conf", "/etc/nginx/site/tls.crt and tls.key") + p.withNodes("nginx", text, exampleNodes)
}

func (p printing) haproxy() string {
	text := strings.ReplaceAll(from(packaging.HAProxy, "global\n"), "#page ", "")
	if p.tls {
		text = strings.NewReplacer("#tls ", "", "\tbind :8080\n", "", printedCAFile, p.caFile).Replace(text)
	}
	if p.hasIPv6() {
		text = replaceAll(text, `(?m)^\tbind :(\d+)`, "\tbind :::$1 v4v6")
	}
	return p.balancerHead("/etc/haproxy/haproxy.cfg", "/etc/haproxy/site.pem, both in that one file") + p.withNodes("haproxy", text, exampleNodes)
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
	return head + p.rosterLines() + p.withNodes("prometheus", text, exampleNodes)
}

// balancerHead says where a balancer's settings go, and which files they need.
func (p printing) balancerHead(file, certificate string) string {
	head := "# Written by 'estorajed print'. Save this as " + file + ".\n"
	if p.tls {
		head += "# The balancer's own certificate and key go to " + certificate + ".\n" +
			"# Bring them, or run 'estorajed certs -certs=site balancer=ADDRESS'. Never sign them with the cluster's CA.\n" + p.caLine()
	}
	return head + p.rosterLines()
}

func (p printing) rosterLines() string {
	return "# With this line, 'estorajed print -update' and estorajed-follow.timer keep the nodes current. Your edits stay.\n" + p.line() + "\n#\n"
}

func (p printing) caLine() string {
	return "# " + p.caFile + " must hold the cluster's CA: estorajed print ca\n"
}

// from cuts off the start of a file, which says how to fill it in by hand.
func from(file, start string) string { return file[strings.Index(file, start):] }

func replaceAll(text, pattern, replacement string) string {
	return regexp.MustCompile(pattern).ReplaceAllString(text, replacement)
}

// exampleNodes are those of the files in packaging/.
var exampleNodes = parseRoster("# estorajed cluster : node_1=http://10.0.0.1:8000 node_2=http://10.0.0.2:8000 node_3=http://10.0.0.3:8000")

func (r roster) addresses() string {
	var list []string
	for _, n := range r.nodes {
		list = append(list, n.Address)
	}
	return strings.Join(list, " ")
}

func (r roster) hasIPv6() bool { return strings.Contains(r.addresses(), "[") }

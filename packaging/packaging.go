// Package packaging embeds the shipped settings for balancers and Prometheus. 'estorajed print' fills them in.
package packaging

import _ "embed"

// The files, as the Debian package installs them.
var (
	//go:embed Caddyfile
	Caddy string
	//go:embed nginx.conf
	Nginx string
	//go:embed haproxy.cfg
	HAProxy string
	//go:embed deb/prometheus.yml
	Prometheus string
)

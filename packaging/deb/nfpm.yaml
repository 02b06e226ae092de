# The contents of the package. Paths are relative to the repository root. 'make deb' creates the files in bin/deb.
name: estorajed
arch: $ARCH
version: $UPSTREAM
version_schema: none
release: $REVISION
section: database
priority: optional
maintainer: estorajed developers <estorajed@users.noreply.github.com>
homepage: https://github.com/estorajed/estorajed
description: |
  key-value store that needs nothing but curl
  estorajed keeps each key in a file of its own and serves it over HTTP, on one
  machine or on several behind a plain load balancer. A write is acknowledged
  when it is on stable storage at a majority of the key's replicas.
  .
  Installing starts nothing: 'estorajed init' makes the first node of a
  cluster, and 'estorajed join' each further one. The manual begins at
  /usr/share/doc/estorajed/packaging/README.md.
umask: 0o022
depends: [systemd]
contents:
  - {src: bin/deb/estorajed, dst: /usr/bin/estorajed, file_info: {mode: 0755}}
  - {src: estorajed.service, dst: /lib/systemd/system/estorajed.service, file_info: {mode: 0644}}
  - {src: packaging/deb/estorajed-backup.service, dst: /lib/systemd/system/estorajed-backup.service, file_info: {mode: 0644}}
  - {src: packaging/deb/estorajed-backup.timer, dst: /lib/systemd/system/estorajed-backup.timer, file_info: {mode: 0644}}
  - {src: packaging/deb/backup, dst: /usr/libexec/estorajed/backup, file_info: {mode: 0755}}
  - {src: packaging/deb/backup.env, dst: /usr/share/estorajed/backup.env, file_info: {mode: 0644}}
  - {src: packaging/deb/estorajed-follow.service, dst: /lib/systemd/system/estorajed-follow.service, file_info: {mode: 0644}}
  - {src: packaging/deb/estorajed-follow.timer, dst: /lib/systemd/system/estorajed-follow.timer, file_info: {mode: 0644}}
  - {src: packaging/deb/follow, dst: /usr/libexec/estorajed/follow, file_info: {mode: 0755}}
  - {src: packaging/playbook.yml, dst: /usr/share/estorajed/playbook.yml, file_info: {mode: 0644}}
  - {src: packaging/compose.yml, dst: /usr/share/estorajed/compose.yml, file_info: {mode: 0644}}
  - {src: packaging/statefulset.yml, dst: /usr/share/estorajed/statefulset.yml, file_info: {mode: 0644}}
  - {src: packaging/deb/sysusers.conf, dst: /usr/lib/sysusers.d/estorajed.conf, file_info: {mode: 0644}}
  - {src: packaging/deb/tmpfiles.conf, dst: /usr/lib/tmpfiles.d/estorajed.conf, file_info: {mode: 0644}}
  # tmpfiles.conf copies this file to /etc/estorajed/estorajed.yaml. Everybody edits that copy, so shipping it as a
  # conffile would interrupt upgrades with a prompt.
  - {src: packaging/deb/estorajed.yaml, dst: /usr/share/estorajed/estorajed.yaml, file_info: {mode: 0644}}
  - {src: packaging/deb/completion.bash, dst: /usr/share/bash-completion/completions/estorajed, file_info: {mode: 0644}}
  - {src: packaging/deb/completion.zsh, dst: /usr/share/zsh/vendor-completions/_estorajed, file_info: {mode: 0644}}
  - {src: packaging/Caddyfile, dst: /usr/share/estorajed/Caddyfile, file_info: {mode: 0644}}
  - {src: packaging/nginx.conf, dst: /usr/share/estorajed/nginx.conf, file_info: {mode: 0644}}
  - {src: packaging/haproxy.cfg, dst: /usr/share/estorajed/haproxy.cfg, file_info: {mode: 0644}}
  - {src: dashboards/grafana/*.json, dst: /usr/share/estorajed/grafana/, file_info: {mode: 0644}}
  - {src: dashboards/prometheus/rules.yml, dst: /usr/share/estorajed/prometheus/rules.yml, file_info: {mode: 0644}}
  - {src: packaging/deb/prometheus.yml, dst: /usr/share/estorajed/prometheus/prometheus.yml, file_info: {mode: 0644}}
  - {src: bin/deb/estorajed.8.gz, dst: /usr/share/man/man8/estorajed.8.gz, file_info: {mode: 0644}}
  # The manual keeps the layout of the repository, so that its links resolve. Compressed pages would break them.
  - {src: packaging/README.md, dst: /usr/share/doc/estorajed/packaging/README.md, file_info: {mode: 0644}}
  - {src: packaging/docs/*.md, dst: /usr/share/doc/estorajed/packaging/docs/, file_info: {mode: 0644}}
  - {src: packaging/docs/setup/*.md, dst: /usr/share/doc/estorajed/packaging/docs/setup/, file_info: {mode: 0644}}
  - {src: packaging/docs/use/*.md, dst: /usr/share/doc/estorajed/packaging/docs/use/, file_info: {mode: 0644}}
  - {src: packaging/docs/operate/*.md, dst: /usr/share/doc/estorajed/packaging/docs/operate/, file_info: {mode: 0644}}
  - {src: packaging/docs/reference/*.md, dst: /usr/share/doc/estorajed/packaging/docs/reference/, file_info: {mode: 0644}}
  - {src: dashboards/*.md, dst: /usr/share/doc/estorajed/dashboards/, file_info: {mode: 0644}}
  - {src: ../../../estorajed/Caddyfile, dst: /usr/share/doc/estorajed/packaging/Caddyfile, type: symlink}
  - {src: ../../../estorajed/nginx.conf, dst: /usr/share/doc/estorajed/packaging/nginx.conf, type: symlink}
  - {src: ../../../estorajed/haproxy.cfg, dst: /usr/share/doc/estorajed/packaging/haproxy.cfg, type: symlink}
  - {src: ../../../estorajed/playbook.yml, dst: /usr/share/doc/estorajed/packaging/playbook.yml, type: symlink}
  - {src: ../../../estorajed/compose.yml, dst: /usr/share/doc/estorajed/packaging/compose.yml, type: symlink}
  - {src: ../../../estorajed/statefulset.yml, dst: /usr/share/doc/estorajed/packaging/statefulset.yml, type: symlink}
  - {src: packaging/deb/copyright, dst: /usr/share/doc/estorajed/copyright, file_info: {mode: 0644}}
  - {src: bin/deb/modules.gz, dst: /usr/share/doc/estorajed/modules.gz, file_info: {mode: 0644}}
  - {src: bin/deb/changelog.Debian.gz, dst: /usr/share/doc/estorajed/changelog.Debian.gz, file_info: {mode: 0644}}
  - {src: packaging/deb/lintian-overrides, dst: /usr/share/lintian/overrides/estorajed, file_info: {mode: 0644}}
scripts:
  postinstall: packaging/deb/postinst
  preremove: packaging/deb/prerm
  postremove: packaging/deb/postrm
deb:
  compression: gzip # xz takes a minute, and saves 1 MB

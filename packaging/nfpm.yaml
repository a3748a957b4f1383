# What a package holds; `make packages` builds deb and rpm from it, with VERSION, ARCH and SHARE set.
name: regent
arch: ${ARCH}
platform: linux
version: ${VERSION}
release: "1"
section: database
priority: optional
maintainer: Regent's developers <regent@users.noreply.github.com>
description: |
  PostgreSQL high availability, explained
  An agent beside each PostgreSQL keeps one writable primary alive through crashes,
  freezes and partitions. It reads a patroni.yml, speaks Patroni's REST API and
  command line, and needs no other cluster: its store can be in the agents.
vendor: Regent
homepage: https://github.com/pgregent/regent
license: Apache-2.0

contents:
  - {src: "${SHARE}/regent", dst: /usr/bin/regent, expand: true, file_info: {mode: 0755}}
  - {src: "${SHARE}/regent-keeper", dst: /usr/bin/regent-keeper, expand: true, file_info: {mode: 0755}}
  - {src: docs/examples/regent.service, dst: /usr/lib/systemd/system/regent.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-pgbouncer.service, dst: /usr/lib/systemd/system/regent-pgbouncer.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-pgbouncer@.service, dst: /usr/lib/systemd/system/regent-pgbouncer@.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-pool@.service, dst: /usr/lib/systemd/system/regent-pool@.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-router@.service, dst: /usr/lib/systemd/system/regent-router@.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-witness.service, dst: /usr/lib/systemd/system/regent-witness.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-backup.service, dst: /usr/lib/systemd/system/regent-backup.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-backup.timer, dst: /usr/lib/systemd/system/regent-backup.timer, file_info: {mode: 0644}}
  - {src: docs/examples/regent-backup-first.service, dst: /usr/lib/systemd/system/regent-backup-first.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-backup-overdue.service, dst: /usr/lib/systemd/system/regent-backup-overdue.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-backup-overdue.timer, dst: /usr/lib/systemd/system/regent-backup-overdue.timer, file_info: {mode: 0644}}
  - {src: docs/examples/regent-backup-verify.service, dst: /usr/lib/systemd/system/regent-backup-verify.service, file_info: {mode: 0644}}
  - {src: docs/examples/regent-backup-verify.timer, dst: /usr/lib/systemd/system/regent-backup-verify.timer, file_info: {mode: 0644}}
  - {src: packaging/needrestart.conf, dst: /etc/needrestart/conf.d/regent.conf, type: config|noreplace, file_info: {mode: 0644}}
  - {src: docs/examples, dst: /usr/share/doc/regent/examples, type: tree}
  - {src: packaging/monitoring, dst: /usr/share/regent/monitoring, type: tree}
  - {src: "${SHARE}/manual/*.md", dst: /usr/share/doc/regent/, expand: true, file_info: {mode: 0644}}
  - {src: "${SHARE}/manual/reference", dst: /usr/share/doc/regent/reference, type: tree, expand: true}
  # All licences are in this one file, because a slim image keeps no other of that directory.
  - {src: "${SHARE}/copyright", dst: /usr/share/doc/regent/copyright, expand: true, file_info: {mode: 0644}}
  - {src: "${SHARE}/man/*", dst: /usr/share/man/man1/, expand: true}
  - {src: "${SHARE}/bash", dst: /usr/share/bash-completion/completions/regent, expand: true}
  - {src: "${SHARE}/zsh", dst: /usr/share/zsh/vendor-completions/_regent, expand: true}
  - {src: "${SHARE}/fish", dst: /usr/share/fish/vendor_completions.d/regent.fish, expand: true}

scripts:
  postinstall: packaging/scripts/postinstall.sh
  preremove: packaging/scripts/preremove.sh
  postremove: packaging/scripts/postremove.sh

overrides:
  deb:
    depends: [adduser, procps] # the units reload by /bin/kill
    recommends: [postgresql]
    suggests: [iproute2, iputils-arping]
  rpm:
    depends: [shadow-utils, util-linux, /usr/sbin/update-alternatives]
    recommends: [postgresql-server]

deb:
  triggers:
    interest_noawait: [/usr/bin/patronictl]

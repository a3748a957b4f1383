# The description of a cluster. To change it, run `regent init` again with new hosts or options, or after
# you have edited this file. Then run `regent join` with each archive that has changed.
name: shop-dr
id: Y3HNMRIAPYL4X4LHHDVQ6AFA26
hosts:
  - name: pg4
    address: 10.0.0.14
    voter: true
clients: [10.0.0.0/24]
ports: {postgres: 5432, rest: 8008, raft: 2222}
creation:
  database: shop
  user: shop
  locale: C.UTF-8
backups:
  to: /srv/backup
  stanza: shop
certificate_days: 730
standby_of:
  dir: ../shop
  name: shop
  id: TYOSWD4DLVSLBS3E32MS5IUCKD
  addresses: [10.0.0.11, 10.0.0.12, 10.0.0.13]
  ports: {postgres: 5432, rest: 8008, raft: 2222}
postgresql:
  parameters:
    shared_buffers: 64MB
    log_line_prefix: '%m [%p] '
    jit: off
  pg_hba:
    - hostssl shop all 10.8.0.0/16 reject
tags:
  clonefrom: "true"
watchdog:
  mode: off
regent:
  backup:
    max_age: 100h
pgbackrest:
  repo1-retention-full: "30"
  exclude:
    - junk/
    - more/
backup_timer:
  OnCalendar:
    - Sun 03:00
    - Wed 03:00
  RandomizedDelaySec: 10min

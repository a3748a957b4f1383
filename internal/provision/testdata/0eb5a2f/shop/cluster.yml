# The description of a cluster. To change it, run `regent init` again with new hosts or options, or after
# you have edited this file. Then run `regent join` with each archive that has changed.
name: shop
id: TYOSWD4DLVSLBS3E32MS5IUCKD
hosts:
  - name: pg1
    address: 10.0.0.11
    tags: {noloadbalance: true}
    postgresql: {parameters: {work_mem: 8MB}, pg_hba: [hostssl shop reports 10.9.0.0/16 scram-sha-256]}
    voter: true
  - name: pg2
    address: 10.0.0.12
    voter: true
  - name: pg3
    address: 10.0.0.13
    voter: true
clients: [10.0.0.0/24]
ports: {postgres: 5432, rest: 8008, raft: 2222}
creation:
  database: shop
  user: shop
  locale: C.UTF-8
backups:
  to: /srv/backup
certificate_days: 730
postgresql:
  parameters: {shared_buffers: 64MB, log_line_prefix: '%m [%p] ', jit: off}
  pg_hba: [hostssl shop all 10.8.0.0/16 reject]
tags: {clonefrom: true}
watchdog: {mode: off}
pgbackrest: {repo1-retention-full: 30, exclude: [junk/, more/]}
backup_timer: {OnCalendar: ['Sun 03:00', 'Wed 03:00'], RandomizedDelaySec: 10min}
regent: {backup: {max_age: 100h}}

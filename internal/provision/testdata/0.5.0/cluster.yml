# The description of a cluster. To change it, run `regent init` again with new hosts or options, or after
# you have edited this file. Then run `regent join` with each archive that has changed.
name: shop
id: B3LITCQYIGUGIBPI4W5V6ACGOR
hosts:
  - name: pg1
    address: 10.0.0.11
    voter: true
  - name: pg2
    address: 10.0.0.12
    voter: true
  - name: w
    address: 10.0.0.13
    witness: true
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

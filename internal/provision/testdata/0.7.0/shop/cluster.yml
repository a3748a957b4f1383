# The description of a cluster. To change it, edit this file, or run `regent init` again with new hosts or
# options. Then run `regent apply`.
name: shop
id: PBYB6APIMZFNSE2PDBFFSX26OO
hosts:
  - name: pg1
    address: 10.0.0.11
    voter: true
  - name: pg2
    address: 10.0.0.12
    ssh: admin@pg2.example.com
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
  full_on: Wed,Sun
  verify_in: /srv/verify
  verify_on: Tue
  encrypted: true
pool: true
pool_port: 6544
pool_size: 33
takeover_after: 7
certificate_days: 730
ssh_user: ops
app_hosts: [10.0.0.20]
monitoring_hosts: [mon.example.com]

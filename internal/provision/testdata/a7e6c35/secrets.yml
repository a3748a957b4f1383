# The cluster's passwords. `regent init` copies them into the hosts' archives, and never changes one.
application: IVVNMFYFARDCP75T5WSN7GCBQC
superuser: RFVCR37ECIC4CVV34UREP7I4TK
replication: UOFCKG5G63I5D5WBZ5GERZO6Q3
rest: L5XMR2ETITDS7B5KEYP46I545V
raft: 22JLBDLX3HE4WZYJDCRJCVTACF

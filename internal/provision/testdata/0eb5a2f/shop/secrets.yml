# The cluster's passwords. `regent init` copies them into the hosts' archives.
application: EMNDFWRQYNSASZ3WV2YZTJT5VX
superuser: L6WH7P6TVA3GPL2GPMHFJ2XD6W
replication: P7P3UETB5PQZSU5CU5RAIQYT2P
rest: P2AA7OF6MVGEDWRIICO6BGZVSY
raft: 4GHTVCINN3AQUTRTFDPNHLGMQU

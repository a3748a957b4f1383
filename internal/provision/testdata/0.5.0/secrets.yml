# The cluster's passwords. `regent init` copies them into the hosts' archives, and never changes one.
application: AIYR47LANCWVE6DK3M37CNTQKB
superuser: WTEWY7VOUVTV6KBIZ6KJLUTGD2
replication: WKLTMQWW6MQUJDWGUCYOBMMCRF
rest: X7VMURGYEBT245677HOS4GZKBU
raft: EXGYSZRDEQSD6URYMQ7DXKQL7G

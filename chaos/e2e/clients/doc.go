// Package clients has only tests. They check that what users put in front of a cluster follows the primary, as
// docs/connect.md describes. HAProxy polls the members' REST API, configured as in Patroni's example. A multi-host DSN
// asks the servers directly. The tests also cover callbacks and the hooks around a promotion.
//
// vip-manager is not tested. Debian's 1.0.2 speaks only etcd's v2 API, which shows neither Patroni's etcd3 keys nor
// Regent's, and it is built without Consul.
package clients

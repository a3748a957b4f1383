package consul

import (
	"github.com/pgregent/regent/dcs"
)

// book is the advice for Consul's errors and timeouts.
var book = dcs.AdviceBook{Section: "consul", Scheme: "consul.scheme", Own: []dcs.Advice{
	{Texts: []string{"No cluster leader"},
		Do: "Consul needs a majority of its servers: start the others; `consul operator raft list-peers` shows who leads"},
	{Texts: []string{"No known Consul servers", "No path to datacenter"},
		Do: "this Consul agent knows no server: join it to them, or correct consul.dc"},
	{Texts: []string{"ACL not found"}, Do: "Consul doesn't know consul.token: correct it, and reload"},
	{Texts: []string{"Permission denied", "may not read all keys"},
		Do: `consul.token needs a policy with key_prefix of the cluster's directory and session_prefix "", both "write"`},
	{Texts: []string{"context deadline exceeded", "Client.Timeout exceeded"},
		Do: "no answer in time: Consul lacks a majority, is overloaded or is unreachable; `consul operator raft list-peers` shows which"},
}}

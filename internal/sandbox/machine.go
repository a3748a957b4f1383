package sandbox

import (
	"net"
	"os/exec"
	"strconv"
)

// Machine is a host with its own address, on which a member or a store's server runs. Package testbed implements it.
type Machine interface {
	// Addr returns the host's IP address, which this process can reach too.
	Addr() string
	// Clients returns the network that connections to the host come from, in the syntax of pg_hba.conf.
	Clients() string
	// Start starts a command on the host, like cmd.Start.
	Start(cmd *exec.Cmd) error
}

// here is the local host, on the loopback interface.
type here struct{}

func (here) Addr() string              { return "127.0.0.1" }
func (here) Clients() string           { return "127.0.0.1/32" }
func (here) Start(cmd *exec.Cmd) error { return cmd.Start() }

// at formats a port of a host as host:port.
func at(m Machine, port int) string { return net.JoinHostPort(m.Addr(), strconv.Itoa(port)) }

// ownAddress returns the address from which this process reaches a host. It sends no packet.
func ownAddress(m Machine) string {
	conn, err := net.Dial("udp", at(m, lowestPort))
	if err != nil {
		return m.Clients()
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).IP.String()
}

// Machine returns the host that the node runs on.
func (n *Node) Machine() Machine { return n.machine }

// Ports returns the node's ports for PostgreSQL, the REST API and Raft. They are unique in the cluster, even across
// hosts.
func (n *Node) Ports() (postgres, rest, raft int) { return n.port, n.restPort, n.raftPort }

// Disk is a directory of a node that can be a file system of its own.
type Disk string

// The disks.
const (
	DataDisk    Disk = "data"    // PostgreSQL's data directory
	WALDisk     Disk = "wal"     // the pg_wal that initdb or a base backup makes
	JournalDisk Disk = "journal" // the agent's journal
	RaftDisk    Disk = "raft"    // the embedded store's data
)

package plan

import (
	"fmt"
	"slices"
	"time"
)

const (
	pendingFile    = "pending.yml"
	pendingComment = "# What `regent apply` has yet to finish. Do not edit.\n"
)

// Pending is the work that a comparison of the hosts with the plan can't find.
type Pending struct {
	// Removed are hosts that were planned, with the addresses that they had. apply adds those of the cluster's record that the plan lacks.
	Removed []Host `yaml:"removed,omitempty"`
	// ShutOut are the hosts of all kinds that have left the plan, until the plan rejects their addresses.
	ShutOut []Leaver `yaml:"shut_out,omitempty"`
	// Exposed is set until the passwords are being replaced that a former member or witness knows. ExposedPool is for a pool's.
	Exposed     bool `yaml:"exposed,omitempty"`
	ExposedPool bool `yaml:"exposed_pool,omitempty"`
	// Recovered is set until a directory that was made from a member has been applied.
	Recovered bool `yaml:"recovered,omitempty"`
	// Cloning is set while apply creates a clone, so that a repeat can tell that from a request for another copy.
	Cloning bool `yaml:"cloning,omitempty"`
	// ApplicationPassword is set when secrets.yml has got a new one. Otherwise a role with another password was changed by SQL.
	ApplicationPassword bool `yaml:"application_password,omitempty"`
	// TakeoverAfter is only in the files of 0.7.0.
	TakeoverAfter bool `yaml:"takeover_after,omitempty"`
	// LastRound is set until all hosts have the last round of a rotation, so that a repeat begins no new one.
	LastRound bool  `yaml:"last_round,omitempty"`
	Patch     Patch `yaml:"patch,omitempty"`
}

// Leaver is a host that has left the plan. An application's or Prometheus's has its destination as its name.
type Leaver struct {
	Name        string `yaml:"name"`
	Client      bool   `yaml:"client,omitempty"`
	AppliedHost `yaml:",inline"`
}

// Is reports whether both are the same host.
func (l Leaver) Is(other Leaver) bool {
	return l.Name == other.Name && l.Client == other.Client && len(Without(other.Addresses, l.Addresses)) == 0
}

func (p Pending) shutOut(c *Cluster) {
	for _, h := range p.ShutOut {
		c.ShutOut = slices.Concat(c.ShutOut, Without(h.Addresses, c.ShutOut))
	}
}

// Patch is the progress of a patch day.
type Patch struct {
	// Command is a checksum, because the user's command may have a secret.
	Command string    `yaml:"command,omitempty"`
	Begun   time.Time `yaml:"begun,omitempty"`
	// Boots has the hosts that were told to reboot, each with the boot in which it ran the command.
	Boots map[string]string `yaml:"boots,omitempty"`
}

func readPending(dir *directory) (p Pending, err error) {
	if text, err := dir.read(pendingFile); err != nil || text == nil {
		return p, err
	}
	return p, dir.decode(pendingFile, &p)
}

func (p Pending) put(dir *directory) {
	if text, _ := dir.read(pendingFile); string(Encode("", p)) != "{}\n" { // readPending has reported an error
		dir.write(pendingFile, Encode(pendingComment, p))
	} else if text != nil {
		dir.remove(pendingFile)
	}
}

// notePending adds what a request takes from the plan. described has the hosts of cluster.yml, which alone knows their ssh.
func notePending(dir *directory, r Request, out *Result, described []Host, s Secrets) (Pending, error) {
	p, err := readPending(dir)
	if err != nil || out.Before == nil {
		return p, err
	}
	text, _ := dir.read(Clients + ".tar") // without it, the members' files still tell
	if b, err := ReadBundle(text); err == nil && b.Secrets.Application != s.Application {
		p.ApplicationPassword = true
	}
	p.TakeoverAfter = false
	among := func(hosts []Host, h Host) int { return slices.IndexFunc(hosts, h.Is) }
	for _, h := range out.Before.Hosts {
		if i := among(described, h); i >= 0 {
			h.SSH = described[i].SSH
		}
		if among(p.Removed, h) < 0 {
			p.Removed = append(p.Removed, Host{Name: h.Name, Address: h.Address, SSH: h.SSH, Witness: h.Witness})
		}
	}
	p.Removed = slices.DeleteFunc(p.Removed, func(h Host) bool { return among(out.Cluster.Hosts, h) >= 0 })
	if r.Pending != nil {
		r.Pending(&p)
	}
	if r.ShutsOut {
		p.Exposed, p.ExposedPool = p.Exposed && r.Rotate != RoundTrust, false
	}
	p.put(dir)
	return p, nil
}

// UpdatePending changes what a cluster's directory has pending.
func UpdatePending(path string, change func(*Pending)) error {
	dir, err := openDirectory(path)
	if err != nil {
		return err
	}
	defer dir.close()
	p, err := readPending(dir)
	if err != nil {
		return err
	}
	change(&p)
	p.put(dir)
	return dir.commit()
}

// Progress returns the round of the directory's latest rotation, whether it replaces only passwords, and what is pending.
func Progress(path string) (round int, onlyPasswords bool, p Pending, err error) {
	dir, err := openDirectory(path)
	if err != nil {
		return 0, false, p, err
	}
	defer dir.close()
	if !dir.exists {
		return 0, false, p, fmt.Errorf("%s has no cluster: plan one with `regent init`, or give its directory with --dir", path)
	}
	r, err := readRotation(dir)
	if err == nil {
		p, err = readPending(dir)
	}
	return r.Round, r.OnlyPasswords, p, err
}

package plan

import (
	"crypto/rand"
	"fmt"
)

const (
	rotationFile    = "rotation.yml"
	rotationComment = "# What `regent init --rotate` has replaced. Do not edit.\n"
)

// The rounds of a rotation. Hosts in neighbouring rounds accept each other.
const (
	// RoundTrust makes hosts accept the new authority and the new password raft, while they use the former ones.
	RoundTrust = 1
	// RoundSwitch makes them use the new ones, while they accept the former ones.
	RoundSwitch = 2
	// RoundDrop ends that, and changes the password rest.
	RoundDrop = 3
)

// rotation is the state of the latest one. The other files have the new authority and passwords from the first round on.
// It is kept after the last round, so that a user whose hosts have missed a round can go back.
type rotation struct {
	Round int    `yaml:"round"`
	Root  string `yaml:"former_root"`
	Raft  string `yaml:"former_raft"`
	REST  string `yaml:"former_rest"`
	// OnlyPasswords keeps the certificates, so that no client notices. It replaces the passwords of the agents' roles instead.
	OnlyPasswords bool `yaml:"only_passwords,omitempty"`
}

// ofAuthority is the rotation as the certificates see it.
func (r rotation) ofAuthority() rotation {
	if r.OnlyPasswords {
		return rotation{}
	}
	return r
}

func (r rotation) underWay() bool { return r.Round == RoundTrust || r.Round == RoundSwitch }

func readRotation(dir *directory) (r rotation, err error) {
	if text, err := dir.read(rotationFile); err != nil || text == nil {
		return r, err
	}
	if err := dir.decode(rotationFile, &r); err != nil {
		return r, err
	}
	_, err = Certificates([]byte(r.Root))
	if err != nil || r.Round < RoundTrust || r.Round > RoundDrop || r.Raft == "" || r.REST == "" {
		return r, fmt.Errorf("%s is damaged: restore it from your copy of the directory", dir.file(rotationFile))
	}
	return r, nil
}

// rotate goes to the round that the request names, and returns the former round too. Its file is written before all others,
// and whatever still equals a former value is replaced. So a repeat completes an interrupted request.
func rotate(dir *directory, request Request, s *Secrets) (r rotation, was int, err error) {
	if r, err = readRotation(dir); err != nil {
		return r, 0, err
	}
	was = r.Round
	switch {
	case request.Rotate == 0:
	case r.OnlyPasswords && r.underWay() && !request.ShutsOut:
		return r, 0, fmt.Errorf("the passwords that a former host knows are being replaced: first let `regent apply %s` finish that",
			request.Name)
	case request.Rotate == RoundTrust && !r.underWay():
		text, err := dir.need(caCert)
		if err != nil {
			return r, 0, err
		}
		chain, err := Certificates(text)
		if err != nil {
			return r, 0, fmt.Errorf("%s: %w", dir.file(caCert), err)
		}
		r, was = rotation{RoundTrust, string(EncodePEM(chain[len(chain)-1])), s.Raft, s.REST, request.ShutsOut}, 0
	case request.Rotate > r.Round+1:
		return r, 0, fmt.Errorf("--rotate %d would cut hosts off. First give --rotate %d, and join on all hosts", request.Rotate, r.Round+1)
	default:
		r.Round = request.Rotate
	}
	if r.Round != 0 {
		dir.put(rotationFile, rotationComment, r)
	}
	if r.Round == RoundTrust && s.Raft == r.Raft {
		s.Raft = rand.Text()
		if r.OnlyPasswords {
			s.Superuser, s.Replication = rand.Text(), rand.Text()
		}
	}
	if r.Round == RoundTrust && s.REST == r.REST {
		s.REST = rand.Text()
	}
	return r, was, nil
}

// inUse returns the secrets that hosts have in this round.
func (r rotation) inUse(s Secrets) Secrets {
	switch r.Round {
	case RoundTrust:
		s.Raft, s.RaftAccepted, s.REST = r.Raft, s.Raft, r.REST
	case RoundSwitch:
		s.RaftAccepted, s.REST = r.Raft, r.REST
	}
	return s
}

// trusted returns the roots that hosts have in this round.
func (r rotation) trusted(a Authority) []byte {
	if !r.underWay() || a.SameRoot([]byte(r.Root)) {
		return a.Root()
	}
	return append([]byte(r.Root), a.Root()...)
}

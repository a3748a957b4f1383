package plan

import (
	"bytes"
	"fmt"
)

// Draft is a request that has been carried out in memory.
type Draft struct {
	Result
	Pending Pending
	Lineage Lineage
	// Bundles has each host's by its name. Clients and Monitoring are for the hosts of applications and of Prometheus.
	Bundles             map[string][]byte
	Clients, Monitoring []byte
	dir                 *directory
	committed           bool
}

// Apply carries out a request. If the request is wrong, nothing is written. If Apply is interrupted, the same request
// completes the work.
func Apply(r Request) (Result, error) {
	d, err := Prepare(r)
	if err != nil {
		return Result{}, err
	}
	return d.Result, d.Commit()
}

// Commit writes the draft into the directory, unless something that it was made from has changed there. A repeat does nothing.
func (d *Draft) Commit() error {
	if d.committed {
		return nil
	}
	now, err := openDirectory(d.dir.path)
	if err != nil {
		return err
	}
	defer now.close()
	for name, was := range d.dir.seen {
		if text, err := now.read(name); err != nil || !bytes.Equal(text, was) {
			return fmt.Errorf("%s has changed while this command was running: repeat it", now.file(name))
		}
	}
	err = d.dir.commit()
	d.committed = err == nil
	return err
}

// Reread makes a request that changes nothing but what the user has edited.
func Reread(name, dir string) Request {
	return Request{Name: name, Dir: dir, Options: func(*Cluster) {}}
}

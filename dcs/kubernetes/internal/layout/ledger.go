package layout

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// These are Regent's own annotations. Patroni keeps annotations that it doesn't know.
const (
	ledgerName = "regent-ledger" // on the leader object
	commitName = "regent-commit" // on the other three: the nonce of the last note that was carried out there
	memberName = "regent-member" // on a pod: the lease of its status
	beatName   = "regent-beat"   // on a pod: a lease, and the nonce of its last renewal
)

const format = 1

// The ledger has what the store contract needs and Patroni's annotations lack.
//
// A writer can't know the version that its write will get. So it stores 0, which stands for the leader object's version,
// and the next writer fills that in. If another program writes the object first, the key seems to have been written again.
type ledger struct {
	Format int `json:"format"`
	// UID is that of the object whose versions these are.
	UID string `json:"uid,omitempty"`
	// Namespace is that object's. Earlier releases leave it out.
	Namespace string `json:"namespace,omitempty"`
	// Nonce identifies the last write.
	Nonce string `json:"nonce"`
	// Epoch counts Regent's changes of the leader key. It falls if old annotations are written back.
	Epoch  uint64                   `json:"epoch,omitempty"`
	Keys   map[string]entry         `json:"keys,omitempty"`
	Leases map[events.LeaseID]Lease `json:"leases,omitempty"`
	// Seen has the version of each other object that Keys describes.
	Seen map[Home]events.Revision `json:"seen,omitempty"`
	Note *note                    `json:"note,omitempty"`
	// Overtaken is the revision of the last note that lost to another program's write.
	Overtaken events.Revision `json:"overtaken,omitempty"`
	// floating is set if a key has the leader object's version for lack of a stored one.
	floating bool
	// copied is set if the ledger was last written to another object, and forked if that was in another namespace.
	copied, forked bool
}

// An entry describes a key. For one of Patroni's keys it counts only while the annotations have its Hash.
type entry struct {
	Created events.Revision `json:"created,omitempty"`
	Version events.Revision `json:"version,omitempty"`
	Lease   events.LeaseID  `json:"lease,omitempty"`
	Hash    string          `json:"hash,omitempty"`
	// Text or Binary is the value, unless Patroni's annotations have all of it.
	Text   *string `json:"text,omitempty"`
	Binary []byte  `json:"binary,omitempty"`
}

func (e *entry) keep(value []byte) {
	if utf8.Valid(value) {
		e.Text = new(string(value))
	} else {
		e.Binary = value
	}
}

// Lease is a lease's record.
type Lease struct {
	TTL time.Duration `json:"ttl"`
	// Beat is the nonce of the last renewal that went to the ledger.
	Beat string `json:"beat,omitempty"`
	// Foreign is set for the lease that stands for the lock of a Patroni.
	Foreign bool `json:"foreign,omitempty"`
	Owner
}

// Owner is the pod that a lease was granted to. It is zero for a client that is no member.
type Owner struct {
	Pod string `json:"pod,omitempty"`
	UID string `json:"uid,omitempty"`
	// Subsets go into the leader's Endpoints with the lock, whoever writes it.
	Subsets []Subset `json:"subsets,omitempty"`
}

func readLedger(o Object) (ledger, error) {
	l := ledger{Format: format}
	if err := json.Unmarshal([]byte(cmp.Or(o.Annotations[ledgerName], "{}")), &l); err != nil {
		return l, fmt.Errorf("read the annotation %s of %s: %w: %w; remove it", ledgerName, o.Name, dcs.ErrBroken, err)
	}
	if l.Format != format {
		return l, fmt.Errorf("read the annotation %s of %s: %w: it has format %d of a newer Regent", ledgerName, o.Name, dcs.ErrBroken, l.Format)
	}
	// The versions in a copy of the object, such as a backup tool makes, may be those of another Kubernetes cluster.
	l.copied = l.UID != "" && l.UID != o.UID
	l.forked, l.Namespace = l.Namespace != "" && l.Namespace != o.Namespace, o.Namespace
	fill := func(r events.Revision) events.Revision {
		if r == 0 || l.copied {
			l.floating = true
			return o.Version
		}
		return r
	}
	if l.copied {
		l.Seen, l.Overtaken = nil, 0
	}
	for key, e := range l.Keys {
		e.Created, e.Version = fill(e.Created), fill(e.Version)
		l.Keys[key] = e
	}
	if l.Note != nil {
		l.Note.Version = fill(l.Note.Version)
	}
	l.UID, l.Keys, l.Leases, l.Seen = o.UID, made(l.Keys), made(l.Leases), made(l.Seen)
	return l, nil
}

func made[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return map[K]V{}
	}
	return m
}

package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/routines"
)

var errSuperseded = errors.New("this pod was deleted, and another one has its name")

func isMember(key string) bool {
	_, ok := dcs.MemberName(key)
	return ok
}

// self returns the pod that first had this member's name, with its current address. That changes when its node reboots.
// With errSuperseded it returns that pod too.
func (s *Store) self(ctx context.Context) (owner layout.Owner, err error) {
	if s.cfg.Pod == "" {
		return owner, nil
	}
	pods, _ := s.pods.get()
	if s.pod.Load() == nil {
		if pods, err = s.list(ctx, s.pods, ""); err != nil {
			return owner, err
		}
	}
	pod, exists := pods.Items[s.cfg.Pod]
	switch known := s.pod.Load(); {
	case exists && known != nil && pod.UID != known.UID:
		err = fmt.Errorf("%w: %w", dcs.ErrBroken, errSuperseded)
	case exists && (!s.cfg.UseEndpoints || s.cfg.PodIP != "" || pod.Status.PodIP != ""):
		s.pod.CompareAndSwap(known, &pod)
	case known != nil:
	case exists:
		return owner, fmt.Errorf("%w: pod %s has no address yet, and kubernetes.pod_ip is not set", dcs.ErrUnavailable, pod.Name)
	default:
		return owner, s.noPod(s.cfg.Pod)
	}
	own := s.pod.Load()
	owner = (layout.Owner{Pod: own.Name, UID: own.UID})
	if s.cfg.UseEndpoints {
		owner.Subsets = s.cfg.subsets(*own)
	}
	return owner, err
}

// Instance returns the UID of a member's pod as far as it is known, without a request. For this member it is that of the
// pod in which it runs, even if another has its name by now.
func (s *Store) Instance(member events.NodeName) string {
	if own := s.pod.Load(); own != nil && own.Name == string(member) {
		return own.UID
	}
	pods, _ := s.pods.get()
	return pods.Items[string(member)].UID
}

func (s *Store) noPod(name string) error {
	return fmt.Errorf("%w: namespace %s has no pod %s with the labels %s; a member's name must be that of its pod",
		dcs.ErrBroken, s.cfg.Namespace, name, s.pods.of.Selector())
}

// podsFor returns the pods that a transaction needs. A member's own key is written without reading its pod, whatever
// version that has.
func (s *Store) podsFor(ctx context.Context, t dcs.Txn) (layout.List, error) {
	keys := keysOf(t)
	switch {
	case !slices.ContainsFunc(keys, isMember):
		return layout.List{}, nil
	case !slices.Equal(keys, []string{dcs.KeyMembers + s.cfg.Pod}):
		return s.list(ctx, s.pods, "")
	}
	self, err := s.self(ctx)
	return layout.List{Items: map[string]layout.Object{self.Pod: {Meta: layout.Meta{Name: self.Pod, UID: self.UID}}}}, err
}

// publish writes or deletes a member's key.
func (s *Store) publish(ctx context.Context, state *layout.State, pods layout.List, w dcs.Write) error {
	name, _ := dcs.MemberName(w.Key)
	switch pod, exists := pods.Items[string(name)]; {
	case exists:
		err := s.writePod(ctx, state.Publish(pod, w, s.cfg.roles()))
		if err == nil && pod.Name == s.cfg.Pod {
			s.published.Store(&w)
		}
		return err
	case w.Delete:
		return nil
	}
	return s.noPod(string(name))
}

func (s *Store) writePod(ctx context.Context, p layout.Patch) error {
	pod, err := s.server.Write(ctx, s.pods.of.Resource, p)
	if err == nil {
		s.pods.expect(pod.Version, s.requests(2))
	}
	return err
}

// untidy returns the swap that removes an ended member's key from a pod, or corrects its labels. It also puts back this
// member's key, which a late write under a former lease can replace.
func (s *Store) untidy(state *layout.State, pod layout.Object) (layout.Patch, bool) {
	self := s.pod.Load()
	own := self != nil && self.UID == pod.UID
	if w := s.published.Load(); own && w != nil && state.Leases[w.Lease].TTL != 0 {
		if _, listed := state.Member(pod); !listed {
			return state.Publish(pod, *w, s.cfg.roles()), true
		}
	}
	return state.Tidy(pod, own, s.cfg.roles())
}

// tidy reads a pod and then the lock, so that an old lock never takes the label from a new leader.
func (s *Store) tidy(ctx context.Context, name string) error {
	pods, err := s.list(ctx, s.pods, name)
	if err != nil {
		return err
	}
	state, err := s.read(ctx, false)
	if err != nil {
		return err
	}
	if p, needed := s.untidy(state, pods.Items[name]); needed {
		return s.writePod(ctx, p)
	}
	return nil
}

// probeEvery is the pause between two probes of a Patroni, and the timeout of each.
const probeEvery = 2 * time.Second

// dropSilentMembers deletes the key of a dead Patroni. It never expires, and a leader race would wait long for that member
// (S26). A Patroni counts as dead if there is no leader, and for a ttl its key is unchanged and its REST port is closed.
// One that lives writes its key again.
func (s *Store) dropSilentMembers() {
	var since map[string]events.Instant
	for routines.Pause(s.life, probeEvery) {
		was := since
		since = map[string]events.Instant{}
		state, pods, _ := s.mirrored(false)
		if state == nil || state.Holder() != "" {
			continue
		}
		view := state.View(pods)
		for _, m := range dcs.Decode(view).Members {
			if m.Lease != "" || s.listens(m.APIURL) {
				continue
			}
			kv, _ := view.Get(dcs.MemberKey(m.Name))
			id, now := kv.Key+string(kv.Value), s.now()
			if since[id] = cmp.Or(was[id], now); now.Sub(since[id]) >= state.LockTTL() {
				ctx, cancel := context.WithTimeout(s.life, choreTimeout)
				_ = s.publish(ctx, state, pods, dcs.Write{Key: kv.Key, Delete: true}) // the next round tries again
				cancel()
			}
		}
	}
}

func (s *Store) listens(apiURL string) bool {
	u, err := url.Parse(apiURL)
	if err != nil || u.Hostname() == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(s.life, probeEvery)
	defer cancel()
	conn, err := dial.TCP(ctx, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme)))
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return err == nil
}

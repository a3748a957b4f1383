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

// self returns this member's pod, as it was first read. With errSuperseded it returns that pod too.
func (s *Store) self(ctx context.Context) (layout.Owner, error) {
	if s.cfg.Pod == "" {
		return layout.Owner{}, nil
	}
	if s.owner.Load() == nil {
		pods, err := s.list(ctx, s.pods, "")
		pod, exists := pods.Items[s.cfg.Pod]
		owner := layout.Owner{Pod: pod.Name, UID: pod.UID}
		switch {
		case err != nil:
			return owner, err
		case !exists:
			return owner, s.noPod(s.cfg.Pod)
		case s.cfg.UseEndpoints && s.cfg.PodIP == "" && pod.Status.PodIP == "":
			return owner, fmt.Errorf("%w: pod %s has no address yet, and kubernetes.pod_ip is not set", dcs.ErrUnavailable, pod.Name)
		case s.cfg.UseEndpoints:
			owner.Subsets = s.cfg.subsets(pod)
		}
		s.owner.CompareAndSwap(nil, &owner)
	}
	owner := *s.owner.Load()
	pods, _ := s.pods.get()
	if pod, exists := pods.Items[owner.Pod]; exists && pod.UID != owner.UID {
		return owner, fmt.Errorf("%w: %w", dcs.ErrBroken, errSuperseded)
	}
	return owner, nil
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
		return s.writePod(ctx, state.Publish(pod, w, s.cfg.roles()))
	case w.Delete:
		return nil
	}
	return s.noPod(string(name))
}

func (s *Store) writePod(ctx context.Context, p layout.Patch) error {
	pod, err := s.server.Write(ctx, s.pods.of.Resource, p)
	if err == nil {
		s.pods.expect(pod.Version)
	}
	return err
}

// untidy returns the swap that removes an ended member's key from a pod, or corrects its labels.
func (s *Store) untidy(state *layout.State, pod layout.Object) (layout.Patch, bool) {
	owner := s.owner.Load()
	return state.Tidy(pod, owner != nil && owner.UID == pod.UID, s.cfg.roles())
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

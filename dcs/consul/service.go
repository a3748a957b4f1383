package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Service says how the member is announced in Consul's catalogue (register_service).
type Service struct {
	Enabled bool
	// Tags are the service's tags in addition to its role (service_tags).
	Tags []string
	// CheckInterval is how often Consul asks the member's REST API for its role; 5 s when zero.
	CheckInterval time.Duration
	// CheckTLSServerName is the name that the REST API's certificate must have.
	CheckTLSServerName string
}

const defaultCheckInterval = 5 * time.Second

// registrar keeps the member's service in Consul in line with the member's key. It runs in the background, so an
// unresponsive Consul agent delays only the registration.
type registrar struct {
	store *Store
	wake  chan struct{}

	mu        sync.Mutex // guards the rest
	published []byte
	settings  Service
	standing  standing
	// changes counts those of standing. After each the service is registered again, because Consul removes one whose check has
	// failed for long, and a Consul agent that has lost the session may have lost the service too.
	changes int
}

// standing is the part of a member's key that changes when its service may have failed.
type standing struct {
	State, Role string
	lease       events.LeaseID
}

// Announce replaces Config.Register. The member's service is registered, changed or deregistered in the background.
func (s *Store) Announce(settings Service) {
	r := s.service
	r.mu.Lock()
	r.settings = settings
	r.mu.Unlock()
	routines.Notify(r.wake)
}

// publish records the newest value of the member's key.
func (r *registrar) publish(w dcs.Write) {
	now := standing{lease: w.Lease}
	_ = json.Unmarshal(w.Value, &now) // tell reports that
	r.mu.Lock()
	if now != r.standing {
		r.changes++
	}
	r.published, r.standing = slices.Clone(w.Value), now
	r.mu.Unlock()
	routines.Notify(r.wake)
}

// run updates the registration until ctx ends.
func (r *registrar) run(ctx context.Context) {
	var last string // what Consul was told
	pause := firstPause
	for ctx.Err() == nil {
		r.mu.Lock()
		published, settings, changes := r.published, r.settings, r.changes
		r.mu.Unlock()
		if len(published) > 0 {
			told, err := r.tell(ctx, published, settings, changes, last)
			if err != nil && ctx.Err() == nil {
				r.store.cfg.Log.Warn("the service can't be registered in Consul; trying again", "err", err)
				routines.Pause(ctx, pause)
				pause = min(2*pause, lastPause)
				continue
			}
			last, pause = told, firstPause
		}
		select {
		case <-ctx.Done():
		case <-r.wake:
		}
	}
	r.leave(context.WithoutCancel(ctx))
}

// leave deregisters the service if PostgreSQL stops with the agent. Otherwise its check would raise alarms for minutes.
func (r *registrar) leave(ctx context.Context) {
	r.mu.Lock()
	stops := r.settings.Enabled && (r.standing.State == "stopping" || r.standing.State == "stopped")
	r.mu.Unlock()
	if !stops {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := r.deregister(ctx); err != nil {
		r.store.cfg.Log.Info("the service is left for Consul to remove", "err", err)
	}
}

// deregister also succeeds if Consul has already removed the service.
func (r *registrar) deregister(ctx context.Context) error {
	err := r.store.client.Agent().ServiceDeregisterOpts(r.store.serviceID(), r.store.query(ctx))
	if status, ok := errors.AsType[api.StatusError](err); ok && status.Code == http.StatusNotFound {
		return nil
	}
	return classify("deregister", writes, err)
}

// tell updates the Consul agent with a member's state, and returns what is registered now.
func (r *registrar) tell(ctx context.Context, published []byte, settings Service, changes int, last string) (told string, err error) {
	want, gone, err := r.store.registration(published, settings)
	if err != nil {
		r.store.cfg.Log.Warn("the member's key can't be announced as a service", "err", err)
		return last, nil
	}
	ctx, cancel := r.store.call(ctx)
	defer cancel()
	agent := r.store.client.Agent()
	switch {
	case gone && last == "":
		return last, nil
	case gone:
		if err := r.deregister(ctx); err != nil {
			return last, err
		}
		return "", nil
	case want == nil:
		return last, nil
	}
	// The Consul agent keeps using the token of the registration, which may be revoked once it has been replaced.
	token := *r.store.token.Load()
	text, err := json.Marshal([]any{want, token, changes})
	if err != nil || string(text) == last {
		return last, err
	}
	if err := agent.ServiceRegisterOpts(want, api.ServiceRegisterOpts{Token: token}.WithContext(ctx)); err != nil {
		return last, classify("register", writes, err)
	}
	return string(text), nil
}

func (s *Store) serviceID() string { return s.cfg.Scope + "/" + string(s.cfg.Name) }

// registration returns the service of a running member. gone is true if it has stopped or wants none. For a member in
// transition it returns neither, and the registration stays as it was.
func (s *Store) registration(published []byte, settings Service) (service *api.AgentServiceRegistration, gone bool, err error) {
	if !settings.Enabled {
		return nil, true, nil
	}
	var m struct {
		State   string `json:"state"`
		Role    string `json:"role"`
		ConnURL string `json:"conn_url"`
		APIURL  string `json:"api_url"`
	}
	if err := json.Unmarshal(published, &m); err != nil {
		return nil, false, fmt.Errorf("member key: %w", err)
	}
	if m.State == "stopped" {
		return nil, true, nil
	}
	role := strings.ReplaceAll(m.Role, "_", "-")
	if role == "master" {
		role = "primary"
	}
	if m.State != "running" || !slices.Contains([]string{"primary", "replica", "standby-leader"}, role) {
		return nil, false, nil
	}
	conn, err := url.Parse(m.ConnURL)
	if err != nil {
		return nil, false, fmt.Errorf("conn_url: %w", err)
	}
	port, err := strconv.Atoi(conn.Port())
	if err != nil {
		port = 5432
	}
	check, err := url.Parse(m.APIURL)
	if err != nil {
		return nil, false, fmt.Errorf("api_url: %w", err)
	}
	check.Path = "/" + role
	tags := append(slices.Sorted(slices.Values(settings.Tags)), role)
	if role == "primary" {
		tags = append(tags, "master") // for clients that use the old name
	}
	interval := cmp.Or(settings.CheckInterval, defaultCheckInterval)
	return &api.AgentServiceRegistration{
		ID: s.serviceID(), Name: serviceName(s.cfg.Scope), Tags: tags, EnableTagOverride: true,
		Address: host(conn.Host), Port: port,
		Check: &api.AgentServiceCheck{
			HTTP: check.String(), Interval: interval.String(), TLSServerName: settings.CheckTLSServerName,
			DeregisterCriticalServiceAfter: (10 * time.Duration(s.granted.Load())).String(),
		},
	}, false, nil
}

func host(hostport string) string {
	if h, _, err := net.SplitHostPort(hostport); err == nil {
		return h
	}
	return strings.Trim(hostport, "[]")
}

// serviceName converts a scope into a valid DNS name, as Patroni does.
func serviceName(scope string) string {
	var b strings.Builder
	for _, r := range strings.ToLower(scope) {
		switch {
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '-':
			b.WriteRune(r)
		case r == '.', r == '_', r == ' ':
			b.WriteByte('-')
		default:
			fmt.Fprintf(&b, "u%04d", r)
		}
	}
	name := b.String()
	return name[:min(len(name), 230)]
}

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
)

// selection is the objects of a resource that have these labels and, if it is set, this name.
type selection struct {
	Resource string
	Labels   map[string]string
	Name     string
}

// Selector returns the labels as kubectl takes them.
func (s selection) Selector() string {
	var terms []string
	for name, value := range s.Labels {
		terms = append(terms, name+"="+value)
	}
	slices.Sort(terms)
	return strings.Join(terms, ",")
}

func selecting(verb, namespace string, s selection) request {
	query := url.Values{"labelSelector": {s.Selector()}}
	if s.Name != "" {
		query.Set("fieldSelector", "metadata.name="+s.Name)
	}
	return request{verb: verb, namespace: namespace, resource: s.Resource, query: query}
}

// List reads linearizably.
func (c *apiClient) List(ctx context.Context, s selection) (layout.List, error) {
	namespace, err := c.locate(ctx)
	if err != nil {
		return layout.List{}, err
	}
	return c.listIn(ctx, namespace, s)
}

func (c *apiClient) listIn(ctx context.Context, namespace string, s selection) (layout.List, error) {
	var answer struct {
		Metadata layout.Meta
		Items    []layout.Object
	}
	r := selecting("list", namespace, s)
	if err := c.call(ctx, r, &answer); err != nil {
		return layout.List{}, err
	}
	if answer.Metadata.Version == 0 {
		return layout.List{}, fmt.Errorf("%s: %w: the answer is no list", r, dcs.ErrUnavailable)
	}
	list := layout.List{Revision: answer.Metadata.Version, Items: map[string]layout.Object{}}
	for _, o := range answer.Items {
		list.Items[o.Name] = o
	}
	return list, nil
}

// watchFor is how long one watch lasts.
const watchFor = 5 * time.Minute

// Watch calls changed for each change after a revision. It returns nil when the server ends the watch, also because that
// revision is too old.
func (c *apiClient) Watch(ctx context.Context, s selection, after events.Revision, changed func(o layout.Object, gone bool)) error {
	ctx, cancel := context.WithTimeout(ctx, watchFor+watchFor/10)
	defer cancel()
	namespace, err := c.locate(ctx)
	if err != nil {
		return err
	}
	r := selecting("watch", namespace, s)
	r.query.Set("watch", "true")
	r.query.Set("resourceVersion", strconv.FormatUint(uint64(after), 10))
	r.query.Set("timeoutSeconds", strconv.Itoa(int(watchFor.Seconds())))
	body, err := c.open(ctx, r)
	if err != nil {
		return err
	}
	defer body.Close()
	for stream := json.NewDecoder(body); ; {
		var event struct {
			Type   string
			Object layout.Object
		}
		switch err := stream.Decode(&event); {
		case errors.Is(err, io.EOF), event.Type == "ERROR":
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w: %w", r, dcs.ErrUnavailable, err)
		}
		changed(event.Object, event.Type == "DELETED")
	}
}

// Write patches or creates an object, and returns it as it was stored.
func (c *apiClient) Write(ctx context.Context, resource string, p layout.Patch) (layout.Object, error) {
	var body struct {
		Metadata struct {
			Name        string          `json:"name"`
			UID         string          `json:"uid,omitempty"`
			Version     events.Revision `json:"resourceVersion,string,omitempty"`
			Labels      layout.Edits    `json:"labels,omitempty"`
			Annotations layout.Edits    `json:"annotations,omitempty"`
		} `json:"metadata"`
		Subsets []layout.Subset `json:"subsets,omitzero"`
	}
	m := &body.Metadata
	m.Name, m.UID, m.Version, m.Labels, m.Annotations, body.Subsets = p.Name, p.UID, p.Version, p.Labels, maps.Clone(p.Annotations), p.Subsets
	namespace, err := c.locate(ctx)
	if err != nil {
		return layout.Object{}, err
	}
	r := request{verb: "patch", namespace: namespace, resource: resource, name: p.Name, query: url.Values{}}
	if p.UID == "" {
		r.verb = "create" // which would store a null as an empty string
		maps.DeleteFunc(m.Annotations, func(_ string, value *string) bool { return value == nil })
	}
	if p.DryRun {
		r.query.Set("dryRun", "All")
	}
	r.body, _ = json.Marshal(body) // it has only strings and numbers
	var o layout.Object
	err = c.call(ctx, r, &o)
	if err == nil && o.Name != p.Name {
		err = fmt.Errorf("%s: %w: the answer is not that object", r, r.lost())
	}
	return o, err
}

// Bypass looks up the API servers behind their Service. Later connections go to them.
func (c *apiClient) Bypass(ctx context.Context) error {
	var o layout.Object
	if err := c.call(ctx, request{verb: "get", namespace: "default", resource: "endpoints", name: "kubernetes"}, &o); err != nil {
		return err
	}
	var direct []string
	for _, subset := range o.Subsets {
		if i := slices.IndexFunc(subset.Ports, func(p layout.Port) bool { return p.Name == "https" }); i >= 0 {
			for _, a := range subset.Addresses {
				direct = append(direct, net.JoinHostPort(a.IP, strconv.Itoa(subset.Ports[i].Port)))
			}
		}
	}
	if old := c.direct.Swap(&direct); old == nil || !slices.Equal(*old, direct) {
		c.turn.Store(0)
		c.Close()
	}
	return nil
}

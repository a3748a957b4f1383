package kubelet

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

type object = map[string]any

// status is what the API server is told about a pod.
type status struct {
	ready  bool
	fields object
}

// keepReported writes each change of the status. As on a real node, a container starts before the address is reported.
func (p *Pod) keepReported(ctx context.Context) {
	for reported := p.status(); procs.Pause(ctx, lookEvery) == nil; {
		switch now := p.status(); {
		case reflect.DeepEqual(now, reported):
		case p.report(ctx, now) == nil:
			reported = now
		default:
			_ = procs.Pause(ctx, time.Second)
		}
	}
}

func (p *Pod) status() status {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := status{ready: true, fields: object{"phase": p.phase, "podIP": p.IP, "podIPs": []object{{"ip": p.IP}}}}
	for field, containers := range map[string][]*Container{"initContainerStatuses": p.inits, "containerStatuses": p.containers} {
		var list []object
		for _, c := range containers {
			ready := c.state.Ready || c.complete && field == "initContainerStatuses"
			s.ready = s.ready && ready
			list = append(list, object{
				"name": c.spec.Name, "image": c.spec.Image, "ready": ready, "started": c.started, "state": c.shown,
				"restartCount": max(c.state.Starts-1, 0),
			})
		}
		s.fields[field] = list
	}
	if p.phase == "Pending" && p.containers[0].state.Starts > 0 {
		s.fields["phase"] = "Running"
	}
	return s
}

func (p *Pod) report(ctx context.Context, s status) error {
	fields, ready := maps.Clone(s.fields), "False"
	if s.ready {
		ready = "True"
	}
	fields["conditions"] = []object{{"type": "Ready", "status": ready, "lastTransitionTime": time.Now().Format(time.RFC3339)}}
	patch, err := json.Marshal(object{"metadata": object{"uid": p.UID}, "status": fields})
	if err == nil {
		_, err = p.k.opt.API.Admin(ctx, http.MethodPatch, p.path("pods", p.Name)+"/status", string(patch))
	}
	return err
}

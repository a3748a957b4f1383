package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
)

// WatchAddresses calls seen with the ready addresses of a Service's Endpoints, first as they are and then after each write. It
// returns why the watch has ended.
func (s *Server) WatchAddresses(ctx context.Context, namespace, service string, seen func(ips []string)) error {
	url := "https://" + s.opt.Addr + Path(namespace, "endpoints", "") +
		"?watch=true&resourceVersion=0&fieldSelector=metadata.name%3D" + service
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+s.admin)
	resp, err := s.client.Transport.RoundTrip(req) // without the client's timeout
	if err != nil {
		return fmt.Errorf("watch Service %s: %w", service, err)
	}
	defer resp.Body.Close()
	for stream := json.NewDecoder(resp.Body); ; {
		var event struct {
			Type   string
			Object struct {
				Subsets []struct{ Addresses []struct{ IP string } }
			}
		}
		if err := stream.Decode(&event); err != nil {
			return fmt.Errorf("watch Service %s: answer %d: %w", service, resp.StatusCode, err)
		}
		var ips []string
		for _, subset := range event.Object.Subsets {
			for _, a := range subset.Addresses {
				ips = append(ips, a.IP)
			}
		}
		if event.Type == "DELETED" {
			ips = nil
		}
		seen(ips)
	}
}

var requestCount = regexp.MustCompile(`(?m)^apiserver_request_total\{.*,resource="(pods|configmaps|endpoints)",.*verb="(\w+)".*\} (\S+)$`)

// Requests returns how many requests for pods, ConfigMaps and Endpoints the server has answered, by its own metrics. A write
// counts even if it was refused or changed nothing. A watch counts as a read when it ends.
func (s *Server) Requests(ctx context.Context) (map[string]float64, error) {
	text, err := s.Admin(ctx, http.MethodGet, "/metrics", "")
	if err != nil {
		return nil, err
	}
	counts := map[string]float64{}
	for _, m := range requestCount.FindAllStringSubmatch(string(text), -1) {
		n, err := strconv.ParseFloat(m[3], 64)
		switch resource, verb := m[1], m[2]; {
		case err != nil:
			return nil, fmt.Errorf("read the API server's metrics: %w", err)
		case verb == "GET" || verb == "LIST" || verb == "WATCH":
			counts["reads"] += n
		case resource == "pods":
			counts["writes to pods"] += n
		default:
			counts["writes to other objects"] += n
		}
	}
	return counts, nil
}

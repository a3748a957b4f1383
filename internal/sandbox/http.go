package sandbox

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// fetch sends one request, and returns the status code and the body of the answer.
func fetch(ctx context.Context, client *http.Client, method, url, payload string) (code int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(payload))
	if err != nil {
		return 0, nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, 8<<20))
	return resp.StatusCode, body, err
}

// fetchOK is fetch for a request that must succeed. An answer other than 200 is an error with its text.
func fetchOK(ctx context.Context, client *http.Client, method, url, payload string) (string, error) {
	code, body, err := fetch(ctx, client, method, url, payload)
	if err == nil && code != http.StatusOK {
		return "", fmt.Errorf("%s %s: answer %d: %s", method, url, code, bytes.TrimSpace(body))
	}
	return string(body), err
}

// Sample is one value of GET /metrics.
type Sample struct {
	Name string
	// Labels are those in braces, without the quotes: name=value.
	Labels []string
	Value  float64
}

// fetchMetrics reads a server's GET /metrics.
func fetchMetrics(ctx context.Context, client *http.Client, server string) (samples []Sample, err error) {
	text, err := fetchOK(ctx, client, http.MethodGet, server+"/metrics", "")
	if err != nil {
		return nil, err
	}
	for line := range strings.SplitSeq(text, "\n") {
		name, value, found := strings.CutLast(line, " ")
		if !found || strings.HasPrefix(line, "#") {
			continue
		}
		s := Sample{Name: name}
		if s.Value, err = strconv.ParseFloat(value, 64); err != nil {
			return nil, fmt.Errorf("read the metrics of %s: %w", server, err)
		}
		if name, labels, found := strings.Cut(strings.TrimSuffix(name, "}"), "{"); found {
			s.Name, s.Labels = name, strings.Split(strings.ReplaceAll(labels, `"`, ""), ",")
		}
		samples = append(samples, s)
	}
	return samples, nil
}

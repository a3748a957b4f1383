package stores

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
)

// Former is the data that a cluster imports from a store that isn't built in.
type Former struct {
	// SystemID is empty where the source doesn't know it.
	SystemID events.SystemID
	// Config is a JSON mapping, History a JSON list or empty.
	Config, History json.RawMessage
}

// ErrNoEtcd2 is wrapped by the error about a server that doesn't speak etcd's v2 API.
var ErrNoEtcd2 = errors.New("it doesn't serve etcd's v2 API (from 3.4 on etcd has to be started with --enable-v2, from 3.6 on it can't)")

// etcd2Limit bounds a reply. A cluster's keys are some kilobytes.
const etcd2Limit = 16 << 20

// ReadEtcd2 reads the keys below a base path from the first server that answers, by etcd's v2 API.
func ReadEtcd2(ctx context.Context, e config.Etcd3, base string) (Former, error) {
	cfg, err := etcdConfig(ctx, e, base, nil)
	if err != nil {
		return Former{}, err
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: cfg.TLS, DisableKeepAlives: true}, Timeout: 5 * time.Second}
	var failures []error
	for _, server := range cfg.Endpoints {
		f, err := readEtcd2(ctx, client, e, server, base)
		if err == nil {
			return f, nil
		}
		failures = append(failures, err)
	}
	return Former{}, errors.Join(failures...)
}

// etcd2Node is a key, or a directory of keys.
type etcd2Node struct {
	Key   string      `json:"key"`
	Value string      `json:"value"`
	Nodes []etcd2Node `json:"nodes"`
}

func readEtcd2(ctx context.Context, client *http.Client, e config.Etcd3, server, base string) (Former, error) {
	fail := func(err error) (Former, error) {
		return Former{}, fmt.Errorf("read %s from etcd %s: %w", base, server, err)
	}
	target, err := url.JoinPath(server, "v2/keys", base)
	if err != nil {
		return fail(err)
	}
	// Read with a quorum, because the server's own copy may be stale.
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target+"?recursive=true&quorum=true", nil)
	if err != nil {
		return fail(err)
	}
	if e.Username != "" {
		request.SetBasicAuth(e.Username, e.Password.Reveal())
	}
	reply, err := client.Do(request)
	if err != nil {
		return fail(err)
	}
	defer func() { _ = reply.Body.Close() }() // it was read to its end
	text, err := io.ReadAll(io.LimitReader(reply.Body, etcd2Limit))
	if err != nil {
		return fail(err)
	}
	var answer struct {
		Node    *etcd2Node `json:"node"`
		Code    int        `json:"errorCode"`
		Message string     `json:"message"`
	}
	err = json.Unmarshal(text, &answer)
	switch {
	case answer.Code == 100:
		return fail(errors.New("there is no such cluster"))
	case err == nil && reply.StatusCode == http.StatusOK && answer.Node != nil:
		return formerOf(*answer.Node), nil
	case answer.Message != "":
		return fail(errors.New(answer.Message))
	case reply.StatusCode == http.StatusNotFound, err == nil && answer.Node == nil:
		return fail(ErrNoEtcd2)
	}
	return fail(fmt.Errorf("status %s: %.100q", reply.Status, text))
}

func formerOf(cluster etcd2Node) Former {
	f := Former{}
	for _, n := range cluster.Nodes {
		switch path.Base(n.Key) {
		case dcs.KeyInitialize:
			f.SystemID = events.SystemID(n.Value)
		case dcs.KeyConfig:
			f.Config = json.RawMessage(n.Value)
		case dcs.KeyHistory:
			f.History = json.RawMessage(n.Value)
		}
	}
	return f
}

package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
)

// DeleteAll deletes every key that the store holds. Sessions and leases stay.
func (s *StoreServer) DeleteAll(ctx context.Context) error {
	if s.kind == Etcd3Store { // a key and a range end of one zero byte select all keys
		if _, err := s.post(ctx, "/v3/kv/deleterange", `{"key": "AA==", "range_end": "AA=="}`); err != nil {
			return fmt.Errorf("delete all keys: %w", err)
		}
		return nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodDelete, "http://"+s.Addr()+"/v1/kv/?recurse=true", nil)
	if err != nil {
		return fmt.Errorf("delete all keys: %w", err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("delete all keys: %w", err)
	}
	if err := resp.Body.Close(); err != nil {
		return fmt.Errorf("delete all keys: %w", err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("delete all keys: answer %d", resp.StatusCode)
	}
	return nil
}

// Save copies what the server has written to a directory, which is re-created. The server must be down.
func (s *StoreServer) Save(folder string) error {
	err := errors.Join(os.RemoveAll(folder), os.CopyFS(folder, os.DirFS(filepath.Join(s.dir, "data"))))
	if err != nil {
		return fmt.Errorf("save server %s: %w", s.name, err)
	}
	return nil
}

// Restore replaces the server's data with a copy made by Save. If folder is "", the server starts empty. The server
// must be down.
func (s *StoreServer) Restore(folder string) error {
	data := filepath.Join(s.dir, "data")
	err := os.RemoveAll(data)
	if folder != "" {
		err = errors.Join(err, os.CopyFS(data, os.DirFS(folder)))
	}
	if err != nil {
		return fmt.Errorf("restore server %s: %w", s.name, err)
	}
	return nil
}

package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
)

// DeleteAll deletes every key that the store holds. Sessions and leases stay.
func (s *StoreServer) DeleteAll(ctx context.Context) (err error) {
	if s.kind == Etcd3Store { // a key and a range end of one zero byte select all keys
		_, err = s.post(ctx, "/v3/kv/deleterange", `{"key": "AA==", "range_end": "AA=="}`)
	} else {
		_, err = s.send(ctx, http.MethodDelete, "/v1/kv/?recurse=true", "")
	}
	return err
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

// Snapshot writes a backup of the running server to a file, as its manual describes: by `consul snapshot save`, or as a
// copy of etcd's database.
func (s *StoreServer) Snapshot(ctx context.Context, file string) error {
	if s.kind == ConsulStore {
		return runTool(ctx, s.program, "snapshot", "save", "-http-addr="+s.Addr(), file)
	}
	if err := s.Freeze(); err != nil {
		return err
	}
	return errors.Join(runTool(ctx, "cp", filepath.Join(s.dir, "data", "member", "snap", "db"), file), s.Thaw())
}

// RestoreSnapshot restores such a backup into a single server that is down, and starts it. For etcd it needs etcdutl
// beside the server's binary, and passes the flags to that.
func (s *StoreServer) RestoreSnapshot(ctx context.Context, file string, flags ...string) error {
	if s.kind == ConsulStore {
		if err := errors.Join(s.Start(), s.Await(ctx)); err != nil {
			return err
		}
		return runTool(ctx, s.program, "snapshot", "restore", "-http-addr="+s.Addr(), file)
	}
	peer := "http://" + at(s.machine, s.port[1])
	err := errors.Join(s.Restore(""), runTool(ctx, filepath.Join(filepath.Dir(s.program), "etcdutl"), append([]string{
		"snapshot", "restore", file, "--skip-hash-check", "--data-dir", filepath.Join(s.dir, "data"),
		"--name", s.name, "--initial-cluster", s.name + "=" + peer, "--initial-advertise-peer-urls", peer,
	}, flags...)...))
	if err != nil {
		return err
	}
	return s.Start()
}

func runTool(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("run %s: %w\n%s", program, err, out)
	}
	return nil
}

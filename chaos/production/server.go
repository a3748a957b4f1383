package production

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// server is a PostgreSQL outside of the cluster: the subscriber, or a restored backup. It listens
// only on a socket in its directory.
type server struct {
	dir     string
	process procs.Server
}

func newServer(dir string) (*server, error) {
	s := &server{dir: dir, process: procs.Server{Log: filepath.Join(dir, "postgresql.log")}}
	err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700), os.WriteFile(s.hba(), []byte("local all all trust\n"), 0o600))
	if err != nil {
		return nil, fmt.Errorf("make a server's directory: %w", err)
	}
	return s, nil
}

func (s *server) tablespaces() string { return filepath.Join(s.dir, "tablespaces") }

func (s *server) data() string { return filepath.Join(s.dir, "data") }
func (s *server) hba() string  { return filepath.Join(s.dir, "hba.conf") }
func (s *server) dsn() string  { return "user=postgres dbname=postgres port=5432 host=" + s.dir }

// startServer starts the server. It overrides the paths and the standbys that the member's configuration files in the
// data directory name.
func (p *Profile) startServer(ctx context.Context, s *server, settings ...string) error {
	args := []string{"-D", s.data()}
	for _, set := range append(settings, "data_directory="+s.data(), "listen_addresses=", "port=5432", "unix_socket_directories="+s.dir,
		"hba_file="+s.hba(),
		"ident_file="+filepath.Join(s.data(), "pg_ident.conf"), "archive_mode=off", "synchronous_standby_names=", "fsync=off",
		"dynamic_shared_memory_type=mmap") {
		args = append(args, "-c", set)
	}
	return s.process.Start(p.command(context.WithoutCancel(ctx), "postgres", args...), func(cmd *exec.Cmd) error {
		// The parent-death signal is sent when the starting thread exits, as threads do that have entered a host's namespace.
		// The sandbox's supervisor stops the server if this process dies.
		cmd.SysProcAttr.Pdeathsig = 0
		return cmd.Start()
	})
}

// close ends the server and all its processes. Its files stay.
func (s *server) close() error {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if s.process.Signal(syscall.SIGQUIT) == nil { // so that the postmaster reaps its children
		select {
		case <-s.process.Gone():
		case <-ctx.Done():
		}
	}
	err := errors.Join(s.process.Kill(), procs.End(ctx, func() []int { return procs.In(s.dir) }))
	procs.FreeSharedMemory(s.dir)
	return err
}

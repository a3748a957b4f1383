package pgmgr

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestFilesOutsideTheDataDirectoryStayReadable(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o027))
	for _, c := range []struct {
		existing, written string
		has, want         os.FileMode
	}{
		{"postgresql.conf", "postgresql.conf", 0o644, 0o644},
		{"postgresql.conf", "postgresql.conf", 0o600, 0o600},
		{"postgresql.base.conf", "postgresql.conf", 0o644, 0o644},
		{"postgresql.base.conf", "postgresql.conf", 0o600, 0o600},
		{"pg_hba.conf", "pg_hba.conf", 0o640, 0o640},
		{"other", "postgresql.conf", 0o644, 0o640},
		{"other", "pg_hba.conf", 0o644, 0o600},
	} {
		cfg := Config{DataDir: t.TempDir(), ConfigDir: t.TempDir()}
		prepared := errors.Join(os.WriteFile(cfg.ConfPath(c.existing), nil, 0o600), os.Chmod(cfg.ConfPath(c.existing), c.has))
		_, updated := UpdateFile(cfg, cfg.ConfPath(c.written), []byte("# new\n"))
		info, err := os.Stat(cfg.ConfPath(c.written))
		if err = errors.Join(prepared, updated, err); err != nil {
			t.Fatal(err)
		}
		if info.Mode() != c.want {
			t.Errorf("with %s at %v, %s gets %v, want %v", c.existing, c.has, c.written, info.Mode(), c.want)
		}
	}
}

func TestOtherUsersCannotReadAFileWithAPassword(t *testing.T) {
	for line, want := range map[string]os.FileMode{
		"primary_conninfo = 'host=a sslpassword=x'":                   0o640,
		"archive_command = 'AWS_SECRET_ACCESS_KEY=x wal-g wal-push'":  0o640,
		"restore_command = 'curl ftp://me:x@a/%f'":                    0o640,
		"host all all all ldap ldapbindpasswd=x":                      0o640,
		"host all all all radius radiussecrets=x":                     0o640,
		"primary_conninfo = 'host=a passfile=/secrets/pgpass port=1'": 0o644,
		"password_encryption = 'md5'":                                 0o644,
		"# such as password=x":                                        0o644,
	} {
		cfg := Config{DataDir: t.TempDir(), ConfigDir: t.TempDir()}
		prepared := errors.Join(os.WriteFile(cfg.ConfFile(), nil, 0o600), os.Chmod(cfg.ConfFile(), 0o644))
		_, updated := UpdateFile(cfg, cfg.ConfFile(), []byte("# new\n"+line+"\n"))
		info, err := os.Stat(cfg.ConfFile())
		if err = errors.Join(prepared, updated, err); err != nil {
			t.Fatal(err)
		}
		if info.Mode() != want {
			t.Errorf("with %s it gets %v, want %v", line, info.Mode(), want)
		}
	}
}

package pooler

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/proxy/link"
)

// heading marks the file as Regent's, so that it may be overwritten.
const heading = "; Written by Regent, from regent.pgbouncer. Include it below [databases].\n"

var hostForm = regexp.MustCompile(`^[\w.:%-]+$`)

// render returns the content of the included file for a leader.
func render(databases []config.PooledDatabase, to *link.Notice) (string, error) {
	if !hostForm.MatchString(to.Host) || to.Port <= 0 {
		return "", fmt.Errorf("point the pools to %s: %q, port %d, is not a valid address", to.Name, to.Host, to.Port)
	}
	text := heading
	for _, d := range databases {
		text += strings.TrimSpace(fmt.Sprintf("%s = %s %s", d.Name, addressOf(to), d.Options)) + "\n"
	}
	return text, nil
}

func addressOf(to *link.Notice) string { return fmt.Sprintf("host=%s port=%d", to.Host, to.Port) }

var addressForm = regexp.MustCompile(`host=\S+ port=\d+`)

// addressIn returns where the included file leads, in the form of addressOf, or "".
func addressIn(path string) string {
	text, _ := readOwn(path) // the next attempt to write it reports the error
	return addressForm.FindString(text)
}

// Prepare creates the included file if it is missing, because PgBouncer doesn't start without it. It fails if Regent
// didn't write the existing file.
func Prepare(path string) error {
	have, err := readOwn(path)
	if err != nil || have != "" {
		return err
	}
	return replace(path, heading)
}

// readOwn reads a file that Regent has written. It returns "" if the file is missing.
func readOwn(path string) (string, error) {
	have, err := os.ReadFile(path)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("read regent.pgbouncer.file: %w", err)
	case strings.TrimSpace(string(have)) != "" && !strings.HasPrefix(string(have), heading):
		return "", fmt.Errorf(
			"regent.pgbouncer.file: %s was not written by Regent, and is left alone: name a new file, which pgbouncer.ini includes", path)
	}
	return string(have), nil
}

// replace writes a file so that a reader sees all of the old text or all of the new, also after a power cut. There are
// no secrets in it, and PgBouncer may run as another user.
func replace(path, text string) error {
	err := atomicfile.Write(path, []byte(text), 0o644)
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Op == "open" && failed.Path != filepath.Dir(path) { // the temporary file
		return fmt.Errorf("write %s: %w: this user must be able to write to its directory", path, failed.Err)
	}
	return err
}

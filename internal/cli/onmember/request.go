package onmember

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/dbimport"
)

// zoneVariable has the user's time zone, as the text of its file. TZ would reach pgBackRest, which names its backups by local time.
const zoneVariable = "REGENT_ZONE"

// request is what a member is asked to run.
type request struct {
	Cluster       string
	Args, Environ []string
	// OnLeader is set for a command that does its work only on the leader's host.
	OnLeader bool
	// Input is set if the standard input is relayed. Files is the number of further inputs.
	Input bool
	Files int
	// Terminal is set if input and output are one. ErrorsApart is set if errors go elsewhere.
	Terminal    *unix.Winsize
	ErrorsApart bool
}

// Zone returns the time zone of the user for whom this process runs on a member, or nil.
func Zone(a *session.App) *time.Location {
	text, _ := base64.StdEncoding.DecodeString(a.Variable(zoneVariable)) // anything else is no zone
	zone, _ := time.LoadLocationFromTZData("Local", text)
	return zone
}

// zoneFile looks where package time does. Without a file, that uses UTC.
func zoneFile(environ []string) string {
	file := "/etc/localtime"
	for _, pair := range environ {
		if name, set := strings.CutPrefix(pair, "TZ="); set {
			if file = strings.TrimPrefix(name, ":"); !filepath.IsAbs(file) {
				file = filepath.Join("/usr/share/zoneinfo", file)
			}
		}
	}
	text, err := os.ReadFile(file)
	if err != nil { // a header with one zone, which has no offset
		text = slices.Concat([]byte("TZif"), make([]byte, 35), []byte{1, 0, 0, 0, 4}, make([]byte, 6), []byte("UTC\x00"))
	}
	return base64.StdEncoding.EncodeToString(text)
}

// prepare completes the request, and refuses what would mean something else on a member.
func (c *call) prepare() error {
	if i := slices.IndexFunc(c.Args, func(arg string) bool { return strings.HasPrefix(arg+"=", "--"+onFlag+"=") }); c.on != "" && i >= 0 {
		c.Args = slices.Delete(c.Args, i, i+2-min(strings.Count(c.Args[i], "="), 1))
	}
	c.OnLeader = c.name() == "backup" && c.on == "" && c.option("list")+c.option("verify")+c.option("record") == ""
	c.Input = slices.Contains(strings.Fields(withInput), c.name()) && c.option("force") == "" && c.option("command") == ""
	variables := "TERM NO_COLOR EDITOR"
	switch c.name() {
	case "psql", "query", "top":
		variables += " PGDATABASE PGUSER PGPASSWORD PGOPTIONS PGAPPNAME PGTZ PGDATESTYLE PGCLIENTENCODING"
	case "import":
		variables += " PGPORT PGSSLMODE PGSSLROOTCERT PGSSLCERT PGSSLKEY PGSSLCRL"
		password, err := dbimport.SourcePassword(c.args[0], c.app.Variable)
		if err != nil {
			return cmdline.Usage(c.cmd, "Invalid value for SOURCE: %v.", err)
		}
		c.Environ = append(c.Environ, "PGPASSWORD="+password)
	}
	for name := range strings.FieldsSeq(variables) {
		if value := c.app.Variable(name); value != "" {
			c.Environ = append(c.Environ, name+"="+value)
		}
	}
	c.Environ = append(c.Environ, zoneVariable+"="+zoneFile(c.app.Env.Environ))
	if c.name() == "psql" {
		return c.preparePsql(c.Args[len(c.Args)-len(c.args):])
	}
	return c.prepareOptions()
}

func (c *call) prepareOptions() error {
	switch into := c.option("into"); {
	case c.option("output") != "":
		return c.refuse("--output", "redirect the output with >")
	case c.option("dir") != "":
		return c.refuse("--dir", "copy the directory to a member, and run the command there")
	case c.option("schedule") != "":
		return cmdline.Usage(c.cmd, "--schedule is for a service on each member.")
	case c.name() == "restore" && into != "" && !filepath.IsAbs(into):
		return cmdline.Usage(c.cmd, "--into is a directory on a member, so give its whole path.")
	}
	for _, name := range []string{"file", "apply", "replace"} {
		if file := c.option(name); file != "" {
			c.Input = c.Input && name != "file" || file == "-"
			there, err := c.send(file)
			if err != nil {
				return err
			}
			end := slices.Index(append(slices.Clone(c.Args), "--"), "--")
			c.Args = slices.Insert(c.Args, end, "--"+name+"="+there) // the last one counts
		}
	}
	return nil
}

func (c *call) refuse(option, advice string) error {
	return cmdline.Usage(c.cmd, "%s names a file on this computer, but the command runs on a member: %s.", option, advice)
}

// send returns the name under which the command can read a file of this computer.
func (c *call) send(file string) (string, error) {
	if file == "-" {
		return file, nil
	}
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	c.files, c.Files = append(c.files, f), c.Files+1
	return fmt.Sprintf("/dev/fd/%d", 2+c.Files), nil
}

// preparePsql changes psql's arguments in place.
func (c *call) preparePsql(args []string) error {
	scripted, reads := slices.Contains(args, "-l"), false
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		letter, at := psqlOption(args[i])
		if letter != 0 && at == len(args[i]) && i+1 < len(args) {
			i, at = i+1, 0
		}
		value := args[i][at:]
		switch letter {
		case 'o', 'L':
			return c.refuse("psql's -"+string(letter), "redirect the output with >")
		case 'c':
			scripted, reads = true, reads || strings.Contains(strings.ToLower(value), "stdin")
		case 'f':
			there, err := c.send(value)
			if err != nil {
				return err
			}
			args[i], scripted, reads = args[i][:at]+there, true, reads || value == "-" || readsInput(c.files[c.Files-1])
		}
	}
	c.Input = reads || !scripted
	return nil
}

// readsInput looks for psql's pstdin in the first megabyte of a script. A pipe can't be read twice, so it may have that.
func readsInput(script *os.File) bool {
	text, err := io.ReadAll(io.NewSectionReader(script, 0, 1<<20))
	return err != nil || strings.Contains(strings.ToLower(string(text)), "pstdin")
}

// psqlOption returns the letter of an option that takes a value, and where in the argument that begins. Otherwise it returns 0.
func psqlOption(arg string) (letter byte, at int) {
	const letters = "cdfvLoFPRThpUv"
	names := strings.Fields("command dbname file set log-file output field-separator pset record-separator table-attr host port username " +
		"variable")
	if long, is := strings.CutPrefix(arg, "--"); is {
		name, _, _ := strings.Cut(long, "=")
		if i := slices.IndexFunc(names, func(n string) bool { return strings.HasPrefix(n, name) }); i >= 0 { // it may be cut short
			return letters[i], cmp.Or(strings.IndexByte(arg, '=')+1, len(arg))
		}
	} else if i := strings.IndexAny(arg, letters); i > 0 && arg[0] == '-' {
		return arg[i], i + 1
	}
	return 0, 0
}

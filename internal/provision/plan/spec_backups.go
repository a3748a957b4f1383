package plan

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config"
)

// Backups says where pgBackRest's repository is, and how it is used.
type Backups struct {
	// To is an absolute path or s3://BUCKET/PATH. If it is empty, the cluster has no backups.
	To       string `yaml:"to,omitempty"`
	Endpoint string `yaml:"s3_endpoint,omitempty"`
	Region   string `yaml:"s3_region,omitempty"`
	// Stanza is set if the backups are shared with the cluster of that name.
	Stanza string `yaml:"stanza,omitempty"`
	// FullOn, VerifyIn and VerifyOn are the members' settings of these names. Without FullOn, every backup is full, as in a
	// plan from before it existed.
	FullOn    string `yaml:"full_on,omitempty"`
	VerifyIn  string `yaml:"verify_in,omitempty"`
	VerifyOn  string `yaml:"verify_on,omitempty"`
	Encrypted bool   `yaml:"encrypted,omitempty"`
	// FastCompression is set for a new repository. Without it, pgBackRest's own default applies.
	FastCompression bool `yaml:"fast_compression,omitempty"`
}

// DefaultFullOn is what a new repository gets.
const DefaultFullOn = "Sun"

// KeepsByTime reports whether the default retention is seven days. Otherwise it is seven full backups, or the plan's own.
func (c Cluster) KeepsByTime() bool {
	return c.Backups.FullOn != "" && !c.PgBackRest.Has("repo1-retention-full") && !c.PgBackRest.Has("repo1-retention-full-type")
}

// verifyDir leaves room for the path of a Unix socket below it, and needs no quoting.
var verifyDir = regexp.MustCompile(`^/[A-Za-z0-9_./+-]{1,59}$`)

func (c Cluster) checkUseOfBackups() error {
	b := c.Backups
	for _, option := range [][2]string{{"--full-on", b.FullOn}, {"--verify-on", b.VerifyOn}} {
		if _, err := config.ParseDays(option[1]); err != nil && option[1] != "" {
			return fmt.Errorf("%s %w", option[0], err)
		}
	}
	switch {
	case b.To == "" && (b.Encrypted || b.VerifyIn != ""):
		return errors.New("--encrypt-backups and --verify-in need --backups")
	case b.VerifyOn != "" && b.VerifyIn == "":
		return errors.New("--verify-on needs --verify-in. To end the verifications, give both an empty value")
	case b.VerifyIn != "" && !verifyDir.MatchString(b.VerifyIn):
		return fmt.Errorf("--verify-in %q must be an absolute path of at most 60 letters, digits and _ . + - /", b.VerifyIn)
	case b.VerifyIn != "" && b.Path() != "" && strings.HasPrefix(path.Clean(b.VerifyIn)+"/", b.Path()+"/"):
		return errors.New("--verify-in must not be in the directory of --backups")
	}
	if i := slices.IndexFunc(c.PgBackRest, func(v Value) bool { return strings.HasPrefix(v.Name, "repo1-cipher-") }); i >= 0 && b.Encrypted {
		return c.PgBackRest[i].Refused("is set by --encrypt-backups: use only one of them")
	}
	return nil
}

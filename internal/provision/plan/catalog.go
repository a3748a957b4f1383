package plan

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// PlanRole cannot log in. Its comment says which users and readers are the plan's.
const PlanRole = "regent_plan"

// Catalog has the databases, users and extensions.
type Catalog struct {
	Databases []Database `yaml:"databases,omitempty"`
	Users     []User     `yaml:"users,omitempty"`
}

// Database is an application's. Its owner and readers need no entry in Users.
type Database struct {
	Name string `yaml:"name"`
	// Owner may be empty: use OwnerOf.
	Owner      string   `yaml:"owner,omitempty"`
	Readers    []string `yaml:"readers,omitempty,flow"`
	Extensions []string `yaml:"extensions,omitempty,flow"`
}

// User is a role that logs in.
type User struct {
	Name            string `yaml:"name"`
	ConnectionLimit *int   `yaml:"connection_limit,omitempty"`
	Settings        Values `yaml:"settings,omitempty"`
}

// WithoutSettings is the catalog for a host that is no member, because a setting may hold a secret.
func (c Catalog) WithoutSettings() Catalog {
	c.Users = slices.Clone(c.Users)
	for i := range c.Users {
		c.Users[i].Settings = nil
	}
	return c
}

// OwnerOf applies the default.
func (c Cluster) OwnerOf(d Database) string {
	if d.Name == c.Creation.Database {
		return cmp.Or(d.Owner, c.Creation.User)
	}
	return cmp.Or(d.Owner, d.Name)
}

// Roles returns each role that the catalog names, once. The first application's user may be among them.
func (c Cluster) Roles() []User {
	all := slices.Clone(c.Users)
	for _, d := range c.Databases {
		for _, name := range append([]string{c.OwnerOf(d)}, d.Readers...) {
			if !slices.ContainsFunc(all, func(u User) bool { return u.Name == name }) {
				all = append(all, User{Name: name})
			}
		}
	}
	return all
}

// FurtherUsers are the sorted names of the roles whose passwords are in Secrets.Users.
func (c Cluster) FurtherUsers() (names []string) {
	for _, u := range c.Roles() {
		if u.Name != c.Creation.User {
			names = append(names, u.Name)
		}
	}
	return slices.Sorted(slices.Values(names))
}

var (
	extensionName    = regexp.MustCompile(`^\w[\w-]{0,62}$`)
	reservedDatabase = regexp.MustCompile(`^(postgres|template[01]|pgbouncer|regent_import.*)$`)
	reservedRole     = regexp.MustCompile(`^(` + Superuser + `|` + Replication + `|` + PlanRole + `|public|none|pgbouncer|pg_.*)$`)
	unsafeSetting    = regexp.MustCompile(`^(role|session_(authorization|replication_role)|\w+_preload_libraries|password_encryption|` +
		`(dynamic_library|extension_control)_path|lo_compat_privileges|allow_system_table_mods|zero_damaged_pages|ignore_\w+)$`)
)

func (c Cluster) checkCatalog() error {
	var errs []error
	refuse := func(format string, args ...any) {
		if len(errs) < MostProblems {
			errs = append(errs, fmt.Errorf("cluster.yml: "+format, args...))
		}
	}
	checkNames := func(what string, reserved *regexp.Regexp, names []string) {
		for i, name := range names {
			switch {
			case name == "" || len(name) > 63 || !isSetting(name):
				refuse("the %s %.70q needs a name of 1 to 63 bytes, without a control character or a space at its ends", what, name)
			case reserved.MatchString(name) && name != c.Creation.User && name != c.Creation.Database || name == Superuser:
				refuse("the name %q is reserved: give the %s another", name, what)
			case slices.Contains(names[:i], name):
				refuse("the %s %q is listed twice", what, name)
			}
		}
	}
	var databases, roles []string
	for _, d := range c.Databases {
		databases = append(databases, d.Name)
		if why := c.databaseFault(d); why != "" {
			refuse("the database %.70q %s", d.Name, why)
		}
	}
	for _, u := range c.Roles() {
		roles = append(roles, u.Name)
		if n := u.ConnectionLimit; n != nil && (*n < 1 || *n > 262143) {
			refuse("the connection_limit of %.70q is not between 1 and 262143: leave it out for no limit", u.Name)
		}
		for i, v := range u.Settings {
			v.Section = "users.settings"
			if why := roleSettingFault(v, u.Settings[:i]); why != "" && len(errs) < MostProblems {
				errs = append(errs, v.Refused(why))
			}
		}
	}
	checkNames("database", reservedDatabase, databases)
	checkNames("user", reservedRole, roles)
	return errors.Join(errs...)
}

func (c Cluster) databaseFault(d Database) string {
	repeats := func(names []string) bool {
		return len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names)
	}
	scheduler := cmp.Or(c.PostgreSQL.Parameters.Get(CronDatabase), c.databaseWith("pg_cron"))
	switch {
	case d.Name == c.Creation.Database && c.OwnerOf(d) != c.Creation.User:
		return fmt.Sprintf("belongs to the first application's user %q: leave its owner out", c.Creation.User)
	case slices.Contains(d.Readers, c.OwnerOf(d)):
		return "has its owner among its readers"
	case repeats(d.Readers) || repeats(d.Extensions):
		return "lists a reader or an extension twice"
	case slices.ContainsFunc(d.Extensions, func(name string) bool { return !extensionName.MatchString(name) }):
		return "has an invalid extension: write names such as [pg_trgm, uuid-ossp]"
	case slices.Contains(d.Extensions, "pg_cron") && scheduler != d.Name:
		return fmt.Sprintf("cannot have pg_cron, which works in only one database, and that is %.70q", scheduler)
	}
	return ""
}

// roleSettingFault finds what is wrong with any server. The catalog's comparison also asks the running one.
func roleSettingFault(v Value, earlier Values) string {
	name := strings.ToLower(v.Name)
	switch on, _ := pgconf.ParseBool(v.Text); {
	case !isText(v.Text):
		return "has a line break or another control character"
	case earlier.Has(name):
		return "takes one value: write a list as one text with commas"
	case unsafeSetting.MatchString(name):
		return "would let the user bypass PostgreSQL's checks, so a plan cannot set it"
	case name == "synchronous_commit" && !on && v.Text != "remote_apply":
		return "would let a failover lose this user's commits. An application can set it for the transactions that it can afford to lose"
	case !strings.Contains(name, ".") && !config.IsParameter(name) && name != "application_name": // that is not for postgresql.conf
		return "is no parameter of PostgreSQL"
	}
	return pgconf.BadParameter(name, v.Text)
}

func (s Secrets) checkUsers(c Cluster) (err error) {
	for _, name := range c.FurtherUsers() {
		if password := s.Users[name]; password == "" || !isSetting(password) {
			err = errors.Join(err, fmt.Errorf("users: %.70q needs a password, without a control character or a space at its ends", name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Users)) {
		if _, twice := s.PoolUsers[name]; twice {
			err = errors.Join(err, fmt.Errorf("pool_users: %.70q has its password under users, and is admitted to the pool anyway: remove it", name))
		}
	}
	return err
}

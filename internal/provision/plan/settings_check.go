package plan

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

var (
	settingName      = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_./-]*$`)
	managedParameter = regexp.MustCompile(`^(ssl|ssl_(cert|key|ca)_file|unix_socket_directories|synchronous_standby_names|include(_\w+)?)$`)
	archiveParameter = regexp.MustCompile(`^(?i:archive_(mode|command|library)|restore_command)$`)
	sizeParameter    = regexp.MustCompile(`^(\w*work_mem|(shared|temp|wal)_buffers|effective_cache_size|(min|max)_wal_size)$`)
	managedOption    = regexp.MustCompile(`^(stanza|(pg|db)\d*-.*|repo1?-(type|path|host|s3-(bucket|region|endpoint|key|key-secret)))$`)
	retentionOption  = regexp.MustCompile(`^repo\d+-retention-(full|diff|archive)$`)
	repositoryOption = regexp.MustCompile(`(^|-)(retention|cipher)-`)
	count            = regexp.MustCompile(`^[1-9]\d{0,6}$`)
	ruleField        = regexp.MustCompile(`#.*|(?:"[^"]*"|,\s*|[^\s"#])+`)
	rejectsAll       = regexp.MustCompile(`^host(ssl)? all all (all|\S+/0) reject$`)
	agentsRoles      = regexp.MustCompile(`^((` + Superuser + `|` + Replication + `)(,\s*|$))+$`)
)

var timerKeys = []string{"OnCalendar", "RandomizedDelaySec", "AccuracySec"}

func didYouMean(name string) string {
	if name == "" {
		return ""
	}
	return " — did you mean `" + name + "`?"
}

// Refused is the error for a bad value. It doesn't quote the value, which may be a secret.
func (v Value) Refused(why string) error {
	return fmt.Errorf("cluster.yml, line %d: %s %s", v.Line, shownKey(v.Key()), why)
}

// checkSettings finds what is wrong on any host. `regent join` also asks the host's programs.
func (c Cluster) checkSettings() error {
	var errs []error
	for _, h := range append([]Host{{Settings: c.Settings}}, c.Hosts...) {
		all := h.All()
		for i, v := range all {
			why := v.fault()
			repeats := v.Section == HBA || v.Section == PgBackRest || v.Key() == Timer+".OnCalendar"
			switch {
			case h.Witness:
				why = "has no effect on a witness"
			case h.Name != "" && v.Section == PgBackRest && repositoryOption.MatchString(v.Name):
				why = "must be at the left margin: all members share the repository, and the others would delete or damage its backups"
			case h.Name != "" && v.Section == Parameters && config.WhoSets(v.Name) == config.SetByAll:
				why = "must be at the left margin, because all members must agree on it"
			case !repeats && i > 0 && all[i-1].Key() == v.Key():
				why = "takes one value: write a list as one text with commas"
			case c.Backups.To == "" && slices.Contains([]string{PgBackRest, Timer, Backup}, v.Section):
				why = "has no effect without --backups"
			case c.Backups.To != "" && v.Section == Parameters && archiveParameter.MatchString(v.Name):
				why = "is set by `regent init`, for the backups"
			}
			if why != "" && len(errs) < MostProblems {
				errs = append(errs, v.Refused(why))
			}
		}
	}
	return errors.Join(errs...)
}

var (
	optionName = regexp.MustCompile(`^[a-z0-9-]+$`)
	remoteHost = regexp.MustCompile(`^repo\d+-host$`)
)

// WhyIdle continues a sentence that begins with the key of one of a member's values, if that value has no effect on any host.
// It is no part of Check, because earlier releases accepted such values, and their bundles must still open.
func (c Cluster) WhyIdle(h Host, v Value) string {
	switch v.Section {
	case Tags:
		from, known := c.Host(v.Text)
		if meant := config.MeantTag(v.Name); meant != "" && meant != v.Name {
			return "would be a custom tag, which has no effect" + didYouMean(meant)
		}
		if v.Name == "replicatefrom" && v.Text != "" && h.Tags.Has(v.Name) && (!known || from.Witness || from.Name == h.Name) {
			return "has no effect, because it names no other member: the members are " + Names(c.Members())
		}
	case PgBackRest:
		return idleOption(v, h.PgBackRest, c.PgBackRest)
	}
	return ""
}

// idleOption knows the cases that pgBackRest itself does not report.
func idleOption(v Value, own, shared Values) string {
	get := func(name string) string { return cmp.Or(own.Get(name), shared.Get(name)) }
	switch name := strings.Trim(strings.ReplaceAll(strings.ToLower(v.Name), "_", "-"), "-"); {
	case name != v.Name && optionName.MatchString(name):
		return "is no option of pgBackRest, whose names have dashes and lower case" + didYouMean(name)
	case name == "delta" && v.Text == "n":
		return "has no effect, because a new member is restored with --delta, and n is the default otherwise"
	case name == "backup-standby" && v.Text != "n":
		return "cannot work, because the primary makes the backups, and its pgBackRest knows no standby"
	case (name == "spool-path" || name == "archive-get-queue-max") && get("archive-async") != "y":
		return "has no effect without `archive-async: y`"
	case name == "compress-level" && get("compress-type") == "none":
		return "has no effect with `compress-type: none`"
	case (name == "cmd-ssh" || name == "compress-level-network") &&
		!slices.ContainsFunc(slices.Concat(own, shared), func(other Value) bool { return remoteHost.MatchString(other.Name) }):
		return "has no effect, because no repository is on another host"
	}
	return ""
}

// fault continues a sentence that begins with the key. It is empty for a good value.
func (v Value) fault() string {
	switch {
	case !isText(strings.ReplaceAll(v.Text, "\t", " ")):
		return "has a line break or another control character"
	case v.Section == HBA:
		return ruleFault(v.Text)
	case !settingName.MatchString(v.Name):
		return "is not the name of a setting"
	case v.Section == Parameters:
		return parameterFault(strings.ToLower(v.Name), v.Text)
	case v.Section == Backup && slices.Contains([]string{"full_on", "verify_in", "verify_on"}, v.Name):
		return "belongs below backups, at the left margin"
	case v.Section == Backup && v.Name != "max_age":
		return "cannot be set here: only max_age can"
	case v.Section != PgBackRest && v.Section != Timer:
		return ""
	case v.Text == "" || !isSetting(v.Text):
		return "is empty, or begins or ends with a space"
	case v.Section == Timer && !slices.Contains(timerKeys, v.Name):
		return "is none of OnCalendar, RandomizedDelaySec and AccuracySec" + didYouMean(config.Closest(v.Name, timerKeys))
	case managedOption.MatchString(v.Name):
		return "is set by `regent init`: see its options"
	case retentionOption.MatchString(v.Name) && !count.MatchString(v.Text):
		return "must be a number from 1, without a leading zero"
	}
	return ""
}

func parameterFault(name, text string) string {
	_, isSize := pgconf.ParseBytes(text)
	switch {
	case config.WhoSets(name) == config.SetByAgent || managedParameter.MatchString(name):
		return "is managed by Regent"
	case sizeParameter.MatchString(name) && !isSize && text != "-1":
		return "must be a size such as 512MB, with the unit kB, MB, GB or TB"
	}
	return pgconf.BadParameter(name, text)
}

// ruleFault matters because PostgreSQL does not start with an invalid rule, and has no command that checks one.
func ruleFault(rule string) string {
	among := func(words, word string) bool { return slices.Contains(strings.Fields(words), word) }
	fields := slices.DeleteFunc(ruleField.FindAllString(rule, -1), func(f string) bool { return f[0] == '#' })
	if len(fields) < 4 || !among("local host hostssl hostnossl hostgssenc hostnogssenc", fields[0]) ||
		strings.Count(rule, `"`)%2 != 0 || strings.HasSuffix(rule, `\`) {
		return "needs rules such as: hostssl DATABASE USER 10.0.0.0/24 scram-sha-256"
	}
	kind, rest := fields[0], fields[3:]
	if kind != "local" {
		isIP := func(s string) bool { _, err := netip.ParseAddr(s); return err == nil }
		switch _, err := netip.ParsePrefix(rest[0]); {
		case len(rest) > 1 && isIP(rest[0]) && isIP(rest[1]):
			rest = rest[2:]
		case err == nil || IsDNSName(strings.TrimPrefix(rest[0], ".")):
			rest = rest[1:]
		default:
			return "has an address that is neither a host name nor a network such as 10.0.0.5/32"
		}
	}
	switch {
	case len(rest) == 0 || !among("trust reject scram-sha-256 md5 password gss ident peer ldap radius cert pam oauth", rest[0]):
		return "lacks an address, or a method that PostgreSQL knows"
	case rest[0] == "peer" && kind != "local" || rest[0] == "cert" && kind != "hostssl" || rest[0] == "gss" && kind == "local":
		return "has a method that does not work with " + kind
	case rejectsAll.MatchString(strings.Join(fields, " ")):
		return "would lock out --clients, whose rules come later. What no rule allows is refused anyway"
	case agentsRoles.MatchString(fields[2]):
		return "has no effect, because the rules for the agents' roles come first: create another role"
	}
	options := map[string]string{
		"ldap": `ldap\w+`, "radius": `radius\w+`, "pam": `pam\w+`, "gss": "map|include_realm|krb_realm", "oauth": `[\w.]+`,
		"ident": "map", "peer": "map", "cert": "map",
	}[rest[0]]
	for _, option := range rest[1:] {
		ofTLS := kind == "hostssl" && among("clientcert=verify-ca clientcert=verify-full clientname=CN clientname=DN", option)
		if !ofTLS && (options == "" || !regexp.MustCompile("^("+options+")=").MatchString(option)) {
			return "has an option that does not work with its type and method"
		}
	}
	return ""
}

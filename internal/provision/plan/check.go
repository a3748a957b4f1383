package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pgregent/regent/events"
)

// The names of clusters, hosts and sites become parts of paths and of command lines, which no quoting would protect.
var (
	plainName  = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)
	dnsName    = regexp.MustCompile(`^([A-Za-z0-9]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?\.)*[A-Za-z0-9]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?$`)
	numeric    = regexp.MustCompile(`^[0-9.]+$`)
	locale     = regexp.MustCompile(`^(C|POSIX|[A-Za-z_]+\.(?i:utf-?8)(@[a-z]+)?)$`)
	bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

	loginName   = regexp.MustCompile(`^\w[\w.@-]*$`)
	destination = regexp.MustCompile(`^((\w[\w.@-]*@)?(\w[\w.-]*|[[:xdigit:]]*:[[:xdigit:]]*:[[:xdigit:]:.]*)|` +
		`ssh://(\w[\w.-]*@)?(\w[\w.-]*|\[[[:xdigit:]:.]+\])(:\d+)?)$`)
)

// CheckName checks the name of a cluster, host or site. what says which of them it is.
func CheckName(what, name string) error {
	if !plainName.MatchString(name) {
		return fmt.Errorf("%s %q is invalid: use up to 63 letters, digits and the signs _ . -, and begin with a letter or digit", what, name)
	}
	return nil
}

// IsDNSName reports whether a certificate can have the text as a host name.
func IsDNSName(name string) bool {
	return len(name) <= 253 && dnsName.MatchString(name) && !numeric.MatchString(name)
}

// Check returns all that is wrong with a description, except for the choice of voters.
func (c Cluster) Check() error {
	errs := []error{CheckName("the cluster's name", c.Name), c.checkHosts(), c.Ports.check(), c.Creation.check(), c.checkStore()}
	if c.Name == "global" {
		errs = append(errs, errors.New(`the cluster's name must not be "global", which pgBackRest reserves`))
	}
	if c.Backups.Stanza != "" {
		errs = append(errs, CheckName("the stanza", c.Backups.Stanza))
	}
	if c.ID == "" {
		errs = append(errs, errors.New("the cluster's id is missing"))
	}
	for _, network := range c.Clients {
		_, err := Network(network)
		errs = append(errs, err)
	}
	for _, name := range c.Names {
		if ip, err := netip.ParseAddr(name); (err != nil || ip.Zone() != "") && !IsDNSName(strings.TrimPrefix(name, "*.")) {
			errs = append(errs, fmt.Errorf("--name %q is neither a host name nor an IP address", name))
		}
	}
	if c.Postgres != 0 && c.Postgres < 12 {
		errs = append(errs, fmt.Errorf("--postgres %d is too old: Regent needs PostgreSQL 12 or later", c.Postgres))
	}
	if c.CertificateDays < 1 || c.CertificateDays > 3650 {
		errs = append(errs, fmt.Errorf("--certificate-days %d is not between 1 and 3650", c.CertificateDays))
	}
	if c.TakeoverAfter != 0 && (c.TakeoverAfter < 2 || c.TakeoverAfter > 3600) {
		errs = append(errs, fmt.Errorf("--takeover-after %d is not between 2 and 3600 seconds", c.TakeoverAfter))
	}
	return errors.Join(append(errs, c.Backups.check(), c.checkUseOfBackups(),
		c.checkPool(), c.checkCatalog(), c.checkSSH(), c.checkSettings(), c.checkDynamic())...)
}

// checkSSH refuses what ssh would take for an option, and what a shell in its configuration could misread.
func (c Cluster) checkSSH() (err error) {
	destinations := slices.Concat(c.AppHosts, c.MonitoringHosts)
	for _, h := range c.those(func(h Host) bool { return h.SSH != "" }) {
		destinations = append(destinations, h.SSH)
	}
	for _, d := range destinations {
		if !destination.MatchString(d) {
			err = errors.Join(err, fmt.Errorf("%q is no destination for ssh: write HOST, USER@HOST or ssh://USER@HOST:PORT", d))
		}
	}
	if c.SSHUser != "" && !loginName.MatchString(c.SSHUser) {
		err = errors.Join(err, fmt.Errorf("--ssh-user %q is not the name of a user", c.SSHUser))
	}
	return err
}

// Network reads a network of clients. A single address is a network too.
func Network(text string) (netip.Prefix, error) {
	if ip, err := netip.ParseAddr(text); err == nil && ip.Zone() == "" {
		return netip.PrefixFrom(ip, ip.BitLen()), nil
	}
	network, err := netip.ParsePrefix(text)
	switch {
	case err != nil:
		return network, fmt.Errorf("--clients %q is not a network such as 10.0.0.0/24, or an IP address", text)
	case network != network.Masked():
		return network, fmt.Errorf("--clients %q is ambiguous: write %s for the network, or %s for one host",
			text, network.Masked(), network.Addr())
	}
	return network, nil
}

func (c Cluster) checkHosts() error {
	if len(c.Members()) == 0 {
		return errors.New("the cluster has no member: name each host as NAME=ADDRESS, such as pg1=10.0.0.11")
	}
	errs := []error{CheckApart(c.Hosts)}
	for _, h := range c.Hosts {
		errs = append(errs, h.check())
	}
	if without := c.those(func(h Host) bool { return h.Site == "" }); len(without) > 0 && len(without) < len(c.Hosts) {
		errs = append(errs, fmt.Errorf("%s would have no site: give every host one, as in NAME=ADDRESS@SITE, or none", Names(without)))
	}
	return errors.Join(errs...)
}

// CheckApart refuses hosts that share a name or an address.
func CheckApart(hosts []Host) error {
	var errs []error
	for i, h := range hosts {
		for _, other := range hosts[:i] {
			switch {
			case events.SlotName(events.NodeName(h.Name)) == events.SlotName(events.NodeName(other.Name)):
				errs = append(errs, fmt.Errorf("the names %s and %s are too much alike: they must differ in a letter or digit", other.Name, h.Name))
			case sameAddress(h.Address, other.Address):
				errs = append(errs, fmt.Errorf("%s and %s both have the address %s", other.Name, h.Name, h.Address))
			}
		}
	}
	return errors.Join(errs...)
}

func sameAddress(a, b string) bool {
	x, errX := netip.ParseAddr(a)
	y, errY := netip.ParseAddr(b)
	return strings.EqualFold(a, b) || errX == nil && errY == nil && x.Unmap() == y.Unmap()
}

func (h Host) check() error {
	if err := CheckName("the host's name", h.Name); err != nil {
		return err
	}
	ip, err := netip.ParseAddr(h.Address)
	switch {
	case strings.EqualFold(h.Name, Clients):
		return fmt.Errorf("no host can be called %s, which is the name of the applications' bundle", Clients)
	case err != nil && !IsDNSName(h.Address):
		return fmt.Errorf("the address %q of %s is neither an IP address nor a host name; give it without a port", h.Address, h.Name)
	case strings.EqualFold(h.Address, "localhost") || err == nil && (!ip.IsGlobalUnicast() || ip.Zone() != "" || ip.Is4In6()):
		return fmt.Errorf("other hosts cannot reach %s at %s: give its address on their network", h.Name, h.Address)
	case h.Site != "":
		return CheckName("the site", h.Site)
	}
	return nil
}

func (p Ports) check() error {
	all := []int{p.Postgres, p.REST, p.Raft}
	for i, flag := range []string{"--port", "--rest-port", "--raft-port"} {
		if all[i] < 1024 || all[i] > 65535 {
			return fmt.Errorf("%s %d is not between 1024 and 65535", flag, all[i])
		}
		if slices.Contains(all[:i], all[i]) {
			return fmt.Errorf("%s %d is used twice", flag, all[i])
		}
	}
	return nil
}

func (c Creation) check() error {
	var errs []error
	for _, n := range []struct {
		flag, name string
		taken      []string
	}{
		{"--database", c.Database, []string{"postgres", "template0", "template1"}},
		{"--user", c.User, []string{Superuser, Replication, "public", "none"}},
	} {
		switch {
		case n.name == "" || len(n.name) > 63 || !isText(n.name):
			errs = append(errs, fmt.Errorf("%s %q is invalid: use 1 to 63 bytes of UTF-8, without control characters", n.flag, n.name))
		case slices.Contains(n.taken, n.name) || n.flag == "--user" && strings.HasPrefix(n.name, "pg_"):
			errs = append(errs, fmt.Errorf("the name %q is reserved: give the application another with %s", n.name, n.flag))
		}
	}
	if !locale.MatchString(c.Locale) {
		errs = append(errs, fmt.Errorf("--locale %q is not a UTF-8 locale such as en_US.UTF-8", c.Locale))
	}
	return errors.Join(errs...)
}

func isText(s string) bool { return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl) }

// isSetting reports whether pgBackRest reads a value as it is. Its file has no quoting, and it trims each line.
func isSetting(s string) bool { return isText(s) && s == strings.TrimSpace(s) }

func (b Backups) check() error {
	name, _, s3 := b.S3()
	switch {
	case !s3 && b.Endpoint+b.Region != "":
		return errors.New("--s3-endpoint and --s3-region need --backups s3://BUCKET/PATH")
	case b.To == "":
	case !isSetting(b.To) || !isSetting(b.Path()) || !s3 && len(b.Path()) < 2:
		return fmt.Errorf("--backups %q is neither the absolute path of a directory nor s3://BUCKET/PATH", b.To)
	case !s3:
	case !bucketName.MatchString(name):
		return fmt.Errorf("--backups %q has no valid bucket: use 3 to 63 lower-case letters, digits, dots and dashes", b.To)
	case !plainName.MatchString(b.Region):
		return errors.New("--backups on S3 needs --s3-region, such as us-east-1")
	case b.Endpoint != "" && Server(b.Endpoint, "https").Scheme == "http":
		return fmt.Errorf("--s3-endpoint %q has no TLS, which pgBackRest requires", b.Endpoint)
	case b.Endpoint != "":
		return checkServer("--s3-endpoint", b.Endpoint)
	}
	return nil
}

func checkServer(flag, address string) error {
	u := Server(address, "http")
	if u.User != nil || strings.Contains(address, "@") { // the message must not repeat a password
		return fmt.Errorf("%s must have no user or password: `regent init --help` names the variables for those", flag)
	}
	_, notIP := netip.ParseAddr(u.Hostname())
	port, _ := strconv.Atoi(u.Port()) // without one it is 0
	if u.Scheme != "http" && u.Scheme != "https" || notIP != nil && !IsDNSName(u.Hostname()) || port > 65535 ||
		strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return fmt.Errorf("%s %q is not a server such as https://HOST:PORT", flag, address)
	}
	return nil
}

func (c Cluster) checkStore() error {
	if len(c.Etcd) > 0 && c.Consul != "" {
		return errors.New("give either --etcd or --consul")
	}
	if witnesses := c.Witnesses(); c.Store() != "raft" && len(witnesses) > 0 {
		return fmt.Errorf("a witness votes only in the embedded store: leave out %s", Names(witnesses))
	}
	if c.Consul != "" {
		return checkServer("--consul", c.Consul)
	}
	for _, server := range c.Etcd {
		if err := checkServer("--etcd", server); err != nil {
			return err
		}
		if Server(server, "http").Scheme != Server(c.Etcd[0], "http").Scheme {
			return errors.New("--etcd mixes http and https")
		}
	}
	return nil
}

// Check returns what is wrong with the secrets of a whole cluster. It never quotes one.
func (s Secrets) Check(c Cluster) error {
	_, _, s3 := c.Backups.S3()
	errs := []error{s.checkPoolUsers(c), s.checkUsers(c)}
	for _, secret := range []struct {
		name, value string
		needed      bool
	}{
		{"application", s.Application, true}, {"superuser", s.Superuser, true}, {"replication", s.Replication, true},
		{"rest", s.REST, true}, {"raft", s.Raft, true},
		{"s3_key_id (AWS_ACCESS_KEY_ID)", s.S3KeyID, s3}, {"s3_key (AWS_SECRET_ACCESS_KEY)", s.S3Key, s3},
		{"backup_key (a member has it as repo1-cipher-pass in /etc/pgbackrest/conf.d)", s.BackupKey, c.Backups.Encrypted},
		{"etcd_user (PATRONI_ETCD3_USERNAME)", s.EtcdUser, s.EtcdPassword != ""},
		{"etcd_password (PATRONI_ETCD3_PASSWORD)", s.EtcdPassword, s.EtcdUser != ""},
		{"consul_token (PATRONI_CONSUL_TOKEN)", s.ConsulToken, false},
	} {
		switch {
		case secret.value == "" && secret.needed:
			errs = append(errs, fmt.Errorf("the secret %s is missing", secret.name))
		case !isSetting(secret.value):
			errs = append(errs, fmt.Errorf("the secret %s has a control character, or begins or ends with a space", secret.name))
		}
	}
	return errors.Join(errs...)
}

package config

import (
	"cmp"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Etcd3 is the section of an etcd cluster, version 3 of its protocol.
type Etcd3 struct {
	// Endpoints are the servers' URLs, scheme and port filled in; empty when SRV names them.
	Endpoints []string
	// SRV is a domain whose records name the servers, SRVSuffix the end of their service names.
	SRV, SRVSuffix string
	// Fixed is set if only these servers are used (use_proxies, proxy).
	Fixed bool
	// Protocol is the default for addresses without a scheme: http or https.
	Protocol string
	// CACert is the servers' authority; empty means the system's. Cert and Key are the client certificate. The key may be
	// in the same file, and may be encrypted.
	CACert, Cert, Key string
	KeyPassword       Secret
	Username          string
	Password          Secret
}

const etcdPort = 2379

// decodeEtcd3 finds the servers as Patroni does: proxy, url, srv, hosts, host; the first
// that is given counts.
func decodeEtcd3(t *yamltree.Node) Etcd3 {
	r := reader{localIndex, t, "etcd3"}
	e := Etcd3{
		Protocol: strings.ToLower(r.text("protocol")),
		Fixed:    r.boolean("use_proxies"),
		CACert:   str(t.Get("cacert"), ""), Cert: str(t.Get("cert"), ""), Key: str(t.Get("key"), ""),
		KeyPassword: secret(t.Get("key_password")),
		Username:    str(t.Get("username"), ""), Password: secret(t.Get("password")),
	}
	from, names := etcdNames(t)
	switch from {
	case "proxy":
		e.Fixed = true
	case "srv":
		e.SRV, e.SRVSuffix = names[0], str(t.Get("srv_suffix"), "")
		return e
	}
	for _, name := range names {
		endpoint, user, ok := readEndpoint(name, e.Protocol)
		if !ok {
			continue // the validator reports it
		}
		e.Endpoints = append(e.Endpoints, endpoint)
		if user != nil && e.Username == "" {
			e.Username = user.Username()
			password, _ := user.Password()
			e.Password = NewSecret(password)
		}
	}
	return e
}

// etcdNames returns the key that names the servers, and its values.
func etcdNames(t *yamltree.Node) (from string, names []string) {
	for _, k := range []string{"proxy", "url", "srv"} {
		if s := str(t.Get(k), ""); s != "" {
			return k, []string{s}
		}
	}
	if names = stringsOf(t.Get("hosts")); len(names) > 0 {
		return "hosts", names
	}
	if s := str(t.Get("host"), ""); s != "" {
		return "host", []string{s}
	}
	return "", nil
}

// readEndpoint takes host, host:port or a URL.
func readEndpoint(s, protocol string) (endpoint string, user *url.Userinfo, ok bool) {
	s = strings.TrimSpace(s)
	if !strings.Contains(s, "://") {
		a, ok := readAddress(s, etcdPort)
		if !ok || a.Host == "" {
			return "", nil, false
		}
		return protocol + "://" + a.String(), nil, true
	}
	u, err := url.Parse(s)
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return "", nil, false
	}
	port := cmp.Or(u.Port(), strconv.Itoa(etcdPort))
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), port), u.User, true
}

// etcd3 checks the section of the store that is used.
func (v *validator) etcd3() {
	section := v.root.Get("etcd3")
	from, names := etcdNames(section)
	if from == "" {
		v.add(Error, "etcd3", "names no server", "give host, hosts, url, srv or proxy, for example `hosts: [10.0.0.1:2379, 10.0.0.2:2379]`")
	}
	if p := v.c.Etcd3.Protocol; p != "http" && p != "https" {
		v.add(Error, "etcd3.protocol", "is neither http nor https", "use https where etcd speaks TLS")
	}
	secured := from == "srv"
	for _, name := range names {
		if from == "srv" {
			continue
		}
		endpoint, _, ok := readEndpoint(name, v.c.Etcd3.Protocol)
		if !ok {
			at := "etcd3." + from
			if strings.Contains(name, "@") {
				at = "etcd3" // the value itself may hold a password
			}
			v.add(Error, at, "holds "+strconv.Quote(redactURL(name))+", which is not an address", "write host:port, or http://host:port")
		}
		secured = secured || strings.HasPrefix(endpoint, "https:")
	}
	e := v.c.Etcd3
	if !secured && (e.CACert != "" || e.Cert != "") {
		v.add(Warning, "etcd3.protocol", "is http: certificates have no effect, and everything is plain text", "set protocol: https")
	}
	if e.Cert == "" && e.Key != "" {
		v.add(Error, "etcd3.key", "is set without cert", "give cert too")
	}
	if e.Username != "" && e.Password.Reveal() == "" {
		v.add(Error, "etcd3.password", "is not defined, and username is", "give both")
	}
}

// redactURL removes the credentials before an @.
func redactURL(s string) string {
	return s[strings.LastIndexByte(s, '@')+1:]
}

// Etcd2 returns the section for etcd's v2 API, which has the same keys as etcd3.
func (c *Config) Etcd2() Etcd3 { return decodeEtcd3(c.root.Get("etcd")) }

// EtcdAt returns a section that names only the server at a URL.
func EtcdAt(address string) Etcd3 {
	t := yamltree.NewMap(yamltree.Pos{})
	t.Set("url", yamltree.Pos{}, yamltree.NewString(address, yamltree.Pos{}))
	return decodeEtcd3(t)
}

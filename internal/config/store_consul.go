package config

import (
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Consul is the section of a Consul agent, as it stands in the file: dcs/consul resolves it.
type Consul struct {
	// Host is host or host:port. URL overrides Host, Port and Scheme.
	Host, URL, Scheme string
	Port              int
	Token             Secret
	// Verify the server's certificate, against CACert or the system's authorities.
	Verify bool
	// Cert and Key are the client certificate. The key may be in the same file.
	CACert, Cert, Key string
	DC                string
	// Consistency is default, consistent or stale.
	Consistency string
	// Checks of the node that end the member's session when they fail.
	Checks []string
	// Register announces the member as a service.
	Register                  bool
	ServiceTags               []string
	ServiceCheckInterval      time.Duration
	ServiceCheckTLSServerName string
}

func decodeConsul(t *yamltree.Node) Consul {
	r := reader{localIndex, t, "consul"}
	c := Consul{
		Host: str(t.Get("host"), ""), URL: str(t.Get("url"), ""), Scheme: strings.ToLower(r.text("scheme")),
		Token: secret(t.Get("token")), Verify: r.boolean("verify"),
		CACert: str(t.Get("cacert"), ""), Cert: str(t.Get("cert"), ""), Key: str(t.Get("key"), ""),
		DC: str(t.Get("dc"), ""), Consistency: strings.ToLower(r.text("consistency")),
		Checks:   stringsOf(t.Get("checks")),
		Register: r.boolean("register_service"), ServiceTags: stringsOf(t.Get("service_tags")),
		ServiceCheckInterval:      r.seconds("service_check_interval"),
		ServiceCheckTLSServerName: str(t.Get("service_check_tls_server_name"), ""),
	}
	c.Port, _ = strconv.Atoi(str(t.Get("port"), "")) // the validator reports an invalid port
	return c
}

// consul checks the section of the store that is used.
func (v *validator) consul() {
	section, c := v.root.Get("consul"), v.c.Consul
	if c.Scheme != "http" && c.Scheme != "https" {
		v.add(Error, "consul.scheme", "is neither http nor https", "use https where Consul speaks TLS")
	}
	switch c.Consistency {
	case "default", "consistent", "stale":
	default:
		v.add(Error, "consul.consistency", "is none of default, consistent and stale", "leave it out")
	}
	https := c.Scheme == "https"
	switch {
	case c.URL != "":
		u, err := url.Parse(c.URL)
		if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" {
			v.add(Error, "consul.url", "is "+strconv.Quote(redactURL(c.URL))+", which is not an address", "write http://host:port")
			return
		}
		https = u.Scheme == "https"
	case c.Host != "":
		if a, ok := readAddress(c.Host, 8500); !ok || a.Host == "" {
			v.add(Error, "consul.host", "is "+strconv.Quote(c.Host)+", which is not an address", "write host, or host:port")
		}
	}
	if c.Port < 0 || c.Port > 65535 {
		v.add(Error, "consul.port", "is not a port", "leave it out for 8500")
	}
	if !https && (c.CACert != "" || c.Cert != "") {
		v.add(Warning, "consul.scheme", "is http: certificates have no effect, and everything is plain text", "set scheme: https")
	}
	if c.Cert == "" && c.Key != "" {
		v.add(Error, "consul.key", "is set without cert", "give cert too")
	}
	if t := section.Get("service_check_interval"); !t.IsNull() {
		if d, ok := readSeconds(t); !ok || d <= 0 {
			v.add(Error, "consul.service_check_interval", "is not a duration", "write 5s")
		}
	}
}

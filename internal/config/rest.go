package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"strings"
	"unicode"

	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/config/yamltree"
)

func decodeREST(t *yamltree.Node) REST {
	table := reader{localIndex, t, "restapi"}
	r := REST{
		Listen:          address(t.Get("listen"), Address{}),
		Auth:            decodeAuth(t.Get("authentication")),
		CertFile:        str(t.Get("certfile"), ""),
		KeyFile:         str(t.Get("keyfile"), ""),
		KeyFilePassword: secret(t.Get("keyfile_password")),
		CAFile:          str(t.Get("cafile"), ""),
		Ciphers:         str(t.Get("ciphers"), ""),
		VerifyClient:    table.word("verify_client"),
		Allowlist:       stringsOf(t.Get("allowlist")),
		AllowMembers:    table.boolean("allowlist_include_members"),
		ServerTokens:    table.word("server_tokens"),
	}
	if r.VerifyClient == "off" || r.VerifyClient == "false" {
		r.VerifyClient = "none"
	}
	r.Headers, _ = readHeaders(t.Get("http_extra_headers"))
	r.SecureHeaders, _ = readHeaders(t.Get("https_extra_headers"))
	r.ConnectAddress = address(t.Get("connect_address"), r.Listen)
	return r
}

func decodeAuth(t *yamltree.Node) BasicAuth {
	return BasicAuth{Username: str(t.Get("username"), ""), Password: secret(t.Get("password"))}
}

func decodeCtl(t *yamltree.Node, rest REST, compat string) Ctl {
	c := Ctl{
		Auth:            decodeAuth(t.Get("authentication")),
		Insecure:        boolean(t.Get("insecure"), false),
		CACert:          str(t.Get("cacert"), rest.CAFile),
		CertFile:        str(t.Get("certfile"), ""),
		KeyFile:         str(t.Get("keyfile"), ""),
		KeyFilePassword: secret(t.Get("keyfile_password")),
	}
	if c.Auth.Username == "" {
		c.Auth = rest.Auth
	}
	if c.CertFile == "" && OldWords(compat) {
		c.CertFile, c.KeyFile, c.KeyFilePassword = rest.CertFile, rest.KeyFile, rest.KeyFilePassword
	}
	return c
}

// Network parses an address, or a network with a prefix length or a mask. Anything else is a host name, unless it has a
// slash.
func Network(entry string) (netip.Prefix, bool) {
	if addr, err := netip.ParseAddr(strings.Trim(entry, "[]")); err == nil {
		addr = addr.Unmap().WithZone("")
		return netip.PrefixFrom(addr, addr.BitLen()), true
	}
	if prefix, err := netip.ParsePrefix(entry); err == nil {
		return prefix.Masked(), true
	}
	base, mask, _ := strings.Cut(entry, "/")
	addr, errAddr := netip.ParseAddr(base)
	bytes, errMask := netip.ParseAddr(mask)
	if errAddr != nil || errMask != nil || !addr.Is4() || !bytes.Is4() {
		return netip.Prefix{}, false
	}
	ones, bits := net.IPMask(bytes.AsSlice()).Size()
	return netip.PrefixFrom(addr, ones).Masked(), bits != 0
}

// readHeaders returns the usable headers, and the names of those that would corrupt a response.
func readHeaders(t *yamltree.Node) (headers []Header, bad []string) {
	for _, e := range t.Entries() {
		value, ok := readText(e.Value)
		switch {
		case !ok: // the checker reports that it is not a scalar
		case e.Key == "" || strings.ContainsFunc(e.Key, notInHeaderName) || strings.ContainsFunc(value, unicode.IsControl):
			bad = append(bad, fmt.Sprintf("%q", e.Key))
		default:
			headers = append(headers, Header{Name: e.Key, Value: value})
		}
	}
	return headers, bad
}

func notInHeaderName(r rune) bool {
	return r <= ' ' || r > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r)
}

// access checks the REST API's access control settings.
func (v *validator) access() {
	rest := v.c.REST
	if (rest.Auth.Username == "") != (rest.Auth.Password.Reveal() == "") {
		v.add(Warning, "restapi.authentication", "needs both username and password; without one of them nothing is protected", "give both")
	}
	if rest.KeyFile != "" && rest.CertFile == "" {
		v.add(Warning, "restapi.keyfile", "has no effect without certfile: the server speaks plain HTTP", "give certfile too")
	}
	for _, path := range []string{"restapi.http_extra_headers", "restapi.https_extra_headers"} {
		if _, bad := readHeaders(v.root.At(path)); len(bad) > 0 {
			v.add(Warning, path, "holds what can't be a header, and leaves it out: "+strings.Join(bad, ", "),
				"use letters, digits and -, and a value on one line")
		}
	}
	for _, entry := range rest.Allowlist {
		if _, ok := Network(entry); !ok && strings.Contains(entry, "/") {
			v.add(Warning, "restapi.allowlist",
				fmt.Sprintf("holds %q, which is not a network: it matches no client", entry), "for example 10.0.0.0/8")
		}
	}
	v.ciphers()
	if rest.VerifyClient == "none" {
		return
	}
	const key = "restapi.verify_client"
	switch {
	case rest.CertFile == "":
		v.add(Warning, key, "has no effect without certfile: over plain HTTP nobody can show a certificate", "give certfile too")
	case rest.CAFile == "":
		v.add(Error, key, "needs cafile: without an authority no client's certificate counts",
			"name the file with the authority's certificate")
	case v.c.Ctl.CertFile == "" && rest.VerifyClient == "required":
		v.add(Warning, key, "keeps this member from asking the others before a failover: it has no certificate to show",
			"give ctl.certfile, and ctl.keyfile")
	case v.c.Ctl.CertFile == "":
		v.add(Notice, key,
			"keeps this member from asking the others in failsafe mode, and commands from changing something: there is no certificate to show",
			"give ctl.certfile, and ctl.keyfile")
	}
}

// certificates checks that each certificate's key can be decrypted and matches it. Unreadable files have already been
// reported.
func (v *validator) certificates() {
	for _, c := range []struct {
		path, cert, key string
		password        Secret
	}{
		{"restapi.certfile", v.c.REST.CertFile, v.c.REST.KeyFile, v.c.REST.KeyFilePassword},
		{"ctl.certfile", v.c.Ctl.CertFile, v.c.Ctl.KeyFile, v.c.Ctl.KeyFilePassword},
	} {
		if c.cert == "" {
			continue
		}
		_, err := tlsconf.Pair(c.cert, c.key, c.password.Reveal())
		if unreadable := (*fs.PathError)(nil); err != nil && !errors.As(err, &unreadable) {
			v.add(Error, c.path, "can't be used: "+err.Error(), "")
		}
	}
}

func (v *validator) ciphers() {
	if v.c.REST.Ciphers == "" || v.c.REST.CertFile == "" {
		return
	}
	const key = "restapi.ciphers"
	_, missing, err := tlsconf.Ciphers(v.c.REST.Ciphers)
	switch {
	case errors.Is(err, tlsconf.ErrNoCipher):
		v.add(Error, key, "can't be used: "+tlsconf.ErrNoCipher.Error(), "")
	case len(missing) > 0:
		v.add(Notice, key, "holds ciphers that Regent doesn't support; clients agree on one of the others: "+strings.Join(missing, ", "), "")
	}
}

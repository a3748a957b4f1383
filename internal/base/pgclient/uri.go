package pgclient

import (
	"errors"
	"net/url"
	"strings"
)

// IsURI reports whether a connection string is a URI, and not a list of keywords and values.
func IsURI(s string) bool {
	return strings.HasPrefix(s, "postgres://") || strings.HasPrefix(s, "postgresql://")
}

// ParseURI reads a connection URI. net/url can't: there may be several hosts, and a host may be an encoded directory.
func ParseURI(uri string) (Params, error) {
	p, valid := Params{}, true
	set := func(key, encoded string) {
		value, err := url.PathUnescape(encoded)
		p[key], valid = value, valid && err == nil
	}
	setIfAny := func(key, encoded string) {
		if strings.Trim(encoded, ",") != "" {
			set(key, encoded)
		}
	}
	_, rest, _ := strings.Cut(uri, "://")
	if i := strings.IndexAny(rest, "@/"); i >= 0 && rest[i] == '@' {
		user, password, _ := strings.Cut(rest[:i], ":")
		setIfAny("user", user)
		setIfAny("password", password)
		rest = rest[i+1:]
	}
	rest, query, _ := strings.Cut(rest, "?")
	servers, database, _ := strings.Cut(rest, "/")
	var hosts, ports []string
	for host := range strings.SplitSeq(servers, ",") {
		port := ""
		if i := strings.LastIndex(host, ":"); i > strings.LastIndex(host, "]") {
			host, port = host[:i], host[i+1:]
		}
		hosts, ports = append(hosts, strings.Trim(host, "[]")), append(ports, port)
	}
	setIfAny("host", strings.Join(hosts, ","))
	setIfAny("port", strings.Join(ports, ","))
	setIfAny("dbname", database)
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		if pair == "ssl=true" { // JDBC's form
			pair = "sslmode=require"
		}
		key, value, found := strings.Cut(pair, "=")
		valid = valid && found
		set(key, value)
	}
	if !valid {
		return nil, errors.New("the URI has an invalid percent sign, or a parameter without a value") // it may have a password too
	}
	return p, nil
}

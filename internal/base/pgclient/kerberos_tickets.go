package pgclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

const (
	// ticketWait is how long a login waits for the KDC. The request goes on, so a later login gets a slow KDC's ticket.
	ticketWait = 2 * time.Second
	// lookupTimeout limits the search for a host's other names.
	lookupTimeout = 5 * time.Second
)

// ticket is a service's, with its session key.
type ticket struct {
	messages.Ticket
	key   types.EncryptionKey
	owner *client.Client
}

// wallet keeps a client, which keeps its tickets until they expire. The files are read again after a failure.
type wallet struct {
	refused atomic.Bool
	// turn admits one request at a time, and guards what follows.
	turn   chan struct{}
	client *client.Client
	// known has the name under which the KDC knows each service.
	known map[string]string
}

func (w *wallet) ticketFor(spn string) (ticket, error) {
	errLate, late := errors.New("the KDC does not answer"), time.After(ticketWait)
	select {
	case w.turn <- struct{}{}:
	case <-late:
		return ticket{}, errLate
	}
	var t ticket
	done := make(chan error, 1)
	go func() { // the library takes no context, but has timeouts of its own
		var err error
		defer func() {
			if p := recover(); p != nil { // it reads beyond the end of a file that kinit has not finished
				err = fmt.Errorf("the credentials are damaged: %v", p)
			}
			<-w.turn
			done <- err
		}()
		t, err = w.request(spn)
	}()
	select {
	case err := <-done:
		return t, err
	case <-late:
		return ticket{}, errLate
	}
}

// request asks the kept client, then the credential cache, and then the client keytab.
func (w *wallet) request(spn string) (ticket, error) {
	if refused := w.refused.Swap(false); w.client != nil && !refused {
		if t, err := w.ask(w.client, spn); err == nil {
			return t, nil
		}
	}
	conf, err := readConfig()
	if err != nil {
		return ticket{}, err
	}
	var failures []error
	for _, open := range []func(*config.Config) (*client.Client, error){fromCache, fromKeytab} {
		next, err := open(conf)
		if err == nil {
			var t ticket
			if t, err = w.ask(next, spn); err == nil {
				if w.client != nil {
					w.client.Destroy()
				}
				w.client = next
				return t, nil
			}
			next.Destroy()
		}
		failures = append(failures, err)
	}
	return ticket{}, errors.Join(failures...)
}

func (w *wallet) ask(c *client.Client, spn string) (t ticket, err error) {
	names := []string{w.known[spn]}
	if names[0] == "" {
		names = principals(spn, c.Config.LibDefaults)
	}
	delete(w.known, spn)
	for _, name := range names {
		if t.Ticket, t.key, err = c.GetServiceTicket(name); err == nil {
			w.known[spn], t.owner = name, &client.Client{Credentials: c.Credentials}
			break
		}
	}
	return t, err
}

// principals returns the names that a service may have, its host's canonical one first.
func principals(spn string, conf config.LibDefaults) (names []string) {
	service, host, _ := strings.Cut(spn, "/")
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	var hosts []string
	if conf.DNSCanonicalizeHostname { // a lookup that fails only adds no name
		if addresses, _ := net.DefaultResolver.LookupHost(ctx, host); conf.RDNS && len(addresses) > 0 {
			hosts, _ = net.DefaultResolver.LookupAddr(ctx, addresses[0])
		}
		if net.ParseIP(host) == nil {
			canonical, _ := net.DefaultResolver.LookupCNAME(ctx, host)
			hosts = append(hosts, cmp.Or(canonical, host))
		}
	}
	for _, h := range append(hosts, host) {
		names = append(names, service+"/"+strings.ToLower(strings.TrimSuffix(h, ".")))
	}
	return slices.Compact(names)
}

// readConfig reads krb5.conf, without the files that it includes.
func readConfig() (*config.Config, error) {
	path, _, _ := strings.Cut(cmp.Or(os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf"), ":")
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	// The library has another default than MIT for finding the KDC.
	conf, err := config.NewFromString("[libdefaults]\ndns_lookup_kdc = true\n[other]\n" + simplified(string(text)))
	if conf == nil { // otherwise the error only names a directive that was skipped
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return conf, nil
}

// simplified rewrites what MIT accepts and the library rejects. It leaves out includes, and all blocks but those of the realms.
// Red Hat's default, fallback, means to try both names of a host.
func simplified(text string) string {
	var out strings.Builder
	words := map[string]string{"on": "true", "off": "false", "fallback": "true"}
	section, depth := "", 0
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		name, value, assigns := strings.Cut(line, "=")
		value = strings.ToLower(strings.TrimSpace(value))
		level := depth
		switch {
		case strings.HasPrefix(line, "["):
			section = line
		case strings.HasPrefix(line, "}"):
			depth--
		case !assigns, line[0] == '#', line[0] == ';':
			continue
		case strings.HasPrefix(value, "{"):
			depth++
			level++
		case depth == 0 && words[value] != "":
			line = name + "= " + words[value]
		}
		if level <= 0 || level == 1 && strings.HasPrefix(section, "[realms]") {
			out.WriteString(line + "\n")
		}
	}
	return out.String()
}

func fromCache(conf *config.Config) (*client.Client, error) {
	name := cmp.Or(os.Getenv("KRB5CCNAME"), fmt.Sprintf("/tmp/krb5cc_%d", os.Getuid()))
	cache, err := credentials.LoadCCache(strings.TrimPrefix(name, "FILE:"))
	if err != nil {
		return nil, fmt.Errorf("read the credential cache, which must be a file (KRB5CCNAME): %w", err)
	}
	return client.NewFromCCache(cache, conf, client.DisablePAFXFAST(true))
}

// fromKeytab takes the first principal of the client keytab. Its default place differs between Debian and Red Hat.
func fromKeytab(conf *config.Config) (*client.Client, error) {
	name := fmt.Sprintf("/var/kerberos/krb5/user/%d/client.keytab", os.Geteuid())
	if _, err := os.Stat(name); err != nil {
		name = fmt.Sprintf("/etc/krb5/user/%d/client.keytab", os.Geteuid())
	}
	name = strings.TrimPrefix(cmp.Or(os.Getenv("KRB5_CLIENT_KTNAME"), name), "FILE:")
	content, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("read the client keytab (KRB5_CLIENT_KTNAME): %w", err)
	}
	keys := keytab.New()
	if keys.Unmarshal(content) != nil || len(keys.Entries) == 0 { // the library's error would quote the keys
		return nil, fmt.Errorf("the client keytab %s is empty or damaged", name)
	}
	who := keys.Entries[0].Principal
	return client.NewWithKeytab(strings.Join(who.Components, "/"), who.Realm, keys, conf, client.DisablePAFXFAST(true)), nil
}

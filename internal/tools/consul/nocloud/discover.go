// Package discover replaces the module with which Consul finds its peers through cloud APIs. The tests give their
// servers explicit addresses, and the cloud libraries would be a third of all the code to compile.
package discover

import (
	"fmt"
	"log"
)

// Provider is a cloud.
type Provider any

// Providers are none.
var Providers map[string]Provider

// Option is ignored.
type Option struct{}

// WithUserAgent is ignored.
func WithUserAgent(string) Option { return Option{} }

// WithProviders is ignored.
func WithProviders(map[string]Provider) Option { return Option{} }

// Discover finds no peers.
type Discover struct{}

// New never fails.
func New(...Option) (*Discover, error) { return &Discover{}, nil }

// Names are those of the providers.
func (*Discover) Names() []string { return nil }

// Addrs refuses.
func (*Discover) Addrs(query string, _ *log.Logger) ([]string, error) {
	return nil, fmt.Errorf("%s: this Consul was built without clouds; give addresses", query)
}

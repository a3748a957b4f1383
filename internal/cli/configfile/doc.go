// Package configfile has the commands for a member's configuration file: config validate, explain and generate, and the
// options of Patroni's own command line that do the same.
package configfile

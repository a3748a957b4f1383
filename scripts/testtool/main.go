// Command testtool does for the test scripts what gotestsum does not.
//
//	go test -json -exec 'testtool watch [-session] 14m' ./...    ends a package that hangs
//	testtool verdict [FLAGS] <EVENTS                             fails on skipped tests, and says briefly why tests failed
//	testtool conformance DIRECTORY                               prints the results of the stores' conformance suite as one table
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"github.com/pgregent/regent/dcs/dcstest"
)

func main() {
	err := run(os.Args[1:])
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		os.Exit(exit.ExitCode())
	}
	if err != nil {
		fmt.Println("testtool:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) > 0 && args[0] == "watch":
		return runWatched(args[1:], os.Stdout)
	case len(args) > 0 && args[0] == "verdict":
		return verdict(args[1:], os.Stdin, os.Stdout)
	case len(args) == 2 && args[0] == "conformance":
		table, err := dcstest.Tabulate(args[1])
		fmt.Print(table)
		return err
	default:
		return errors.New("the commands are watch, verdict and conformance")
	}
}

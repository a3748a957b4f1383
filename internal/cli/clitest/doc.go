// Package clitest runs the operator's commands in tests, against a store in memory and members whose REST API answers as
// the test says. It imports the whole command tree, so only external test packages can use it.
package clitest

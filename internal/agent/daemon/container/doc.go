// Package container does what the section regent.container asks for. It shows PostgreSQL's log in the container's output,
// follows a mounted certificate and passwords, and applies a declared dynamic configuration.
//
// It works beside the state machine, so its steps are logged, but not journaled. The machine sees only their results: a reload,
// or a changed dynamic configuration.
package container

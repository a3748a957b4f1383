// Package container does what the section regent.container asks for. It shows PostgreSQL's log in the container's output,
// follows a mounted certificate and passwords, and applies a declared dynamic configuration.
// No decision of the agent depends on it.
package container

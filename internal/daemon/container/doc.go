// Package container does what the section regent.container asks for. It shows PostgreSQL's log in the container's output,
// and follows a mounted certificate. No decision of the agent depends on it.
package container

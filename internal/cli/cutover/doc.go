// Package cutover has the commands pg-upgrade and restore. They check, ask, write the request to the DCS, and watch.
// The agents do the work (internal/cutover), in the order that fsm/cutover decides. Only `restore --into` works by itself.
package cutover

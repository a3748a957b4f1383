// Package inspect has the commands that explain and diagnose: why, journal, incident, support-bundle, fsm, doctor and
// slots. Only `slots --acknowledge` changes anything in the cluster.
package inspect

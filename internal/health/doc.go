// Package health assesses a cluster. Assess is a pure function of the store's keys and the members' reports. Every
// command, the web page and the metrics take their verdict from it. Whatever no member reports is unknown, and unknown
// never counts as healthy.
package health

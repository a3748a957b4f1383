// Package web has only tests. They check what people see of real clusters: the web page in Chromium, the incident
// report, and the dashboard and alerts on Prometheus. If REGENT_SCREENSHOTS names a world-writable directory,
// screenshots of the page are saved there.
package web

// Package chart has only tests, which `make test-all` runs. They install the Helm chart with real helm and kubectl, on a
// real API server and controller manager. Package kubelet runs the pods.
package chart

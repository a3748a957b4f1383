// Package kube runs a throwaway Kubernetes API server and controller manager, and creates the objects that an operator
// and a kubelet would. No kubelet runs, so a pod is only an object.
//
// It never looks for an API server that it did not start. Its children get no other login than its own.
package kube

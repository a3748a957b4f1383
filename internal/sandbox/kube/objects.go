package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
)

// Account names the service account, the Role and the RoleBinding of every namespace.
const Account = "member"

// Path returns the path of an object of the core API, or of its collection if name is "".
func Path(namespace, resource, name string) string {
	return path.Join("/api/v1/namespaces", namespace, resource, name)
}

// create posts an object. Its fields, apart from the metadata, are given as JSON without the braces.
func (s *Server) create(ctx context.Context, collection, name, fields string) error {
	if fields != "" {
		fields = ", " + fields
	}
	_, err := s.Admin(ctx, http.MethodPost, collection, fmt.Sprintf(`{"metadata": {"name": %q}%s}`, name, fields))
	return err
}

// rules returns the rights that Crunchy's operator grants to Patroni. It may create Services only with Endpoints.
func rules(resource string) string {
	services := ""
	if resource == "endpoints" {
		services = `, {"apiGroups": [""], "resources": ["services"], "verbs": ["create"]}`
	}
	return fmt.Sprintf(`"rules": [
		{"apiGroups": [""], "resources": [%q], "verbs": ["create", "deletecollection", "get", "list", "patch", "watch"]},
		{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list", "patch", "watch"]}%s]`, resource, services)
}

// Namespace creates a namespace whose Account has the rights that Crunchy's operator grants, for the resource
// "configmaps" or "endpoints". It returns when they are in effect.
func (s *Server) Namespace(ctx context.Context, name, resource string) error {
	rbac := "/apis/rbac.authorization.k8s.io/v1/namespaces/" + name
	err := errors.Join(
		s.create(ctx, "/api/v1/namespaces", name, ""),
		s.create(ctx, Path(name, "serviceaccounts", ""), Account, ""),
		s.create(ctx, rbac+"/roles", Account, rules(resource)),
		s.create(ctx, rbac+"/rolebindings", Account, fmt.Sprintf(`"roleRef": {"kind": "Role", "name": %[1]q},
			"subjects": [{"kind": "ServiceAccount", "name": %[1]q, "namespace": %[2]q}]`, Account, name)))
	if err != nil {
		return err
	}
	return await(ctx, &s.API, "the rights in "+name, func() error {
		token, err := s.Token(ctx, name, "")
		if err == nil {
			_, err = s.Send(ctx, token, http.MethodGet, Path(name, resource, ""), "")
		}
		return err
	})
}

// Pod creates a pod object that is running and ready at that IP address.
func (s *Server) Pod(ctx context.Context, namespace, name string, labels map[string]string, ip string) error {
	metadata, err := json.Marshal(map[string]any{"name": name, "labels": labels})
	if err != nil {
		return err
	}
	_, err = s.Admin(ctx, http.MethodPost, Path(namespace, "pods", ""), fmt.Sprintf(`{"metadata": %s,
		"spec": {"serviceAccountName": %q, "containers": [{"name": "database", "image": "none"}]}}`, metadata, Account))
	if err != nil {
		return err
	}
	return s.SetRunning(ctx, namespace, name, ip)
}

// SetRunning reports, as a kubelet would, that a pod is running and ready at that IP address.
func (s *Server) SetRunning(ctx context.Context, namespace, name, ip string) error {
	_, err := s.Admin(ctx, http.MethodPatch, Path(namespace, "pods", name)+"/status", fmt.Sprintf(`{"status": {"phase": "Running",
		"podIP": %[1]q, "podIPs": [{"ip": %[1]q}], "conditions": [{"type": "Ready", "status": "True"}]}}`, ip))
	return err
}

// Token returns a new token of the namespace's Account. Unless pod is "", it is valid only while that pod exists.
func (s *Server) Token(ctx context.Context, namespace, pod string) (string, error) {
	return s.TokenOf(ctx, namespace, Account, pod)
}

// TokenOf is Token for any service account.
func (s *Server) TokenOf(ctx context.Context, namespace, account, pod string) (string, error) {
	bound := "null"
	if pod != "" {
		bound = fmt.Sprintf(`{"apiVersion": "v1", "kind": "Pod", "name": %q}`, pod)
	}
	said, err := s.Admin(ctx, http.MethodPost, Path(namespace, "serviceaccounts", account)+"/token",
		`{"spec": {"expirationSeconds": 604800, "boundObjectRef": `+bound+`}}`)
	if err != nil {
		return "", err
	}
	var request struct{ Status struct{ Token string } }
	err = json.Unmarshal(said, &request)
	return request.Status.Token, err
}

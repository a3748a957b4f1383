package config

import (
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Kubernetes is the section of the Kubernetes API. dcs/kubernetes describes its fields.
type Kubernetes struct {
	Namespace, Context, CACert, PodIP              string
	Labels, BootstrapLabels                        map[string]string
	ScopeLabel, RoleLabel, TmpRoleLabel            string
	LeaderValue, StandbyLeaderValue, FollowerValue string
	UseEndpoints, Bypass                           bool
	Ports                                          []ServicePort
	RetriableCodes                                 []int
	// OtherNamespace is the top-level namespace, if Kubernetes accepts it as a name. Patroni prefers it to Namespace, and
	// earlier releases ignored it, so a cluster may be in either.
	OtherNamespace string
}

// ServicePort is an item of kubernetes.ports.
type ServicePort struct {
	Name     string
	Port     int
	Protocol string
}

func kubernetesKeys() []key {
	rows := []key{
		{path: "labels", typ: tSettings, doc: "The labels of the cluster's pods and objects, besides the scope's."},
		{path: "namespace", def: "default", doc: "The namespace of the pods. If the top-level `namespace` names another one, " +
			"as in Spilo, Regent uses the one that has the cluster's pods."},
		{path: "context", doc: "The context of the kubeconfig, outside a pod. By default `kind-kind` if it exists, else the current one."},
		{path: "scope_label", def: "cluster-name", doc: "The label whose value is the scope."},
		{path: "role_label", def: "role", doc: "The label that shows a pod's role."},
		{path: "leader_label_value", def: "primary", doc: "Its value on the primary. Patroni before 4.0 has another default."},
		{path: "follower_label_value", def: "replica", doc: "Its value on a running replica."},
		{path: "standby_leader_label_value", def: "primary", doc: "Its value on a standby leader."},
		{path: "tmp_role_label", doc: "A second label with the default values, for Services to use while you change the first."},
		{path: "bootstrap_labels", typ: tSettings, doc: "Labels that a pod has while it creates or copies its data."},
		{path: "use_endpoints", typ: tBool, def: "false", doc: "Keep the state in Endpoints, and not in ConfigMaps. The same on all members."},
		{path: "pod_ip", doc: "This member's address in the Endpoints. By default the pod's."},
		{path: "ports", typ: tFree, doc: "The ports in the Endpoints, named as in the Service: `[{name: postgresql, port: 5432}]`."},
		{path: "cacert", doc: "The authority of the API server's certificate in a pod; else the service account's."},
		{path: "bypass_api_service", typ: tBool, def: "false", doc: "Connect to the API servers behind the Service `kubernetes`. " +
			"It needs the right to get those Endpoints in the namespace `default`."},
		{path: "retriable_http_codes", typ: tStrings, doc: "Status codes after which a read is repeated, besides 401, 429, 500, 503 and 504."},
	}
	for i, row := range rows {
		rows[i].path, rows[i].env, rows[i].restart = "kubernetes."+row.path, "KUBERNETES_"+strings.ToUpper(row.path), true
	}
	return slices.Insert(rows, 0, key{path: "kubernetes", typ: tSection, restart: true,
		doc: "[The Kubernetes API](../stores.md#kubernetes-as-the-dcs)."})
}

var namespaceName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`)

func decodeKubernetes(t *yamltree.Node, topNamespace string) Kubernetes {
	r := reader{localIndex, t, "kubernetes"}
	k := Kubernetes{
		Namespace: r.text("namespace"), Context: str(t.Get("context"), ""), CACert: str(t.Get("cacert"), ""), PodIP: str(t.Get("pod_ip"), ""),
		Labels: labelsOf(t.Get("labels")), BootstrapLabels: labelsOf(t.Get("bootstrap_labels")),
		ScopeLabel: r.text("scope_label"), RoleLabel: r.text("role_label"), TmpRoleLabel: str(t.Get("tmp_role_label"), ""),
		LeaderValue: r.text("leader_label_value"), StandbyLeaderValue: r.text("standby_leader_label_value"),
		FollowerValue: r.text("follower_label_value"), UseEndpoints: r.boolean("use_endpoints"), Bypass: r.boolean("bypass_api_service"),
	}
	k.OtherNamespace = namespaceName.FindString(topNamespace)
	// The validator reports the zero that an invalid number gives.
	if ports := t.Get("ports"); !ports.IsNull() {
		for _, p := range ports.List {
			port := ServicePort{Name: str(p.Get("name"), ""), Protocol: str(p.Get("protocol"), "")}
			if p.IsMap() {
				port.Port, _ = strconv.Atoi(str(p.Get("port"), "5432"))
			}
			k.Ports = append(k.Ports, port)
		}
	}
	for _, text := range stringsOf(t.Get("retriable_http_codes")) {
		code, _ := strconv.Atoi(text)
		k.RetriableCodes = append(k.RetriableCodes, code)
	}
	return k
}

// HistoryLimit returns how many timelines the history keeps on a store, or 0 for all. On Kubernetes it shares 256 KiB
// with the dynamic configuration.
func (d Dynamic) HistoryLimit(store string) int {
	const fit = 500
	if store == "kubernetes" && (d.MaxTimelinesHistory <= 0 || d.MaxTimelinesHistory > fit) {
		return fit
	}
	return d.MaxTimelinesHistory
}

func labelsOf(t *yamltree.Node) map[string]string {
	labels := map[string]string{}
	for _, e := range t.Entries() {
		labels[e.Key] = str(e.Value, "")
	}
	return labels
}

// kubernetes checks the section of the store that is used. It reports what the API server would reject only later, such
// as the label of a member that has just been promoted.
func (v *validator) kubernetes() {
	const object, label = `[a-z0-9]([-a-z0-9.]*[a-z0-9])?`, `[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?`
	checker := func(form, what, hint string) func(path, text string) {
		valid := regexp.MustCompile("^(" + form + ")?$")
		return func(path, text string) {
			switch {
			case valid.MatchString(text):
			case str(v.root.At(path), "") == text: // the report quotes the setting's value
				v.add(Error, path, "is not accepted by Kubernetes as "+what, hint)
			default:
				v.add(Error, path, "has "+strconv.Quote(text)+", which Kubernetes doesn't accept as "+what, hint)
			}
		}
	}
	const letters = "use up to 63 letters, digits, dashes, dots and underscores"
	isName := checker(object, "a name", "use lower-case letters, digits and dashes")
	isLabel, isValue := checker("("+object+"/)?"+label, "a label", letters), checker(label, "a label's value", letters)
	k := v.c.Kubernetes
	isName("scope", v.c.Scope)
	isName("name", string(v.c.Name))
	isName("kubernetes.namespace", k.Namespace)
	isLabel("kubernetes.scope_label", k.ScopeLabel)
	isValue("kubernetes.leader_label_value", k.LeaderValue)
	isValue("kubernetes.standby_leader_label_value", k.StandbyLeaderValue)
	isValue("kubernetes.follower_label_value", k.FollowerValue)
	changes := func(path, name string) {
		isLabel(path, name)
		if _, selects := k.Labels[name]; name != "" && (selects || name == k.ScopeLabel) {
			v.add(Error, path, "changes the label "+name+", by which the members find each other", "use another label")
		}
	}
	changes("kubernetes.role_label", k.RoleLabel)
	changes("kubernetes.tmp_role_label", k.TmpRoleLabel)
	for _, e := range v.root.At("kubernetes.labels").Entries() {
		isLabel("kubernetes.labels", e.Key)
		isValue("kubernetes.labels", k.Labels[e.Key])
	}
	for _, e := range v.root.At("kubernetes.bootstrap_labels").Entries() {
		changes("kubernetes.bootstrap_labels", e.Key)
		isValue("kubernetes.bootstrap_labels", k.BootstrapLabels[e.Key])
	}
	if ip, err := netip.ParseAddr(k.PodIP); k.UseEndpoints && k.PodIP != "" && (err != nil || !ip.IsGlobalUnicast()) {
		v.add(Error, "kubernetes.pod_ip", "is not an address that a Service can use", "leave it out for the pod's address")
	}
	if ports := v.root.At("kubernetes.ports"); !ports.IsNull() && ports.Kind != yamltree.List ||
		slices.ContainsFunc(k.Ports, func(p ServicePort) bool { return p.Port < 1 || p.Port > 65535 }) {
		v.add(Error, "kubernetes.ports", "is not a list of ports", "write [{name: postgresql, port: 5432}]")
	}
	if slices.ContainsFunc(k.RetriableCodes, func(code int) bool { return code < 400 || code > 599 }) {
		v.add(Warning, "kubernetes.retriable_http_codes", "has an item that is no HTTP error code, which is ignored", "for example 502")
	}
}

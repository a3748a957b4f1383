package config

import (
	"reflect"
	"slices"
	"testing"
)

func onKubernetes(t *testing.T, section string) *Config {
	t.Helper()
	c, err := Load("", []string{"PATRONI_CONFIGURATION=scope: demo\nname: n1\nkubernetes: " + section})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The variables are written as the operators write them.
func TestKubernetesVariables(t *testing.T) {
	c, err := Load("", []string{
		"PATRONI_SCOPE=demo", "PATRONI_KUBERNETES_LABELS=application: spilo, example.com/team: a", "PATRONI_KUBERNETES_USE_ENDPOINTS=true",
		`PATRONI_KUBERNETES_BOOTSTRAP_LABELS={"critical-operation":"true"}`, "PATRONI_KUBERNETES_RETRIABLE_HTTP_CODES=502,403",
		"PATRONI_KUBERNETES_PORTS=- name: postgres\n  port: 5433\n  protocol: TCP\n- name: second\n", "PATRONI_KUBERNETES_POD_IP=10.0.0.1",
	})
	if err != nil {
		t.Fatal(err)
	}
	want := Kubernetes{
		Namespace: "default", ScopeLabel: "cluster-name", RoleLabel: "role", UseEndpoints: true, PodIP: "10.0.0.1",
		LeaderValue: "primary", StandbyLeaderValue: "primary", FollowerValue: "replica", RetriableCodes: []int{502, 403},
		Labels:          map[string]string{"application": "spilo", "example.com/team": "a"},
		BootstrapLabels: map[string]string{"critical-operation": "true"},
		Ports:           []ServicePort{{"postgres", 5433, "TCP"}, {"second", 5432, ""}},
	}
	if c.Store != "kubernetes" || !reflect.DeepEqual(c.Kubernetes, want) {
		t.Errorf("store %s: got %+v, want %+v", c.Store, c.Kubernetes, want)
	}
}

func TestWhatKubernetesWouldRejectIsAnError(t *testing.T) {
	for section, want := range map[string][]string{
		"{labels: {a.b/c: D_e}, service_host: x, retriable_http_codes: 502, ports: [{}]}": nil,

		"{labels: {a: 'b,c'}}":                         {"kubernetes.labels"},
		"{namespace: My_Space}":                        {"kubernetes.namespace"},
		"{leader_label_value: the one}":                {"kubernetes.leader_label_value"},
		"{labels: {role: db}}":                         {"kubernetes.role_label"},
		"{bootstrap_labels: {cluster-name: x}}":        {"kubernetes.bootstrap_labels"},
		"{use_endpoints: true, pod_ip: 127.0.0.1}":     {"kubernetes.pod_ip"},
		"{ports: 5432}":                                {"kubernetes.ports"},
		"{ports: [5433, null]}":                        {"kubernetes.ports"},
		"{}\nregent: {dcs_target: {etcd3: {host: h}}}": {"regent.dcs_target"},
	} {
		c := onKubernetes(t, section)
		v, support := validator{c: c, root: c.root}, Support{Stores: []string{"etcd3", "kubernetes"}}
		v.store(support)
		v.target(support)
		var got []string
		for _, p := range v.problems {
			got = append(got, p.Path)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want problems with %v", section, v.problems, want)
		}
	}
}

func TestOnlyKubernetesLimitsTheHistory(t *testing.T) {
	for set, want := range map[int]int{0: 500, 9: 9, 900: 500} {
		if d := (Dynamic{MaxTimelinesHistory: set}); d.HistoryLimit("kubernetes") != want || d.HistoryLimit("etcd3") != set {
			t.Errorf("%d: %d on Kubernetes, %d on etcd", set, d.HistoryLimit("kubernetes"), d.HistoryLimit("etcd3"))
		}
	}
}

func TestTheTopLevelNamespaceMayBeThatOfThePods(t *testing.T) {
	for line, want := range map[string]string{"": "", "namespace: team-a": "team-a", "namespace: /service/": "", "namespace: 42": "42"} {
		if k := onKubernetes(t, "{}\n"+line).Kubernetes; k.Namespace != "default" || k.OtherNamespace != want {
			t.Errorf("%q: the namespaces are %q and %q", line, k.Namespace, k.OtherNamespace)
		}
	}
}

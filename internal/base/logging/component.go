package logging

import (
	"log/slog"
	"runtime"
	"slices"
	"strings"
)

// components maps packages to logger names. The names are those of the corresponding parts of Patroni.
func components() [][2]string {
	return [][2]string{
		{"internal/agent.", "patroni.ha"},
		{"internal/agent/api.", "patroni.api"},
		{"pgmgr.", "patroni.postgresql"},
		{"pgmgr/restore.", "patroni.postgresql"},
		{"pgmgr/upgrade.", "patroni.postgresql"},
		{"pgmgr/retained.", "patroni.postgresql"},
		{"dcs/embedded.", "patroni.dcs.raft"},
		{"dcs/etcd3.", "patroni.dcs.etcd3"},
		{"dcs/consul.", "patroni.dcs.consul"},
		{"dcs/kubernetes.", "patroni.dcs.kubernetes"},
	}
}

const module = "github.com/pgregent/regent/"

// component returns the name of the component that logged a record.
func component(r slog.Record) string {
	from, _ := runtime.CallersFrames([]uintptr{r.PC}).Next()
	for _, c := range components() {
		if strings.HasPrefix(from.Function, module+c[0]) {
			return c[1]
		}
	}
	return "patroni"
}

func parent(name string) string {
	return name[:max(strings.LastIndexByte(name, '.'), 0)]
}

// Components returns the names that Options.Levels may use. A name also covers the components below it.
func Components() []string {
	names := []string{"patroni"}
	for _, c := range components() {
		for name := c[1]; name != ""; name = parent(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

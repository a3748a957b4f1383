package live

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgregent/regent/chaos"
)

// Vocabulary writes docs/dev/scenarios.md, the reference of the scripts' language.
func Vocabulary(w io.Writer) error {
	scripts, err := Scripts()
	if err != nil {
		return err
	}
	chaos.Printf(w, "%s", strings.ReplaceAll(vocabularyHead, "´", "`"))
	for _, part := range []struct {
		kind  Kind
		title string
	}{
		{Do, "do: actions"},
		{WaitFor, "wait for: conditions that must become true before a deadline"},
		{Expect, "expect: conditions that must hold now, or for some time"},
		{Allow, "allow: exceptions to the default checks"},
	} {
		chaos.Printf(w, "\n## %s\n\n| Form | Meaning |\n|---|---|\n", part.title)
		for _, v := range Verbs() {
			if !slices.Contains(v.Kinds, part.kind) || v.bound != nil {
				continue
			}
			doc := v.Doc
			if v.Needs != NoNeed && v.Needs != Launcher {
				doc += fmt.Sprintf(" (Needs %s.)", v.Needs)
			}
			chaos.Printf(w, "| `%s %s` | %s |\n", part.kind, v.Form, doc)
		}
	}
	chaos.Printf(w, "\n## expect: limits on what is measured over the whole script\n\nTheir place in the script doesn't matter.\n"+
		"\n| Form | Meaning |\n|---|---|\n")
	for _, v := range Verbs() {
		if v.bound != nil {
			chaos.Printf(w, "| `expect %s` | %s |\n", v.Form, v.Doc)
		}
	}
	chaos.Printf(w, "\n## The words in capitals\n\n| Word | Stands for |\n|---|---|\n")
	for _, a := range Arguments() {
		chaos.Printf(w, "| `%s` | %s |\n", a.Name, a.Doc)
	}
	chaos.Printf(w, "\n## The scripts\n\n| Script | Row | Where | Scenario |\n|---|---|---|---|\n")
	for _, s := range scripts {
		chaos.Printf(w, "| [%s](../../chaos/live/scenarios/%s.txt) | %s | %s | %s |\n", s.Name, s.Name, s.Row, s.English.Where,
			strings.TrimSuffix(s.English.Scenario, "."))
	}
	if scripts, err = SiteScripts(); err != nil {
		return err
	}
	chaos.Printf(w, "\n%s", strings.ReplaceAll(vocabularySites, "´", "`"))
	for _, s := range scripts {
		chaos.Printf(w, "| [%s](../../chaos/live/sites/%s.txt) | %s | %s |\n", s.Name, s.Name, s.Row, s.English.Scenario)
	}
	if scripts, err = Disturbances(); err != nil {
		return err
	}
	chaos.Printf(w, "\n%s", strings.ReplaceAll(vocabularyDisturbances, "´", "`"))
	for _, s := range scripts {
		chaos.Printf(w, "| [%s](../../chaos/live/disturbances/%s.txt) | %s |\n", s.Name, s.Name, s.English.Scenario)
	}
	if scripts, err = kubernetesScripts(); err != nil {
		return err
	}
	chaos.Printf(w, "\n%s", strings.ReplaceAll(vocabularyKubernetes, "´", "`"))
	for _, s := range scripts {
		chaos.Printf(w, "| [%s](../../chaos/live/kubernetes/%s.txt) | %s |\n", s.Name, s.Name, s.English.Scenario)
	}
	return nil
}

// vocabularyKubernetes introduces the scripts for Kubernetes, and begins their table.
const vocabularyKubernetes = `## The scripts for Kubernetes

The stores ´kubernetes´ (ConfigMaps) and ´kubernetes-endpoints´ are used only if ´--store´ names them. Run ´scripts/kubernetes-server.sh´
once to get the binaries. A real API server runs on the store's host, and ´stop the store´ freezes it. No kubelet runs. Each member has
a pod object, and a token that is bound to it, with the rights that Crunchy's operator grants.

Both stores play the scripts for ´etcd3´ that need neither several servers nor names: ´regent-chaos row 9 --store kubernetes´. They
also play those in ´chaos/live/kubernetes´: ´regent-chaos row api-restarted --store kubernetes-endpoints´.

| Script | Scenario |
|---|---|
`

// vocabularyDisturbances introduces the disturbances, and begins their table.
const vocabularyDisturbances = `## The disturbances

These are in ´chaos/live/disturbances´, and their results are in [Disturbances](../reference/disturbances.md). Each begins with
´do hold sessions´, and ends with ´expect nothing has happened´. Such a script with ´synchronous_mode=true´ or ´where link´ always runs
with Patroni's default timings. It is never repeated because the watcher was slow, since a promotion would show at its end.

´regent-chaos disturb´ plays them, and ´regent-chaos row blackout-4s --store etcd3´ plays one.

| Script | Scenario |
|---|---|
`

// vocabularySites introduces the scripts with sites, and begins their table.
const vocabularySites = `## The scripts with sites

These are in ´chaos/live/sites´. Their header has ´layouts 2+2+witness 1+1+1´, or one of the two, and the script is played on each.
´goal 2s´ is the outage that the report compares the measured one with. A missed goal does not fail the row.

| Layout | Members | Embedded store | etcd |
|---|---|---|---|
| ´2+2+witness´ | two in each of two sites | a witness in a third site | a server in each of the three sites |
| ´1+1+1´ | one in each of three sites | the members | a server in each site |

Each packet between two sites takes 20 ms ± 5 ms, and 0.5 % of them are lost. Packets keep their order. The links get this distance
when the cluster is first whole, so the first clones run at full speed. The main writer and the watcher are in no site and have no delay.

´regent-chaos live --sites´ plays them all. ´regent-chaos row site-killed´ plays one row on its layouts, and
´regent-chaos row 1-killed-1+1+1´ on one of them.

| Script | Row | Scenario |
|---|---|---|
`

// vocabularyHead is the introduction of the page. A raw string cannot hold a backtick, so ´ stands for one.
const vocabularyHead = `<!-- Generated from chaos/live by ´make generate´; do not edit. -->

# Scenario scripts

Each row of the [failure table](../reference/failures.md) is a text file in ´chaos/live/scenarios´. The file has a header,
followed by one step per line:

´´´
row       3
where     replica
scenario  agent killed (SIGKILL)
action    nothing
asserts   PostgreSQL goes on streaming

do        kill agent of replica
expect    replica streams                 for ttl+2s
do        start agent of replica
wait for  the store names replica         within 15s
expect    server of replica is the one it was
expect    outage at most 1s
´´´

The script runs on a real cluster of three members, with these clients:

* A writer inserts a numbered row every 5 ms.
* Two more writers run on each member's host, so a network partition cuts them off together with the host. One connects
  only to the local PostgreSQL. The other knows all members.
* A watcher asks each member for its role more than a hundred times a second.

´regent-chaos row 3 --store etcd3 --keep´ runs this script and keeps the members' directories. A failed row always keeps
them. ´regent-chaos row FILE.txt´ runs your own script, or the ´gust.txt´ that a failed storm has saved. To add a row to the
table, put its script into the directory and rebuild ´regent-chaos´.

* The header needs ´row´, ´where´, ´scenario´, ´action´ and ´asserts´. It may have the Chinese cells ´故障位置´, ´场景´ and ´动作´,
  ´fencing off´, ´members 2´ or ´5´, ´settings NAME=VALUE…´ (applied before the first step), and ´stores raft etcd3 consul´
  (default: all). ´setup names tls servers´, or some of these words, gives the hosts names, the REST APIs TLS, and the store three servers.
  Two members get a witness if the store is the embedded one.
  ´outage WORDS´ replaces the outage in the failure table, for a script that decides itself how long writes stop.
* Sentences get reworded, so match stable codes where you can. ´health reports CODE´ takes [the code of a problem](../reference/problems.md).
  ´journal of NODE says TEXT´ also finds the names of events, rules, triggers and actions, such as ´DCSRestored´, ´rogue_primary´ or
  ´release-leader´.
* A step is ´[on STORE,STORE] do|wait for|expect|allow´ words ´[for SPAN] [within SPAN]´. ´wait for´ requires ´within´.
  ´for´ says how long an expectation must hold. ´#´ begins a comment. Syntax errors are reported with their line numbers.
* After the last step, the cluster must recover by itself within 40 s plus twice the ´ttl´. Within another 40 s, every agent
  must stop reporting problems that the cluster does not have.
* By default, every script checks the following. No acknowledged row is lost. No two members are out of recovery at once,
  except for 50 ms after a whole node is thawed. Every journal replays to the same decisions and breaks no invariant. No
  timeline is written by two members.
* Each result has the outage that Regent's journals show beside the writer's. A row of the table on an empty database fails if that figure
  is below three quarters of the writer's less 2 s, unless it says "at least".
* If the host is too busy for the watcher to poll often enough, the row is run again. If that keeps happening, the row fails.
`

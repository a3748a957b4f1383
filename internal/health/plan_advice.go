package health

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Advice is written for a cluster with hand-written files, by packages that don't know how the cluster was set up. In a cluster from
// `regent init`, nobody is to edit a member's file. This table has the phrases that say so, and what replaces each.
//
// In a phrase, * stands for one word, such as a member's name. $1 repeats the first of them. APPLY and CLUSTER are filled in.
// A test checks that each phrase is still in the source. No replacement may contain a phrase, because advice passes here more than once.
var planPhrases = [][2]string{
	// Settings.
	{"Change or delete it in the members' files, and reload", "Set it under postgresql.parameters in cluster.yml instead, and run APPLY"},
	{"or in the member's own file", "or in cluster.yml, followed by APPLY"},
	{"or in the member's file", "or in cluster.yml, followed by APPLY"},
	{"or in the file of *.", "or in cluster.yml, followed by APPLY."},
	{"correct it in the file, or by", "correct it in cluster.yml and run APPLY, or by"},
	{"the member's file, or ALTER SYSTEM", "cluster.yml followed by APPLY, or ALTER SYSTEM"},
	{"off in its own file, then:", "off in its entry in cluster.yml, and run APPLY, then:"},
	{"set watchdog.mode to automatic", "make watchdog.mode automatic in cluster.yml, and run APPLY"},
	{"Correct the rule and reload", "Correct the rule in cluster.yml, and run APPLY"},
	// Tags and sites.
	{"remove that tag from the file of *, and run `regent reload`", "remove that tag of $1 from cluster.yml, and run APPLY"},
	{"Remove the tag from", "In cluster.yml, followed by APPLY, remove the tag from"},
	{"give it the tag nofailover", "tag it nofailover in cluster.yml, and run APPLY"},
	{"Set `site` in its file, and reload it", "Give it a site in cluster.yml, and run APPLY"},
	{"Set site in its file", "Give it a site in cluster.yml and run APPLY"},
	{"set site in the file of *,", "give $1 a site in cluster.yml and run APPLY,"},
	// What cluster.yml can't express, so that only an edit can have caused it.
	{"regent.fencing from its file and from the dynamic configuration", "regent.fencing from the dynamic configuration, and " + undoEdits},
	{"correct the DCS and namespace in the members' files", undoEdits},
	{"correct the members' files", undoEdits},
	{"or correct postgresql.bin_dir", "or run `regent join` with --bin-dir"},
	{"set postgresql.bin_dir to the binaries of", "run `regent join` with --bin-dir and the binaries of"},
	// Logins.
	{"Correct postgresql.authentication.* in the file of *, and reload it", "Check the password $1 in secrets.yml, and run APPLY"},
	{"Check postgresql.authentication.* in the file of *,", "Check that `regent apply CLUSTER --check` finds no difference. Then check"},
	{"Check the TLS settings of postgresql.authentication.* in the file of *, and the certificate of",
		"Run APPLY, which installs the current certificates on $2 and"},
	{"On *, add a pg_hba line that admits user * to * from the address of *, and reload",
		"Check that no pg_hba rule in cluster.yml keeps user $2 of $4 out of $3 on $1, and run APPLY"},
	{"Make postgresql.authentication.superuser fit the server's password, pg_hba and certificate, then `regent reload * *`",
		"Make secrets.yml fit the server's password, check the pg_hba rules in cluster.yml, and run APPLY"},
	// Certificates. An unknown authority is a former one, which must not be trusted again.
	{"set ctl.cacert in this host's file to the certificate of that authority",
		"do not trust that authority. If the member was removed from the plan, stop its agent, and run `regent remove --member NAME`. " +
			"Otherwise a host has missed a new authority: run APPLY"},
	{"check its restapi.certfile, and ctl.cacert in this host's file", "run APPLY, which installs the current certificates"},
	{"set restapi.certfile in its file and reload it, or write http:// in its address (for a PgBouncer sidecar, in regent.pgbouncer.members)",
		undoEdits},
	{"give it a restapi.certfile that includes *, or use a name of the certificate in its restapi.connect_address " +
		"(for a PgBouncer sidecar, also in regent.pgbouncer.members)", "check its address in cluster.yml, or add $1 to names, and run APPLY"},
	{"run `regent init CLUSTER --renew` and `regent join`; with hand-written files, renew its restapi.certfile, " +
		"and run `systemctl reload regent` there", "run `regent init CLUSTER --renew`, and then APPLY"},
	{"Renew it, then run `systemctl reload regent` on *. In a cluster from `regent init`, run that with --renew, and `regent join`",
		"Run `regent init CLUSTER --renew`, and then APPLY"},
}

const undoEdits = "undo the edits that `regent join --check` shows on that member"

// noSetting matches advice that names the plan already, or is about what no plan has.
var noSetting = regexp.MustCompile(`cluster\.yml|standby_cluster|--replace|slots`)

var planPatterns = sync.OnceValue(func() (all []*regexp.Regexp) {
	for _, phrase := range planPhrases {
		all = append(all, regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(phrase[0]), `\*`, `(\S+)`)))
	}
	return all
})

// AdviceForPlan rewrites advice for a cluster from `regent init`, which is changed through its plan.
func AdviceForPlan(scope, advice string) string {
	scope = strings.ReplaceAll(scope, "$", "$$")
	fill := strings.NewReplacer("APPLY", "`regent apply "+scope+"`", "CLUSTER", scope)
	for i, pattern := range planPatterns() {
		if pattern.MatchString(advice) {
			advice = pattern.ReplaceAllString(advice, fill.Replace(planPhrases[i][1]))
		}
	}
	if strings.Contains(advice, "edit-config -") && !noSetting.MatchString(advice) {
		advice = strings.TrimSuffix(advice, ".") + fill.Replace(". Make it so in cluster.yml too, or APPLY undoes it.")
	}
	return advice
}

// hasPlan reports whether the cluster is from `regent init`. One member's word is enough, because the others may be down or older.
func hasPlan(reports []Report) bool {
	return slices.ContainsFunc(reports, func(r Report) bool { return r.Plan != nil })
}

func fitToPlan(scope string, reports []Report, problems []Problem) {
	if hasPlan(reports) {
		for i, p := range problems {
			problems[i].Remedy = AdviceForPlan(scope, p.Remedy)
		}
	}
}

package install

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// notePlan leaves what `regent doctor` and the assessment of health need to compare the members.
func (j *join) notePlan() error {
	if !j.IsMember() {
		return nil
	}
	former, _ := j.readNote() // a damaged one is replaced
	text := plan.Encode("# Written by `regent join`, for `regent list` and `regent doctor`. Do not edit.\n",
		plan.Planned{Made: j.Made, Shared: j.Cluster.Settings, Own: j.Host().Settings, Summary: j.summary(former.Summary)})
	return j.host.write(plan.File{Path: plan.PlannedFile, Text: text, Access: plan.PostgresGroup})
}

// readNote returns zero for a note that is missing, as on a new host, or damaged.
func (j *join) readNote() (note plan.Planned, damaged bool) {
	if text, _ := nolink.Read(j.host.path(plan.PlannedFile)); yaml.Unmarshal(text, &note) != nil {
		return plan.Planned{}, true
	}
	return note, false
}

// summary describes the plan that the member has after this run.
func (j *join) summary(former health.Plan) health.Plan {
	now := health.Plan{Made: j.Made, Parts: partsOf(j.Bundle, j.facts.Shares), Changed: map[string]time.Time{}}
	if j.before == nil {
		return now
	}
	if slices.ContainsFunc(j.steps, func(s step) bool {
		return (s.verdict == conflicting || s.behind) && (s.Path == plan.MemberFile || s.Path == plan.PgBackRestFile(j.Cluster.Name))
	}) { // the changes have not arrived
		if former.Made.IsZero() {
			former.Made = j.before.Made
		}
		return former
	}
	maps.Copy(now.Changed, former.Changed)
	if j.before.Made.Before(j.Made) {
		for _, part := range j.changedParts(now.Parts) {
			now.Changed[part] = j.before.Made
		}
	}
	return now
}

// changedParts returns those that this run changes. The record has no secrets and no certificates, so the files tell of those.
func (j *join) changedParts(now map[string]string) (parts []string) {
	former := j.Bundle
	former.Cluster = j.before.Cluster
	was := partsOf(former, j.facts.Shares)
	for _, part := range slices.Concat(slices.Collect(maps.Keys(was)), slices.Collect(maps.Keys(now))) {
		if was[part] != now[part] {
			parts = append(parts, part)
		}
	}
	if j.changes(`^(postgresql\.authentication\..*|restapi\.authentication|raft|etcd3)\.password$`) {
		parts = append(parts, partPasswords)
	}
	if j.verdictOn(caFile) == due && slices.ContainsFunc(j.steps, func(s step) bool { return s.Path == caFile && s.found != nil }) {
		parts = append(parts, partAuthority)
	}
	return parts
}

const (
	partPasswords = "passwords"
	partAuthority = "authority"
	partBackups   = "backups"
)

// partsOf returns a digest for each part of a plan that the members must have in common. It leaves out what needs no join on the
// others: a certificate's dates, a host without a vote, and a host's own settings, and what a member that shares gets by itself.
//
// Members that different releases have joined compare these. So the name and the text of a part must never change, and a new part
// must be empty unless the plan asks for it. The cluster's random ID is the key, so that a reader of reports can't try out passwords.
func partsOf(b plan.Bundle, shares bool) map[string]string {
	c, values := b.Cluster, map[string][]string{}
	add := func(part string, texts ...string) {
		if strings.Join(texts, "") != "" {
			values[part] = append(values[part], texts...)
		}
	}
	var networks, voters []string
	if shares {
		c.PostgreSQL.Parameters = slices.DeleteFunc(slices.Clone(c.PostgreSQL.Parameters), plan.IsShared)
	}
	if shares && plan.SharesRules(c) {
		c.Clients, c.PostgreSQL.HBA = nil, nil
	}
	for _, text := range c.Clients {
		network, _ := plan.Network(text) // the description has been checked
		networks = append(networks, network.String())
	}
	for _, h := range c.Voters() {
		voters = append(voters, h.At(c.Ports.Raft))
	}
	for part, set := range map[string][]string{"clients": networks, "names": c.Names, "voters": voters, "etcd": c.Etcd} {
		add(part, slices.Compact(slices.Sorted(slices.Values(set)))...)
	}
	for _, h := range c.Members() {
		add(health.HostPart(events.NodeName(h.Name)), h.Address, h.Site)
	}
	for _, v := range c.Settings.All() {
		part := strings.ToLower(v.Key())
		if v.Section == plan.HBA {
			part = "pg_hba" // not the setting's key, because a host's own rules don't replace these
		}
		values[part] = append(values[part], v.Text)
	}
	add("consul", c.Consul)
	add(partBackups, c.Backups.To, c.Backups.Endpoint, c.Backups.Region, c.Backups.Stanza)
	add(partBackups, c.Backups.FullOn, c.Backups.VerifyIn, c.Backups.VerifyOn)
	if c.Backups.FastCompression {
		add(partBackups, "fast")
	}
	if c.LimitMemberSlots != nil && !*c.LimitMemberSlots {
		add("limit_member_slots", "false")
	}
	if c.Pool {
		add("pool", "true")
	}
	add(partPasswords, passwordsInUse(b)...)
	add(partAuthority, string(b.Files[plan.CAFile]))
	if root := plan.RootOf(b.Files[plan.CertFile], b.Files[plan.CAFile]); root != nil {
		add(partAuthority, string(root.RawSubjectPublicKeyInfo))
	}
	for _, name := range []string{plan.S3CAFile, plan.StoreCAFile, plan.StoreCertFile} {
		add(name, string(b.Files[name]))
	}
	parts := map[string]string{}
	for part, texts := range values {
		digest := hmac.New(sha256.New, []byte(c.ID))
		digest.Write(fmt.Appendf(nil, "%q %q", part, texts))
		parts[part] = fmt.Sprintf("%x", digest.Sum(nil)[:8])
	}
	return parts
}

// passwordsInUse leaves out those of a store that the cluster doesn't have.
func passwordsInUse(b plan.Bundle) []string {
	s := b.Secrets
	all := []string{s.Application, s.Superuser, s.Replication, s.REST}
	if _, _, s3 := b.Cluster.Backups.S3(); s3 {
		all = append(all, s.S3KeyID, s.S3Key)
	}
	return append(all, map[string][]string{
		"raft": {s.Raft, s.RaftAccepted}, "etcd3": {s.EtcdUser, s.EtcdPassword}, "consul": {s.ConsulToken},
	}[b.Cluster.Store()]...)
}

package doctor

import "strings"

// backups adds to the assessment's problems only what the assessment can't see.
func (e *exam) backups() string {
	b := e.verdict.Backups
	switch expected := e.Config.Regent.Backup.MaxAge > 0; {
	case b == nil && expected:
		e.say(Warning, "not checked: this file has regent.backup, but no agent reports on backups").
			then("reload or upgrade the agents; see also the check members")
		return ""
	case b == nil:
		return "not watched: no agent reports the section regent.backup (docs/backup.md)"
	case b.MaxAge == 0:
		return "none are expected; " + sentencePart(b.Summary)
	default:
		return sentencePart(b.Summary)
	}
}

func sentencePart(sentence string) string {
	first := min(len(sentence), 1)
	return strings.ToLower(sentence[:first]) + strings.TrimSuffix(sentence[first:], ".")
}

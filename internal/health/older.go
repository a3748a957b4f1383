package health

import (
	"encoding/json"
	"regexp"
	"strings"
)

// Older releases send only a sentence where this one also sends a field. This file fills those fields. Its words are
// those of the older releases, so they stay as they are when a message is reworded.

// withFieldsFromText completes the report of an older agent.
func (r Report) withFieldsFromText() Report {
	if r.Activity != "" {
		return r
	}
	if what, rest, _ := strings.Cut(r.Doing, "; "); strings.HasSuffix(rest, " leads.") {
		r.Activity = what + "."
	}
	switch t := &r.Trouble; {
	case t.Code == StoreUnreachable && strings.Contains(t.Cause, "a new store needs all its members"):
		t.Kind = AwaitsFounders
	case t.Code == NotStreaming && strings.HasPrefix(t.Cause, "streaming from"):
		t.Kind = JustStopped
	}
	return r
}

var certificateTitle = regexp.MustCompile(`^The certificate (?:authority )?(".*") on .* (\S+)\.$`)

// olderTitles match the titles of older releases. Their groups are the subject.
var olderTitles = map[Code]*regexp.Regexp{
	SlotUnread:          regexp.MustCompile(`^Nobody reads the slot (\S+)\.$`),
	SlotRetainsWAL:      regexp.MustCompile(`^The slot (\S+) on `),
	StoreDegraded:       regexp.MustCompile(`^The store's server (.*?) at `),
	CertificateExpiring: certificateTitle,
	CertificateExpired:  certificateTitle,
}

// ReadAssessment decodes a member's answer to GET /assessment. It adds the subjects that an older agent leaves out.
func ReadAssessment(answer []byte) (Assessment, error) {
	var a Assessment
	if err := json.Unmarshal(answer, &a); err != nil {
		return Assessment{}, err
	}
	for i, p := range a.Problems {
		if title := olderTitles[p.Code]; title != nil && p.Subject == "" {
			if groups := title.FindStringSubmatch(p.Title); groups != nil {
				a.Problems[i].Subject = strings.Join(groups[1:], " ")
			}
		}
	}
	return a, nil
}

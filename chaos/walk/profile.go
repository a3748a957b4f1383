package walk

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/production"
)

// slack is how much longer everything may take on the production profile.
func (o Options) slack() time.Duration {
	if o.Profile == nil {
		return 0
	}
	return o.Profile.Slack()
}

func (p *play) beginProfile(ctx context.Context) error {
	if p.f.profile == nil {
		return nil
	}
	if err := p.f.profile.Prepare(ctx, true); err != nil {
		return err
	}
	return p.f.profile.Begin(ctx)
}

// excuse tells the profile that a step may cause an unclean shutdown. Call it before the step.
func (p *play) excuse(v Verb, who []*member) {
	profile := p.f.profile
	if profile == nil {
		return
	}
	switch v.Word {
	case "s", "S", "re", "sw", "pause", "resume", "par", "big", "w", "hasty", "du":
	case "ri":
		for _, m := range who {
			profile.Excuse(m.Node)
		}
	case "t", "T":
		// When the embedded store loses its majority, the primary has to stop before its lease ends.
		left := p.f.running() - len(slices.DeleteFunc(slices.Clone(who), func(m *member) bool { return !m.runs() }))
		if p.f.store == nil && 2*(left+p.f.witnesses()) <= len(p.f.members)+p.f.witnesses() {
			profile.Excuse()
		}
	default:
		profile.Excuse()
	}
}

// verify runs the profile's checks, unless the sequence has failed already: its cluster may not have healed then.
func (p *play) verify() *production.Report {
	if p.f.profile == nil || len(p.bad) > 0 || p.ctx.Err() != nil {
		return nil
	}
	report := p.f.profile.Verify(p.ctx)
	for _, text := range report.Violations {
		p.fail("%s", text)
	}
	return &report
}

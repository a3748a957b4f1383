package lease

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

const (
	now  = events.Instant(time.Hour)
	ttl  = 30 * time.Second
	span = 29100 * time.Millisecond // the ttl less the margin
)

func granted(id events.LeaseID, ttl time.Duration) *Lease {
	return new(new(Lease).Granted(events.Result{Lease: id, TTL: ttl, SentAt: now}, ttl))
}

func TestUntilWhenALeaseIsReliedOn(t *testing.T) {
	shorter := granted("N", 10*time.Second)
	long, short := now.Add(span), now.Add(9700*time.Millisecond)
	lowered := func(l *Lease) { l.Renewed(events.LeaseRenewed{TTL: ttl, SentAt: now}, 10*time.Second) }
	for name, c := range map[string]struct {
		change func(*Lease)
		end    events.Instant
		budget time.Duration
	}{
		"for its ttl less the margin":                {func(*Lease) {}, long, 3 * time.Second},
		"for less, once the ttl was lowered":         {lowered, short, time.Second},
		"not at all before a renewal":                {func(l *Lease) { l.Sent = 0 }, 0, 3 * time.Second},
		"without a lease the setting has the budget": {func(l *Lease) { *l = Lease{} }, 0, 2 * time.Second},
		"a shorter lease without the key is ignored": {func(l *Lease) { l.Next = shorter }, long, 3 * time.Second},
		"one that may carry the key by now counts":   {func(l *Lease) { l.Next, l.Moving = shorter, true }, short, 3 * time.Second},
	} {
		l := granted("L", ttl)
		c.change(l)
		if l.End() != c.end || l.Budget(20*time.Second) != c.budget {
			t.Errorf("%s: it ends after %s, with a budget of %s", name, l.End().Sub(now), l.Budget(20*time.Second))
		}
	}
}

func TestWhenALeaseIsRenewed(t *testing.T) {
	for name, c := range map[string]struct {
		loopWait time.Duration
		leads    bool
		failures int
		want     time.Duration
	}{
		"the leader's":         {ttl, true, 0, span / 4},
		"a replica's":          {ttl, false, 0, span / 2},
		"with short loop_wait": {time.Second, true, 0, time.Second},
		"after a failure":      {ttl, true, 1, 8*time.Second + span/16},
	} {
		l := granted("L", ttl)
		l.Failures, l.Tried = c.failures, now.Add(8*time.Second)
		if got := l.RenewAt(c.loopWait, c.leads).Sub(now); got != c.want {
			t.Errorf("%s: after %s, want %s", name, got, c.want)
		}
	}
}

// S33.
func TestTheNextStepTowardsANewLease(t *testing.T) {
	doubt := func(l *Lease) { l.Moving, l.From, l.Doubt = true, 7, now-1 }
	half := now.Add(span / 2)
	for name, c := range map[string]struct {
		change func(*Lease, *Situation)
		want   Step
	}{
		"the keeper's deadline is its end":      {func(*Lease, *Situation) {}, Move},
		"the keeper's deadline is later":        {func(_ *Lease, s *Situation) { s.KeeperUntil++ }, Drop},
		"less than half of it is over":          {func(_ *Lease, s *Situation) { s.Now = half - 1 }, Move},
		"half of it is over":                    {func(_ *Lease, s *Situation) { s.Now = half }, Drop},
		"the same, after a try that may arrive": {func(l *Lease, s *Situation) { doubt(l); s.Now = half }, Rewrite},
		"the same, after the key was rewritten": {func(l *Lease, s *Situation) { doubt(l); s.Now, s.Seen, s.Held = half, 8, 8 }, Drop},
		"no read was sent after a lost answer":  {func(l *Lease, s *Situation) { doubt(l); s.Read = l.Doubt }, Read},
		"a later read shows the key unmoved":    {func(l *Lease, _ *Situation) { doubt(l) }, Move},
		"it shows the key rewritten":            {func(l *Lease, s *Situation) { doubt(l); s.Seen, s.Held = 8, 8 }, Drop},
	} {
		l, s := granted("L", 2*ttl), Situation{Now: now, Read: now, KeeperUntil: now.Add(span), Seen: 7, Held: 7}
		l.Next = granted("N", ttl)
		c.change(l, &s)
		if l.Replace(s) != c.want {
			t.Errorf("%s: got %s, want %s", name, l.Replace(s), c.want)
		}
	}
}

// The keeper may not get the message about an earlier deadline.
func TestWhichDeadlineIsNewsToTheKeeper(t *testing.T) {
	for name, c := range map[string]struct {
		rev               events.Revision
		deadline, earlier events.Instant
		news              bool
	}{
		"the same":                     {7, now, 0, false},
		"a later one":                  {7, now + 1, 0, true},
		"an earlier one":               {7, now - 1, 0, false},
		"the same, of a new revision":  {12, now, 0, true},
		"an earlier one, of a new one": {12, now - 1, now, true},
	} {
		k := Keeper{Armed: true, Sent: now, Revision: 7}
		if news := k.Extend(c.rev, c.deadline); news != c.news || k.Earlier != c.earlier || k.Latest() != max(now, c.deadline) {
			t.Errorf("%s: news: %v, %+v", name, news, k)
		}
	}
}

// The keeper refuses revisions that go back, and those of the next store begin anywhere.
func TestTheKeepersRevisionsGoOnCounting(t *testing.T) {
	k := Keeper{Base: 1000}
	var seen []events.Revision
	for _, rev := range []events.Revision{0, 1, 7} {
		got := k.ToKeeper(rev)
		if back := k.FromKeeper(got); back != rev {
			t.Errorf("%d came back as %d", rev, back)
		}
		seen = append(seen, got)
	}
	if !slices.Equal(seen, []events.Revision{0, 1001, 1007}) {
		t.Errorf("the keeper gets %v", seen)
	}
	if got := k.FromKeeper(900); got != 1 {
		t.Errorf("what was said under the store before is %d, not older than all here", got)
	}
}

func TestTheLastRevisionOfTheFormerStoreIsOldButNotAbsent(t *testing.T) {
	k := Keeper{Base: 1000}
	if got := k.FromKeeper(1000); got != 1 {
		t.Errorf("it is revision %d here", got)
	}
}

func TestALeaseIsTrustedForTheShorterOfTheAskedAndTheGrantedTTL(t *testing.T) {
	for got, trusted := range map[time.Duration]time.Duration{ttl / 2: ttl / 2, 2 * ttl: ttl} {
		want := Lease{ID: "L", TTL: got, Trust: trusted, Asked: ttl, Sent: now, Tried: now}
		if l := new(Lease).Granted(events.Result{Lease: "L", TTL: got, SentAt: now}, ttl); !reflect.DeepEqual(l, want) {
			t.Errorf("granted for %s: %+v", got, l)
		}
		l := Lease{ID: "L", Asked: ttl, Tried: now, Failures: 3}
		l.Renewed(events.LeaseRenewed{TTL: got, SentAt: now}, ttl)
		if !reflect.DeepEqual(l, want) {
			t.Errorf("renewed for %s: %+v", got, l)
		}
	}
}

func TestWhichLeasesTheNextRunMayAdopt(t *testing.T) {
	type ids = []events.LeaseID
	for name, c := range map[string]struct {
		lease Lease
		want  ids
	}{
		"those of the run before":  {Lease{Former: ids{"F"}}, ids{"F"}},
		"its own in their place":   {Lease{Former: ids{"F"}, ID: "L"}, ids{"L"}},
		"both, during a change":    {Lease{ID: "L", Next: &Lease{ID: "N"}}, ids{"L", "N"}},
		"none that may be revoked": {Lease{ID: "L", Revoked: "L"}, nil},
	} {
		if got := c.lease.All(); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestNothingOfAMoveOutlivesIt(t *testing.T) {
	adopted := Lease{ID: "L", Void: "V", Next: &Lease{ID: "N"}, Moving: true, From: 7, Doubt: now}
	dropped := adopted
	adopted.AdoptNext(true)
	if !reflect.DeepEqual(adopted, Lease{ID: "N", Void: "V", Leads: true}) {
		t.Errorf("adopted: %+v", adopted)
	}
	dropped.DropNext(now)
	if !reflect.DeepEqual(dropped, Lease{ID: "L", Void: "V", GrantAfter: now}) {
		t.Errorf("dropped: %+v", dropped)
	}
}

func TestADeadlineIsSentOnceAndAgainAfterARebase(t *testing.T) {
	k := Keeper{Armed: true, Why: "refused"}
	if first, second := k.Extend(7, now), k.Extend(7, now); !first || second {
		t.Errorf("sent at first: %t, and again: %t", first, second)
	}
	k.Rebase(7, 3, events.KeeperMarks{Leader: 400, Config: 500})
	if want := (Keeper{Armed: true, Base: 500, Revision: 7, Earlier: now}); k != want {
		t.Errorf("got %+v, want %+v", k, want)
	}
}

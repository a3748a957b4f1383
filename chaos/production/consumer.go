package production

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/internal/sandbox"
)

// difference is how the subscriber's rows differ from the cluster's.
type difference struct {
	lacks []int64
	// extra counts its duplicates, and its rows that the cluster lost.
	extra int
}

// checkSubscriber fails if the subscriber has come to differ from the cluster during the row, unless there was a fault and
// the cluster raises the alarm. It acknowledges that alarm, so that the next row has to raise its own.
func (p *Profile) checkSubscriber(ctx context.Context, e ending, r *Report) error {
	now, err := p.compareSubscriber(ctx, e)
	if err != nil {
		return err
	}
	lacks, extra := without(now.lacks, p.differs.lacks), max(now.extra-p.differs.extra, 0)
	p.differs, r.SubscriberLacks, r.SubscriberExtra = now, len(now.lacks), now.extra
	if e.primary.Program() != sandbox.Regent {
		return nil // only Regent guarantees this
	}
	if err := p.steps(ctx, step{"acknowledge the alarm", func(ctx context.Context) error { return p.acknowledge(ctx, r) }}); err != nil {
		return err
	}
	found := fmt.Sprintf("it has missed %d rows, and got %d that the cluster lacks", len(lacks), extra)
	switch differs, faulted := len(lacks)+extra > 0, p.row.faulted || e.slotsLimited; {
	case !faulted && r.SubscriberAlarm:
		return errors.New("the alarm was raised without a fault: " + found)
	case !faulted && differs:
		return errors.New(found + ", without a fault")
	case differs && !r.SubscriberAlarm:
		return errors.New(found + ", and no alarm says so")
	}
	return nil
}

// awaitVisible waits for the commits that are now waiting for a standby. The subscriber may have them before the primary shows them.
const awaitVisible = `DO $$
DECLARE waiting text[] := ARRAY(SELECT backend_xid::text FROM pg_stat_activity WHERE wait_event = 'SyncRep');
BEGIN
	WHILE EXISTS (SELECT FROM pg_locks WHERE locktype = 'transactionid' AND granted AND transactionid::text = ANY (waiting)) LOOP
		PERFORM pg_sleep(0.01);
	END LOOP;
END $$`

// compareSubscriber waits until the subscriber has confirmed all WAL up to the ending, and compares the rows.
func (p *Profile) compareSubscriber(ctx context.Context, e ending) (d difference, err error) {
	if err := execute(ctx, p.subscriber.dsn()); err != nil {
		return d, fmt.Errorf("the subscriber can't be read: %w", err)
	}
	err = p.steps(ctx, step{"wait until it has caught up", func(ctx context.Context) error {
		return holds(ctx, p.cluster.DSN(), "it has not confirmed "+e.lsn+": "+p.subscriber.process.Tail(3),
			`SELECT confirmed_flush_lsn >= $1::pg_lsn FROM pg_replication_slots WHERE slot_name = '`+slot+`'`, e.lsn)
	}}, step{"compare its rows", func(ctx context.Context) error {
		has, err := p.keys(ctx, p.subscriber.dsn())
		if err != nil {
			return err
		}
		if err := execute(ctx, p.cluster.DSN(), awaitVisible); err != nil {
			return err
		}
		latest, err := p.keys(ctx, p.cluster.DSN()) // writers may still be at work
		distinct := slices.Compact(slices.Clone(has))
		d = difference{lacks: without(e.keys, has), extra: len(has) - len(distinct) + len(without(distinct, latest))}
		return err
	}})
	return d, err
}

// acknowledge returns nil once the primary shows no alarm, and notes in the report if there was one.
func (p *Profile) acknowledge(ctx context.Context, r *Report) error {
	n, err := p.cluster.Primary(ctx)
	if err != nil {
		return err
	}
	samples, err := n.Metrics(ctx)
	if err != nil || slices.ContainsFunc(samples, func(s sandbox.Sample) bool { return s.Name == "regent_slot_losses" && s.Value == 0 }) {
		return err
	}
	r.SubscriberAlarm = true
	_, err = run(commandIn(ctx, p.dir, p.regent, "-c", n.ConfigFile(), "slots", "--acknowledge", slot))
	return errors.Join(errors.New("regent_slot_losses is not 0"), err)
}

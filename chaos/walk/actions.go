package walk

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// stopWithin is how long an agent may take to exit after SIGTERM.
const stopWithin = 60 * time.Second

// together calls do for several members concurrently.
func together(who []*member, do func(*member) error) error {
	errs := make([]error, len(who))
	var all sync.WaitGroup
	for i, m := range who {
		all.Go(func() { errs[i] = do(m) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func stopAgents(p *play, who []*member, _ string) error {
	return together(who, func(m *member) error {
		m.down(true)
		ctx, cancel := context.WithTimeout(p.ctx, stopWithin+p.o.slack())
		defer cancel()
		return m.StopAgent(ctx)
	})
}

func signalAgents(_ *play, who []*member, _ string) error {
	return together(who, func(m *member) error {
		if !m.down(true) {
			return nil
		}
		return m.TellAgentToEnd()
	})
}

func startAgents(p *play, who []*member, _ string) error {
	return together(who, func(m *member) error {
		if m.runs() {
			return nil
		}
		ctx, cancel := context.WithTimeout(p.ctx, stopWithin+p.o.slack())
		defer cancel()
		p.started(m)
		return m.start(ctx)
	})
}

func killAgents(p *play, who []*member, _ string) error {
	return together(who, func(m *member) error {
		if !m.down(false) {
			return nil
		}
		m.PowerOff()
		err := m.KillAgent()
		ctx, cancel := context.WithTimeout(p.ctx, stopWithin+p.o.slack())
		defer cancel()
		return errors.Join(err, m.AwaitAgentEnd(ctx))
	})
}

func killNodes(_ *play, who []*member, _ string) error {
	return together(who, func(m *member) error {
		m.down(false)
		return m.KillNode()
	})
}

func killPostmasters(_ *play, who []*member, _ string) error {
	return together(who, func(m *member) error {
		if _, runs := m.PostmasterPID(); !runs {
			return nil
		}
		return m.KillPostmaster()
	})
}

// requestTimeout limits a request to the REST API.
const requestTimeout = 60 * time.Second

// ask sends a request to an agent. A refusal is not a failure. It is noted, and printed if the sequence fails.
func (p *play) ask(order func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(p.ctx, requestTimeout+p.o.slack())
	defer cancel()
	if err := order(ctx); err != nil {
		p.note("%v", err)
	}
	return nil
}

// anyRunning returns a member whose agent runs.
func (p *play) anyRunning() (*member, bool) {
	for _, m := range p.f.members {
		if m.runs() {
			return m, true
		}
	}
	return nil, false
}

func (p *play) askAnyAgent(order func(ctx context.Context, m *member) error) error {
	m, any := p.anyRunning()
	if !any {
		p.note("no agent runs that could be asked")
		return nil
	}
	return p.ask(func(ctx context.Context) error { return order(ctx, m) })
}

func restart(p *play, who []*member, _ string) error {
	return together(who, func(m *member) error { return p.ask(m.RestartPostgres) })
}

func reinitialize(p *play, who []*member, _ string) error {
	return together(who, func(m *member) error { return p.ask(m.Reinitialize) })
}

func switchover(p *play, who []*member, _ string) error {
	leader := p.f.seen.primary()
	if leader == nil || leader == who[0] {
		return nil
	}
	return p.askAnyAgent(func(ctx context.Context, m *member) error {
		_, err := m.Switchover(ctx, leader.Name(), who[0].Name())
		return err
	})
}

func failover(p *play, who []*member, _ string) error {
	if p.f.seen.primary() == who[0] {
		return nil
	}
	p.f.seen.named(who[0])
	return p.askAnyAgent(func(ctx context.Context, m *member) error { return m.Failover(ctx, who[0].Name()) })
}

func pauseCluster(p *play, _ []*member, _ string) error {
	p.paused = true
	return p.askAnyAgent(func(ctx context.Context, m *member) error {
		return errors.Join(m.PatchConfig(ctx, `{"pause": true}`), m.AwaitPause(ctx, true))
	})
}

func resumeCluster(p *play, _ []*member, _ string) error {
	return p.askAnyAgent(func(ctx context.Context, m *member) error {
		err := m.PatchConfig(ctx, `{"pause": null}`)
		p.paused = err != nil // if so, finish tries again
		return err
	})
}

func changeParameter(p *play, _ []*member, _ string) error {
	patch := fmt.Sprintf(`{"postgresql": {"parameters": {"max_connections": %d}}}`, 60+p.f.next%40)
	return p.askAnyAgent(func(ctx context.Context, m *member) error { return m.PatchConfig(ctx, patch) })
}

const bulkInsert = `CREATE TABLE IF NOT EXISTS filler (x text); INSERT INTO filler SELECT repeat(md5(i::text), 30) FROM generate_series(1, 20000) i`

func writeBulk(p *play, _ []*member, _ string) error {
	leader := p.f.seen.primary()
	if leader == nil {
		return nil
	}
	return p.ask(func(ctx context.Context) error {
		conn, err := connect(ctx, leader, pollTimeout)
		if err != nil {
			return err
		}
		defer closeConn(conn)
		_, err = conn.Exec(ctx, bulkInsert)
		return err
	})
}

func stopStore(p *play, _ []*member, _ string) error {
	p.f.storeRuns = false
	return p.f.store.Kill()
}

func startStore(p *play, _ []*member, _ string) error {
	p.f.storeRuns = true
	return p.f.runStore(p.ctx)
}

func emptyStore(p *play, _ []*member, _ string) error {
	p.storeReplaced = true
	if p.f.seen.primary() == nil {
		p.storeWipedAt = time.Now() // a running leader would just write its keys again
	}
	return p.ask(p.f.store.DeleteAll)
}

func renewStore(p *play, _ []*member, _ string) error {
	p.f.storeRuns, p.storeReplaced, p.storeWipedAt = true, true, time.Now()
	return errors.Join(p.f.store.Kill(), p.f.store.Restore(""), p.f.runStore(p.ctx))
}

func restoreStore(p *play, _ []*member, _ string) error {
	p.f.storeRuns, p.storeReplaced, p.storeWipedAt = true, true, time.Now()
	return errors.Join(p.f.store.Kill(), p.f.store.Restore(p.f.backup()), p.f.runStore(p.ctx))
}

// runStore starts the store and waits for its answer.
func (f *testbed) runStore(ctx context.Context) error {
	if f.store == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stopWithin)
	defer cancel()
	return errors.Join(f.store.Start(), f.store.Await(ctx))
}

func wait(p *play, _ []*member, seconds string) error {
	s, err := strconv.ParseFloat(seconds, 64)
	if err != nil {
		return err
	}
	return sandbox.Pause(p.ctx, time.Duration(s*float64(time.Second)))
}

func setHasty(p *play, _ []*member, _ string) error {
	p.hasty = true
	return nil
}

package inspect

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/health/activity"
)

// refresh shows a new screen every few seconds, until the user quits. It then prints the last one, so that its command can be copied.
func (t *top) refresh(ctx context.Context, first activity.Summary) error {
	env := t.Env
	looking, stop := context.WithCancel(ctx)
	program := tea.NewProgram(topView{summary: first}, tea.WithContext(ctx), tea.WithInput(env.In), tea.WithOutput(env.Out),
		tea.WithEnvironment(env.Environ))
	var looker sync.WaitGroup
	looker.Go(func() {
		for unanswered := 0; looking.Err() == nil; {
			summary, err := t.look(looking, nextLook)
			if err == nil {
				unanswered = 0
				program.Send(summary)
				continue
			}
			program.Send(err)
			// Each login that a lock holds up keeps a connection. A few tries outlast a failover.
			if errors.Is(err, errNoLogin) {
				unanswered++
			}
			if unanswered > 3 {
				program.Quit()
				return
			}
			_ = routines.Wait(looking, nextLook) // the loop checks the context
		}
	})
	last, err := program.Run()
	stop()
	looker.Wait()
	view, _ := last.(topView)
	switch {
	case err != nil && !errors.Is(err, tea.ErrInterrupted):
		return err
	case view.failure == nil:
		t.Println(topScreen(view.summary, view.columns, 0))
	}
	return view.failure
}

// topView is the terminal's state. A failure takes the summary's place, so that nothing old looks current.
type topView struct {
	summary       activity.Summary
	failure       error
	held          bool
	columns, rows int
}

func (v topView) Init() tea.Cmd { return nil }

func (v topView) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		v.columns, v.rows = msg.Width, msg.Height
	case tea.KeyPressMsg:
		switch msg.String() {
		case "q", "esc", "ctrl+c":
			return v, tea.Quit
		case "space":
			v.held = !v.held
		}
	case activity.Summary:
		if !v.held {
			v.summary, v.failure = msg, nil
		}
	case error:
		v.failure, v.held = msg, false
	}
	return v, nil
}

func (v topView) View() tea.View {
	keys := "q quits, and space holds the screen."
	if v.held {
		keys = "HELD at " + v.summary.Time.Format(time.TimeOnly) + ". Space goes on, and q quits."
	}
	view := tea.NewView(keys + "\n")
	view.AltScreen = true
	if v.failure == nil {
		view.Content += topScreen(v.summary, v.columns, v.rows-1)
		return view
	}
	for _, line := range story.Wrap("Trying again: ", visible(v.failure.Error()), max(v.columns, 20)) {
		view.Content += fmt.Sprintln(line)
	}
	return view
}

package web

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
)

// layout arranges the phases in rows of three, which fit a phone's screen. The path to leadership runs down the middle.
var layout = []fsm.Phase{
	fsm.Init, fsm.Joining, fsm.Bootstrapping,
	fsm.Cloning, fsm.Starting, "",
	fsm.Rejoining, fsm.Following, fsm.Relaying,
	"", fsm.Racing, fsm.Restarting,
	fsm.Demoting, fsm.Promoting, "",
	fsm.Stopping, fsm.Leading, fsm.Reviving,
	fsm.Stopped,
}

// The size of a phase's box, as the template draws it, and of its cell.
const boxWidth, boxHeight, cellWidth, cellHeight = 96, 36, 116, 58

type machine struct {
	Boxes  []box
	Arrows []arrow
}

type box struct {
	Phase               fsm.Phase
	X, Y                int
	Class, Title, Names string
}

type arrow struct {
	Path  string
	Taken bool
}

func corner(phase fsm.Phase) (x, y int) {
	i := slices.Index(layout, phase)
	return i % 3 * cellWidth, i / 3 * cellHeight
}

// Machine returns the diagram of the state machine, with the members in each phase and the transitions that they took
// in this period.
func (p past) Machine() (m machine) {
	names, taken := map[fsm.Phase][]string{}, map[[2]fsm.Phase]bool{}
	for _, a := range p.Accounts {
		if a.Present != nil {
			names[a.Present.Phase] = append(names[a.Present.Phase], string(a.Member))
		}
		for i := 1; i < len(a.Spans); i++ {
			taken[[2]fsm.Phase{a.Spans[i-1].Phase, a.Spans[i].Phase}] = true
		}
	}
	for _, phase := range fsm.Phases() {
		b := box{Phase: phase, Title: "A member " + story.Doing(phase), Names: strings.Join(names[phase], " ")}
		b.X, b.Y = corner(phase)
		if b.Names != "" {
			b.Class, b.Title = classOf(phase), b.Title+": "+b.Names
		}
		if name := []rune(b.Names); len(name) > 14 {
			b.Names = "…" + string(name[len(name)-12:]) // members' names differ at the end
			if n := len(names[phase]); n > 1 {
				b.Names = fmt.Sprint(n, " members")
			}
		}
		m.Boxes = append(m.Boxes, b)
	}
	for _, e := range fsm.Table() {
		for _, from := range e.From {
			if a := (arrow{path(from, e.To), taken[[2]fsm.Phase{from, e.To}]}); from != e.To && !slices.Contains(m.Arrows, a) {
				m.Arrows = append(m.Arrows, a)
			}
		}
	}
	return m
}

// path returns a curve between the borders of two boxes. It is bent, so that the opposite direction gets a separate
// line.
func path(from, to fsm.Phase) string {
	x1, y1 := corner(from)
	x2, y2 := corner(to)
	x, y, dx, dy := float64(x1+boxWidth/2), float64(y1+boxHeight/2), float64(x2-x1), float64(y2-y1)
	rim := min(boxWidth/2/math.Abs(dx), boxHeight/2/math.Abs(dy))
	bend := (1 - 2*rim) / 5
	return fmt.Sprintf("M%.0f %.0fQ%.0f %.0f %.0f %.0f", x+rim*dx, y+rim*dy, x+dx/2+bend*dy, y+dy/2-bend*dx, x+(1-rim)*dx, y+(1-rim)*dy)
}

package top

import (
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"

	"dmalloc/internal/core/observe/picture"
)

// player presses keys, and notes which commands the shell is told to run.
type player struct {
	*model
	ran []string
	now time.Time
}

func play(t *testing.T, s picture.State) *player {
	t.Helper()
	p := &player{now: time.UnixMilli(noon)}
	p.model = newModel(func(line string) { p.ran = append(p.ran, line) }, func() time.Time { return p.now }, false, true, time.UTC)
	p.Update(tea.WindowSizeMsg{Width: 80, Height: 24})
	p.Update(stateMsg(s))
	return p
}

func (p *player) keys(names ...string) string {
	p.ran = nil
	for _, name := range names {
		p.press(name)
	}
	return strings.Join(p.ran, "; ")
}

func (p *player) shows(t *testing.T, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(p.frame(), text) {
			t.Errorf("no %q on the screen:\n%s", text, p.frame())
		}
	}
}

// TOP5, and what each key has the shell run.
func TestKeys(t *testing.T) {
	p := play(t, broken())
	for _, name := range []string{"k", "p", "c", "f"} {
		if ran := p.keys(name); ran != "" {
			t.Errorf("%s runs %s before b", name, ran)
		}
		p.shows(t, "the fault keys are disabled; press b to enable them")
	}
	for _, x := range []struct {
		keys string
		want string
	}{
		{"b up", ""},
		{"r", "revive 0"},
		{"down k", ""}, // node 1 is asked about
		{"n", ""},
		{"y", ""}, // there is no question
		{"k y", "kill 1 --for 30s"},
		{"down k", "kill 2 --for 30s"},
		{"p", "pause 2 --for 30s"},
		{"f c", "partition 2|0,1,3,4 --for 2m0s"},
		{"f f p", "pause 2"},
		{"f f k", "kill 2 --for 30s"},
		{"h", "heal"},
		{"shift+tab h", "revive 0"},
		{"down down h", "heal 2"},
		{"tab b k", ""},
	} {
		if got := p.keys(strings.Fields(x.keys)...); got != x.want {
			t.Errorf("%s runs %q, want %q", x.keys, got, x.want)
		}
		for _, line := range p.ran {
			p.Update(doneMsg{line: line, output: "done"})
		}
	}

	p.Update(tea.PasteMsg{Content: "bh"})
	if p.view.Break || len(p.ran) > 0 {
		t.Error("a paste presses keys")
	}

	s := broken()
	s.Control = false
	p = play(t, s)
	if ran := p.keys("b", "k", "h", "r"); ran != "" {
		t.Errorf("without a launcher it runs %s", ran)
	}
	p.shows(t, "cannot kill, cut off or revive")
}

// So many commands run at once, and no more.
func TestCommandsHaveABound(t *testing.T) {
	p := play(t, broken())
	var names []string
	for range maxCommands + 5 {
		names = append(names, "h")
	}
	if p.keys(names...); len(p.ran) != maxCommands {
		t.Errorf("%d commands run", len(p.ran))
	}
	p.shows(t, "8 commands are already running")
}

// A question stays while other commands end, and another key than y is a no.
func TestConfirmation(t *testing.T) {
	p := play(t, broken())
	p.keys("b", "h", "down", "k")
	p.Update(doneMsg{line: "heal", output: "ended fault 1"})
	p.shows(t, "Kill it?")
	if ran := p.keys("k"); ran != "" {
		t.Errorf("k answers the question of k: %s", ran)
	}
}

// TOP4: rewinding shows the earlier state, and new states do not end the rewind.
func TestRewind(t *testing.T) {
	p := play(t, broken())
	next := func(leads uint64, event uint64) {
		s := broken()
		s.AtMS += int64(leads) * 1000
		s.Companies[1].Term = 100 + leads
		s.Events = append(s.Events, picture.Event{ID: event, AtMS: s.AtMS, Text: "x"})
		p.now = p.now.Add(time.Second)
		p.Update(stateMsg(s))
	}
	for i := range uint64(40) {
		next(i+1, 10+i/10)
	}
	p.shows(t, " 140 ")
	p.keys("left")
	p.shows(t, " 139 ", "REWOUND", "1 s ago")
	next(41, 14)
	p.shows(t, " 139 ", "2 s ago")
	p.keys("[")
	p.shows(t, " 131 ")
	p.keys("[")
	p.shows(t, " 121 ")
	p.keys("]", "right")
	p.shows(t, " 132 ")
	if ran := p.keys("b", "k"); ran != "" {
		t.Errorf("the past is changed by %s", ran)
	}
	p.keys("space")
	p.shows(t, " 141 ", "tab view  b break")
	p.keys("left", "right")
	p.shows(t, " 141 ")
	if p.at != present {
		t.Error("the last moment is not the present")
	}
	p.now = p.now.Add(5 * time.Second)
	p.shows(t, "STALE: no update for 5 s")
}

// A key winds back by a second, however many pictures came in it.
func TestRewindBySeconds(t *testing.T) {
	p := play(t, broken())
	for i := range 12 {
		s := broken()
		s.AtMS += int64(250 * (i + 1))
		s.Companies[1].Term = uint64(101 + i)
		p.now = p.now.Add(250 * time.Millisecond)
		p.Update(stateMsg(s))
	}
	p.shows(t, " 112 ")
	p.keys("left")
	p.shows(t, " 108 ")
	p.keys("left")
	p.shows(t, " 104 ")
	p.keys("right")
	p.shows(t, " 108 ")
}

// Each row of the table is complete, and no key has two meanings.
func TestKeyTable(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range keys() {
		if k.sign == "" || k.about == "" || k.label == nil || k.press == nil || len(k.names) == 0 {
			t.Errorf("%s is not complete", k.sign)
		}
		for _, name := range k.names {
			if seen[name] {
				t.Errorf("%s has two meanings", name)
			}
			seen[name] = true
		}
	}
}

func BenchmarkFrame(b *testing.B) {
	for name, s := range map[string]picture.State{"5 nodes": broken(), "20 nodes": large()} {
		v := View{Width: 120, Height: 50, UTF8: true, Colour: true, NowMS: noon, Trends: trends(s)}
		b.Run(name, func(b *testing.B) {
			for range b.N {
				Frame(s, v)
			}
		})
		b.Run(name+" and remembered", func(b *testing.B) {
			var p history
			for range b.N {
				s.AtMS += 1000
				if _, err := p.add(s); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

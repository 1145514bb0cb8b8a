package repl

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"dmalloc/repl/internal/format"
)

const (
	progressDelay = time.Second            // a faster command shows no progress
	spinEvery     = 120 * time.Millisecond // on a terminal
	sayEvery      = 5 * time.Second        // elsewhere
)

// Progress shows that a command is still running: as a spinner on a terminal, and otherwise, for long commands only, as periodic
// lines. It belongs to one command, and stop ends its goroutine.
type Progress struct {
	con  *Console
	name string
	hint string // how to cancel the command
	quit chan struct{}
	wait sync.WaitGroup

	mu     sync.Mutex // guards what follows
	text   string
	show   bool // progressDelay has passed, so the progress is visible
	silent bool // paused
}

func newProgress(con *Console, v *Verb, cancelable bool) *Progress {
	m := &Progress{con: con, name: v.Name, quit: make(chan struct{})}
	if cancelable {
		m.hint = " (Ctrl-C cancels)"
	}
	if con.errIsTerminal || (v.Long && con.outer == nil) {
		m.wait.Go(m.run)
	}
	return m
}

// Set replaces the progress text.
func (m *Progress) Set(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.text = fmt.Sprintf(format, args...)
}

func (m *Progress) current() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.text
}

// Step is Set for a stage that the user should not miss, such as those of `revive`. Without a terminal it also prints a line.
func (m *Progress) Step(text string) {
	m.Set("%s", text)
	m.mu.Lock()
	show := m.show
	m.mu.Unlock()
	if show && !m.con.errIsTerminal {
		m.con.Say(format.Gray, m.name+": "+text)
	}
}

// Pause hides the progress until Resume, for example while the user answers a question.
func (m *Progress) Pause() {
	m.mu.Lock()
	m.silent = true
	m.mu.Unlock()
	m.con.stopSpinner()
}

// Resume undoes Pause.
func (m *Progress) Resume() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.silent = false
}

func (m *Progress) stop() {
	close(m.quit)
	m.wait.Wait()
	m.con.stopSpinner()
}

func (m *Progress) run() {
	select {
	case <-m.quit:
		return
	case <-time.After(progressDelay):
	}

	m.mu.Lock()
	m.show = true
	m.mu.Unlock()

	every := sayEvery
	if m.con.errIsTerminal {
		every = spinEvery
	}
	begin := time.Now().Add(-progressDelay)
	tick := time.NewTicker(every)
	defer tick.Stop()
	for i := 0; ; i++ {
		m.draw(i, time.Since(begin).Truncate(time.Second))
		select {
		case <-m.quit:
			return
		case <-tick.C:
		}
	}
}

// draw shows the progress once. It holds the lock, so that nothing is drawn after Pause.
func (m *Progress) draw(i int, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	text := cmp.Or(m.text, "still running")
	switch {
	case m.silent: // draw nothing
	case m.con.errIsTerminal:
		spinner := `|/-\`[i%4]
		m.con.spin(fmt.Sprintf("%c %s: %s, %v%s", spinner, m.name, text, took, m.hint))
	default:
		m.con.Say("", fmt.Sprintf("%s: %s, %v", m.name, text, took))
	}
}

package repl

import (
	"fmt"
	"sync"
	"time"

	"dmalloc/repl/internal/format"
)

const (
	progressDelay = time.Second            // nothing is said about a command that takes less
	spinEvery     = 120 * time.Millisecond // on a terminal
	sayEvery      = 5 * time.Second        // elsewhere
)

// Progress tells a person that a command is alive: a spinner on a terminal, a line now and then elsewhere. Elsewhere
// only long commands have one. It belongs to one command; its goroutine ends in stop.
type Progress struct {
	con  *Console
	name string
	hint string // how it can be ended
	quit chan struct{}
	wait sync.WaitGroup

	mu     sync.Mutex // guards what follows
	text   string
	show   bool // a second has passed
	silent bool // the user is being asked something
}

func newProgress(con *Console, v *Verb, cancelable bool) *Progress {
	m := &Progress{con: con, name: v.Name, quit: make(chan struct{})}
	if cancelable {
		m.hint = " (Ctrl-C cancels)"
	}
	if con.errTerm || v.Long {
		m.wait.Go(m.run)
	}
	return m
}

// Set changes what is said.
func (m *Progress) Set(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.text = fmt.Sprintf(format, args...)
}

// Step is one of the few things that a person should see one after another, such as the stages of a revival.
func (m *Progress) Step(text string) {
	m.Set("%s", text)
	m.mu.Lock()
	show := m.show
	m.mu.Unlock()
	if show && !m.con.errTerm {
		m.con.Say(format.Gray, m.name+": "+text)
	}
}

// Pause keeps the meter silent while the user is asked something; resume lets it go on.
func (m *Progress) Pause() {
	m.mu.Lock()
	m.silent = true
	m.mu.Unlock()
	m.con.stopSpinner()
}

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
	if m.con.errTerm {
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

// draw says once how far the command is. The lock is held so that nothing is drawn after pause.
func (m *Progress) draw(i int, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	text := m.text
	if text == "" {
		text = "still running"
	}
	switch {
	case m.silent:
	case m.con.errTerm:
		m.con.spin(fmt.Sprintf("%c %s: %s, %v%s", `|/-\`[i%4], m.name, text, took, m.hint))
	default:
		m.con.Say("", fmt.Sprintf("%s: %s, %v", m.name, text, took))
	}
}

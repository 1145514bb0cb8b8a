package repl

import (
	"context"
	"os"
	"os/signal"
	"sync"
)

// interrupts makes Ctrl-C cancel the running command. Between commands the terminal is raw and Ctrl-C is a key, so a signal has no
// effect then. A nil *interrupts does not handle signals.
type interrupts struct {
	signals  chan os.Signal
	onSignal func() // called for each signal
	quit     chan struct{}
	wait     sync.WaitGroup

	mu       sync.Mutex              // guards what follows
	cancel   context.CancelCauseFunc // of the running command; nil between commands
	received int                     // the number of signals so far
}

// catchInterrupts starts a goroutine that handles SIGINT and calls onSignal each time. stop ends it.
func catchInterrupts(onSignal func()) *interrupts {
	i := &interrupts{signals: make(chan os.Signal, 1), onSignal: onSignal, quit: make(chan struct{})}
	signal.Notify(i.signals, os.Interrupt)
	i.wait.Go(i.run)
	return i
}

func (i *interrupts) run() {
	for {
		select {
		case <-i.quit:
			return
		case <-i.signals:
			i.onSignal()
			i.mu.Lock()
			i.received++
			if i.cancel != nil {
				i.cancel(errCanceled)
			}
			i.mu.Unlock()
		}
	}
}

// during makes an interrupt call cancel, until the returned function is called.
func (i *interrupts) during(cancel context.CancelCauseFunc) func() {
	if i == nil {
		return func() {}
	}
	set := func(c context.CancelCauseFunc) {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.cancel = c
	}
	set(cancel)
	return func() { set(nil) }
}

// since returns a function that reports whether Ctrl-C has been pressed since this call. The shell uses it to skip the remaining
// commands of a line.
func (i *interrupts) since() func() bool {
	if i == nil {
		return func() bool { return false }
	}
	count := func() int {
		i.mu.Lock()
		defer i.mu.Unlock()
		return i.received
	}
	before := count()
	return func() bool { return count() != before }
}

func (i *interrupts) stop() {
	signal.Stop(i.signals)
	close(i.quit)
	i.wait.Wait()
}

package top

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/colorprofile"
	"golang.org/x/sys/unix"

	"dmalloc/internal/core/observe/picture"
)

const (
	maxFPS = 20              // frames per second
	grace  = 3 * time.Second // how long commands may keep running at exit, so that a killed node is still revived
)

// Options configure the terminal and the source of data.
type Options struct {
	In, Out *os.File // a terminal
	// Watch calls show immediately and after every change of the state, from one goroutine, until ctx ends.
	Watch func(ctx context.Context, show func(picture.State)) error
	// Do runs a shell command and returns its output. It is called concurrently.
	Do           func(ctx context.Context, line string) (output string, ok bool)
	Colour, UTF8 bool
}

// Run shows a cluster until the user quits or ctx ends. It returns an error if ctx ends or the terminal fails.
func Run(ctx context.Context, o Options) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// spawn runs work on a goroutine that Run waits for.
	var workers sync.WaitGroup
	var panicked atomic.Pointer[any]
	spawn := func(work func()) {
		workers.Go(func() {
			defer func() {
				if r := recover(); r != nil {
					// The launcher may run in this process, so a panic ends only the view, which then restores the terminal.
					panicked.CompareAndSwap(nil, &r)
					cancel()
				}
			}()
			work()
		})
	}

	var p *tea.Program // set below, before any key can start a command
	startCommand := func(line string) {
		spawn(func() {
			output, ok := o.Do(ctx, line)
			p.Send(doneMsg{line: line, output: output, failed: !ok})
		})
	}
	m := newModel(startCommand, time.Now, o.Colour, o.UTF8, time.Local)

	// Ctrl-Z may suspend this program only if its parent shell has job control, and so can continue it. Such a shell runs each
	// program in a process group other than the session leader's.
	sessionLeader, err := unix.Getsid(0)
	m.jobs = err == nil && sessionLeader != unix.Getpgrp()

	profile := colorprofile.ASCII
	if o.Colour {
		profile = colorprofile.ANSI
	}
	p = tea.NewProgram(m,
		tea.WithContext(ctx),
		tea.WithInput(o.In),
		tea.WithOutput(o.Out),
		tea.WithoutSignalHandler(), // the shell handles signals, and ends ctx
		tea.WithFPS(maxFPS),
		tea.WithColorProfile(profile))

	watching, stop := context.WithCancel(ctx)
	spawn(func() {
		err := o.Watch(watching, func(s picture.State) { p.Send(stateMsg(s)) })
		if watching.Err() == nil {
			p.Send(watchEndedMsg{err})
		}
	})
	_, err = p.Run()

	// Stop watching at once, but give the running commands time to finish.
	stop()
	graceTimer := time.AfterFunc(grace, cancel)
	defer graceTimer.Stop()
	workers.Wait()

	switch {
	case panicked.Load() != nil:
		return fmt.Errorf("internal error in `top`: %v; this is a bug in dmalloc, please report it", *panicked.Load())
	case errors.Is(err, tea.ErrProgramPanic):
		return errors.New("`top` failed with an internal error; the terminal was restored")
	case err != nil && !errors.Is(err, tea.ErrInterrupted):
		return fmt.Errorf("show the cluster: %w", err)
	}
	return nil
}

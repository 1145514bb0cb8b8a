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
	maxFPS = 20              // per second
	grace  = 3 * time.Second // for commands still running at exit, so that a killed node is still revived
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
	var wait sync.WaitGroup
	var p *tea.Program
	var panicked atomic.Pointer[any]
	run := func(work func()) {
		wait.Go(func() {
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
	m := newModel(func(line string) {
		run(func() {
			output, ok := o.Do(ctx, line)
			p.Send(doneMsg{line, output, !ok})
		})
	}, time.Now, o.Colour, o.UTF8, time.Local)
	leader, err := unix.Getsid(0)
	m.jobs = err == nil && leader != unix.Getpgrp()
	profile := colorprofile.ASCII
	if o.Colour {
		profile = colorprofile.ANSI
	}
	p = tea.NewProgram(m, tea.WithContext(ctx), tea.WithInput(o.In), tea.WithOutput(o.Out), tea.WithoutSignalHandler(), tea.WithFPS(maxFPS), tea.WithColorProfile(profile))
	watching, stop := context.WithCancel(ctx)
	run(func() {
		err := o.Watch(watching, func(s picture.State) { p.Send(stateMsg(s)) })
		if watching.Err() == nil {
			p.Send(watchEndedMsg{err})
		}
	})
	_, err = p.Run()
	stop()
	defer time.AfterFunc(grace, cancel).Stop()
	wait.Wait()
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

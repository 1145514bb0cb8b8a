package repl

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/internal/sys/platform"
)

// modes switches a terminal between three modes: the original one, one for editing a line, and one for running a command. In the
// last, Ctrl-C is a signal, and type-ahead waits for the prompt without being echoed and without the length limit of canonical mode.
type modes struct {
	fd    int
	out   io.Writer
	found unix.Termios

	mu  sync.Mutex // guards now
	now func() error
}

func newModes(in *os.File, out io.Writer) (*modes, error) {
	found, err := platform.TerminalMode(int(in.Fd()))
	if err != nil {
		return nil, err
	}
	return &modes{fd: int(in.Fd()), out: out, found: *found}, nil
}

// edit selects the mode that delivers every key.
func (m *modes) edit() error {
	m.note(m.edit)
	state := m.typed()
	state.Lflag &^= unix.ISIG
	state.Iflag &^= unix.IXON
	if err := m.set(state); err != nil {
		return err
	}
	_, err := io.WriteString(m.out, tty.AskForMarks)
	return err
}

// run selects the mode for a running command.
func (m *modes) run() error {
	m.note(m.run)
	_, err := io.WriteString(m.out, tty.NoMarks)
	if err != nil {
		return err
	}
	return m.set(m.typed())
}

func (m *modes) note(now func() error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now = now
}

// again reapplies the current mode after another process had the terminal. It does nothing in the background.
func (m *modes) again() bool {
	m.mu.Lock()
	now := m.now
	m.mu.Unlock()
	front, err := unix.IoctlGetInt(m.fd, unix.TIOCGPGRP)
	return err == nil && front == unix.Getpgrp() && now != nil && now() == nil
}

// restore selects the original mode.
func (m *modes) restore() error {
	_, err := io.WriteString(m.out, tty.NoMarks)
	return errors.Join(err, m.set(m.found))
}

// typed returns settings that deliver bytes unchanged and without echo.
func (m *modes) typed() unix.Termios {
	state := m.found
	state.Iflag &^= unix.IGNBRK | unix.BRKINT | unix.PARMRK | unix.ISTRIP | unix.INLCR | unix.IGNCR | unix.ICRNL
	state.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.IEXTEN
	state.Cc[unix.VMIN], state.Cc[unix.VTIME] = 1, 0
	return state
}

func (m *modes) set(state unix.Termios) error {
	if err := platform.SetTerminalMode(m.fd, &state); err != nil {
		return fmt.Errorf("set terminal mode: %w", err)
	}
	return nil
}

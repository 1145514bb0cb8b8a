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
	fd       int
	out      io.Writer
	original unix.Termios

	mu      sync.Mutex   // guards current
	current func() error // the method that selects the current mode; nil while another program has the terminal
}

func newModes(in *os.File, out io.Writer) (*modes, error) {
	original, err := platform.TerminalMode(int(in.Fd()))
	if err != nil {
		return nil, err
	}
	return &modes{fd: int(in.Fd()), out: out, original: *original}, nil
}

// edit selects the mode that delivers every key.
func (m *modes) edit() error {
	m.setCurrent(m.edit)
	state := m.raw()
	state.Lflag &^= unix.ISIG // Ctrl-C and Ctrl-Z are keys, not signals
	state.Iflag &^= unix.IXON // Ctrl-S and Ctrl-Q are keys, not flow control
	if err := m.set(state); err != nil {
		return err
	}
	_, err := io.WriteString(m.out, tty.AskForMarks) // enables bracketed paste
	return err
}

// run selects the mode for a running command.
func (m *modes) run() error {
	m.setCurrent(m.run)
	_, err := io.WriteString(m.out, tty.NoMarks) // disables bracketed paste
	if err != nil {
		return err
	}
	return m.set(m.raw())
}

func (m *modes) setCurrent(selectMode func() error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = selectMode
}

// reapply selects the current mode again after another process had the terminal, and reports whether it did. It does nothing
// while the shell is in the background.
func (m *modes) reapply() bool {
	m.mu.Lock()
	selectMode := m.current
	m.mu.Unlock()

	foregroundGroup, err := unix.IoctlGetInt(m.fd, unix.TIOCGPGRP)
	inForeground := err == nil && foregroundGroup == unix.Getpgrp()
	if !inForeground || selectMode == nil {
		return false
	}
	return selectMode() == nil
}

// restore selects the original mode.
func (m *modes) restore() error {
	_, err := io.WriteString(m.out, tty.NoMarks)
	return errors.Join(err, m.set(m.original))
}

// raw returns settings that deliver bytes unchanged and without echo. Ctrl-C remains a signal.
func (m *modes) raw() unix.Termios {
	state := m.original
	state.Iflag &^= unix.IGNBRK | unix.BRKINT | unix.PARMRK | unix.ISTRIP | unix.INLCR | unix.IGNCR | unix.ICRNL
	state.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.IEXTEN
	state.Cc[unix.VMIN] = 1  // a read returns as soon as there is one byte
	state.Cc[unix.VTIME] = 0 // and has no timeout
	return state
}

func (m *modes) set(state unix.Termios) error {
	if err := platform.SetTerminalMode(m.fd, &state); err != nil {
		return fmt.Errorf("set terminal mode: %w", err)
	}
	return nil
}

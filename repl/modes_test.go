package repl

import (
	"io"
	"testing"

	"github.com/creack/pty"
)

// While another program has the terminal, no signal brings the shell's own state back.
func TestLentTerminalsAreLeftAlone(t *testing.T) {
	master, slave, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer master.Close()
	defer slave.Close()
	m, err := newModes(slave, io.Discard)
	if err == nil {
		err = m.run()
	}
	if err != nil {
		t.Fatal(err)
	}
	back := (&terminal{modes: m}).lend()
	if m.current != nil {
		t.Error("a signal would set the terminal while it is lent")
	}
	if back(); m.current == nil {
		t.Error("after a signal the terminal would stay as another program left it")
	}
}

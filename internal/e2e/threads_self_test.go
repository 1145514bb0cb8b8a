//go:build long

package e2e

import (
	"bytes"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"

	"dmalloc/internal/preload/ctlsock"
)

func threadsSelfProgram(t *testing.T) string { return compiledWith(t, "cc", "threads_self.c") }

func TestThreadsReadProcSelf(t *testing.T) {
	h := host(t, "-n", "2")
	h.matchesNative([]string{binary, "run", "-n", "2"}, threadsSelfProgram(t), "", "two words", "a")
}

// withTerminal runs a command that has a controlling terminal, but not as a standard stream. It types two lines there, and returns
// the command's output, followed by the text on the terminal.
func (h hosting) withTerminal(words ...string) string {
	h.t.Helper()
	keyboard, terminal, err := pty.Open()
	h.check(err)
	defer keyboard.Close()
	defer terminal.Close()

	// The echo is read first, so that it cannot mix with the command's text.
	const typed, echo = "yes\nno\n", "yes\r\nno\r\n"
	_, err = keyboard.WriteString(typed)
	h.check(err)
	_, err = io.ReadFull(keyboard, make([]byte, len(echo)))
	h.check(err)

	var output bytes.Buffer
	cmd := exec.CommandContext(within(h.t, 3*time.Minute), words[0], words[1:]...)
	cmd.Env = append(cmd.Environ(), ctlsock.SocketEnv+"="+h.socket(0), libraryCache())
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.ExtraFiles = append(cmd.ExtraFiles, terminal)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 3}
	if err := cmd.Run(); err != nil {
		h.t.Fatalf("%v: %v: %s", words, err, &output)
	}

	h.check(terminal.Close())
	shown, _ := io.ReadAll(keyboard) // ends with an error when the other side is closed
	return output.String() + string(shown)
}

func TestThreadsOpenTheTerminal(t *testing.T) {
	h := host(t, "-n", "2")
	program := threadsSelfProgram(t)

	want := h.withTerminal(program, "terminal")
	if !strings.Contains(want, "continue?") {
		t.Fatalf("natively the program prints %q, want a question on the terminal", want)
	}
	if got := h.withTerminal(binary, "run", "-n", "2", "--threads", program, "terminal"); got != want {
		t.Errorf("the program prints %q, want %q", got, want)
	}

	// Without a terminal, open fails as it does natively.
	want = string(h.begin(0, "setsid", "--wait", program, "terminal").output())
	got := string(h.begin(0, "setsid", "--wait", binary, "run", "-n", "2", "--threads", program, "terminal").output())
	if got != want {
		t.Errorf("without a terminal, the program prints %q, want %q", got, want)
	}
}

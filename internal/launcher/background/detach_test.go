package background

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"
)

const callerVariable = "_DMALLOC_TEST_CALLER"

// TestMain also plays the caller of Start, and a child that does not stop before its standard input ends.
func TestMain(m *testing.M) {
	switch {
	case Started() != nil:
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, syscall.SIGTERM)
		go func() {
			<-signals
			fmt.Fprintln(os.Stderr, "stopping")
		}()
		fmt.Fprintln(os.Stderr, "starting")
		_, _ = io.Copy(io.Discard, os.Stdin)
	case os.Getenv(callerVariable) != "":
		_, err := Start("note")
		fmt.Fprintln(os.Stderr, err)
	default:
		m.Run()
	}
}

func TestSecondSignalEndsTheWait(t *testing.T) {
	caller := exec.Command(os.Args[0])
	caller.Env = append(os.Environ(), callerVariable+"=1")
	input, err := caller.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := caller.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := caller.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = input.Close() // ends the child
		_ = caller.Wait()
	}()
	giveUp := time.AfterFunc(time.Minute, func() { _ = input.Close() })
	defer giveUp.Stop()

	lines := bufio.NewScanner(output)
	expect := func(want string) {
		t.Helper()
		if !lines.Scan() || !strings.Contains(lines.Text(), want) {
			t.Fatalf("the next line is %q, want %q", lines.Text(), want)
		}
	}
	expect("starting")
	_ = caller.Process.Signal(syscall.SIGINT)
	expect("stopping")
	_ = caller.Process.Signal(syscall.SIGINT)
	expect("is still stopping")
}

//go:build long

package e2e

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"dmalloc/internal/testing/slow"
)

// lockedScript is a shell script that runs under `dmalloc lock`.
type lockedScript struct {
	*exec.Cmd
	t      *testing.T
	out    *bufio.Reader
	errors bytes.Buffer
	first  string // the first line that it printed
}

// startLocked returns once the script has printed a line.
func startLocked(t *testing.T, script string, args ...string) *lockedScript {
	t.Helper()
	s := &lockedScript{t: t, Cmd: exec.CommandContext(t.Context(), binary, append(append([]string{"lock"}, args...), "--", "sh", "-c", script)...)}
	s.Stderr, s.SysProcAttr = &s.errors, &syscall.SysProcAttr{Setsid: true}
	out, err := s.StdoutPipe()
	if err == nil {
		err = s.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	s.out = bufio.NewReader(out)
	line, _ := s.out.ReadString('\n')
	s.first = strings.TrimSpace(line)
	return s
}

func (s *lockedScript) signal(sig os.Signal) {
	if err := s.Process.Signal(sig); err != nil {
		s.t.Fatal(err)
	}
}

// rest returns the remaining output. Its end proves that every process that could write it has ended.
func (s *lockedScript) rest() string {
	b, _ := io.ReadAll(s.out)
	return string(b)
}

func (s *lockedScript) expect(status int, text string) {
	s.t.Helper()
	said := s.rest()
	_ = s.Wait() // its status says more
	if said += s.errors.String(); s.ProcessState.ExitCode() != status || !strings.Contains(said, text) {
		s.t.Errorf("got status %d, want %d and %q:\n%s", s.ProcessState.ExitCode(), status, text, said)
	}
}

func TestLockCommand(t *testing.T) {
	slow.Sequential(t)
	t.Parallel()
	data := filepath.Join(t.TempDir(), "d")
	stopAtEnd(t, data)
	expectRun(t, exitOK, "", "up", "-n", "1", "--detach", "--data", data, "-q")
	at := "--data=" + data
	shell := func(t *testing.T, status int, text, commands string) {
		t.Helper()
		expectRun(t, status, text, "shell", at, "--timeout=1m", "-c", commands)
	}
	const stubborn = `trap '' TERM; sleep 600 & ` // only SIGKILL ends the script and its child

	t.Run("exit statuses", func(t *testing.T) {
		expectRun(t, 7, "status 7", "lock", at, "status", "--", "sh", "-c", "echo $DMALLOC_LOCK 7; exit 7")
		expectRun(t, exitSignal+9, "", "lock", at, "status", "-n", "--timeout=1m", "--", "sh", "-c", "kill -9 $$")
		expectRun(t, exitNotFound, "not found", "lock", at, "status", "--", "./no-such-command")
		expectRun(t, exitUsage, "then --", "lock", at, "status", "true")
		expectRun(t, exitUsage, "then --", "lock", at, "status", "ls", "-d", "/")
		expectRun(t, exitUsage, "invalid lock name", "lock", at, "", "--", "true")
	})

	t.Run("signals and waiting", func(t *testing.T) {
		s := startLocked(t, `trap 'exit 5' TERM; sleep 600 & echo $DMALLOC_LOCK_TOKEN; wait`, at, "busy", "--ttl=1h", "--holder=first", "--timeout=1m")
		expectRun(t, exitFailed, `held by "first"`, "lock", at, "busy", "--wait=10ms", "--timeout=1m", "--", "true")
		shell(t, exitFailed, "add --wait", "lock busy")
		shell(t, exitFailed, "add --token "+s.first, "unlock busy")
		shell(t, exitOK, "committed: 1 change", "m 8 as word; begin --lock busy --token "+s.first+"; add word 1; commit")
		s.signal(syscall.SIGTERM)
		s.expect(5, "")
		shell(t, exitFailed, "does not hold lock", "begin --lock busy --token "+s.first+"; add word 1; commit")
		shell(t, exitFailed, "aborted because begin failed", "begin --lock busy; add word 1; commit")
		shell(t, exitOK, "committed", "lock busy --ttl 1h; begin; cas word 1 2; commit")
		shell(t, exitFailed, "is not held", "locks busy") // the shell has released it
	})

	t.Run("aliases", func(t *testing.T) {
		shell(t, exitOK, "mine a\nmine too\n", "alias lock = echo mine\nalias unl = lock\nalias locks = echo mine\nlock a\nlocks too")
	})

	if runtime.GOOS != "linux" {
		return // orphans cannot be found there
	}
	t.Run("a frozen holder's command stops", func(t *testing.T) {
		s := startLocked(t, stubborn+`echo $!; while :; do wait; done`, at, "frozen", "--ttl=2s")
		if s.first == "" {
			s.expect(exitLockLost, "") // the machine is too busy for this TTL
			return
		}
		s.signal(syscall.SIGSTOP)
		until(t, "the child is killed", func() bool { _, err := os.Stat("/proc/" + s.first); return err != nil })
		expectRun(t, exitOK, "", "lock", at, "frozen", "--", "true")
		s.signal(syscall.SIGCONT)
		s.expect(exitLockLost, `stopped "sh": lock "frozen"`)
	})

	// The wrapper dies of SIGTERM at once. Its service shuts down until it gets SIGUSR1.
	const service = `sh -c "trap 'echo stopping' TERM; trap 'echo saved; exit' USR1; echo $DMALLOC_LOCK_TOKEN; while :; do sleep 0.1; done"`
	const wrapped = service + "; :"
	stopWrapped := func(t *testing.T, script, name string) *lockedScript {
		s := startLocked(t, script, at, name, "--ttl=6s", "--timeout=1m")
		s.signal(syscall.SIGTERM)
		if line, _ := s.out.ReadString('\n'); line != "stopping\n" {
			t.Fatalf("the service printed %q", line)
		}
		return s
	}
	t.Run("a wrapped service keeps the lock while it shuts down", func(t *testing.T) {
		s := stopWrapped(t, wrapped, "wrapped")
		expectRun(t, exitFailed, "is held by", "lock", at, "wrapped", "--wait=7s", "--timeout=1m", "--", "true") // longer than the TTL
		s.signal(syscall.SIGUSR1)
		s.expect(exitSignal+int(syscall.SIGTERM), "saved")
		shell(t, exitFailed, "is not held", "locks wrapped")
	})

	t.Run("a service that its wrapper has signaled gets no second SIGTERM", func(t *testing.T) {
		s := stopWrapped(t, `trap 'kill $!; exit 0' TERM; `+service+" & wait", "trapped")
		expectRun(t, exitFailed, "is held by", "lock", at, "trapped", "--wait=2s", "--timeout=1m", "--", "true")
		s.signal(syscall.SIGUSR1)
		if said := s.rest(); said != "saved\n" {
			t.Errorf("the service printed %q", said)
		}
		s.expect(exitOK, `holding lock "trapped" until`)
	})

	t.Run("a wrapped service is killed if it loses the lock", func(t *testing.T) {
		s := stopWrapped(t, wrapped, "broken")
		shell(t, exitOK, "", "unlock broken --token "+s.first)
		s.expect(exitLockLost, `lock "broken" was lost`)
	})

	t.Run("a killed holder's command stops", func(t *testing.T) {
		s := startLocked(t, stubborn+`echo $DMALLOC_LOCK_TOKEN; wait`, at, "killed", "--ttl=1h")
		s.signal(syscall.SIGKILL)
		s.expect(-1, "")
		shell(t, exitOK, "no locks are held", "unlock killed --token "+s.first+"; locks")
	})
}

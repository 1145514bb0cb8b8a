package supervisor

import (
	"bufio"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 3 && os.Args[1] == Verb {
		if Serve(os.Args[3:]) != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// daemon leaves the program's session and process group, is orphaned, ignores SIGTERM, and prints its process id.
const daemon = `(setsid sh -c 'trap "" TERM; echo $$; exec sleep 600' &); `

// startScript runs a script that starts a daemon, and returns the process id that the script prints.
func startScript(t *testing.T, script string) (*Process, int) {
	t.Helper()
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close() })
	p, err := Start([]string{"sh", "-c", script}, os.Environ(), out)
	if _ = out.Close(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = p.Kill() })
	line, _ := bufio.NewReader(in).ReadString('\n')
	pid, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil {
		t.Fatal(err)
	}
	return p, pid
}

func TestNoProcessStaysBehind(t *testing.T) {
	const loop = `while :; do sleep 0.05; done 2>/dev/null`
	for name, c := range map[string]struct {
		script string
		end    func(*Process)
		status int
		signal syscall.Signal
	}{
		"it exits":           {`echo $(setsid sleep 600 >/dev/null & echo $!); exit 7`, func(p *Process) { <-p.Done() }, 7, -1},
		"it handles SIGTERM": {`trap "exit 0" TERM; ` + daemon + loop, func(p *Process) { p.Terminate(); <-p.Done() }, 0, -1},
		"it dies of SIGTERM": {daemon + loop, func(p *Process) { p.Terminate(); <-p.Done() }, -1, syscall.SIGTERM},
		"it ignores SIGTERM": {`trap "" TERM; ` + daemon + loop, (*Process).Terminate, -1, syscall.SIGKILL},
		"the caller is gone": {daemon + loop, func(p *Process) { _ = p.control.Close(); <-p.Done() }, -1, syscall.SIGKILL},
	} {
		t.Run(name, func(t *testing.T) {
			p, pid := startScript(t, c.script)
			c.end(p)
			got, err := p.Kill()
			if err != nil || got.ExitStatus() != c.status || got.Signal() != c.signal {
				t.Errorf("status %d, signal %d, %v; want status %d, signal %d", got.ExitStatus(), got.Signal(), err, c.status, c.signal)
			}
			if _, err := os.Stat("/proc/" + strconv.Itoa(pid)); err == nil {
				t.Errorf("process %d is still there", pid)
			}
		})
	}
}

func TestProgramThatCannotStart(t *testing.T) {
	if _, err := Start([]string{"/nonexistent/program"}, nil, os.Stderr); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("got %v", err)
	}
}

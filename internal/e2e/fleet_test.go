//go:build long

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// fleet is a set of standalone nodes. Each has a loopback address of its own, so all can use the same fixed ports.
type fleet struct {
	t       *testing.T
	dir     string
	network string   // the first three parts of each address
	size    int      // of --peers
	flags   []string // for every node
	running map[int]*exec.Cmd
}

var fleets atomic.Int32

// newFleet prepares n nodes, and starts none.
func newFleet(t *testing.T, n int, flags ...string) *fleet {
	f := &fleet{t: t, dir: t.TempDir(), size: n, flags: flags, running: map[int]*exec.Cmd{}}
	f.renumber()
	t.Cleanup(func() {
		for i := range f.running {
			f.kill(i)
		}
		for i := 0; t.Failed() && i < f.size+1; i++ {
			t.Logf("log of host %d:\n%s", i, f.log(i))
		}
	})
	return f
}

// renumber gives every host a new address.
func (f *fleet) renumber() {
	f.network = fmt.Sprintf("127.%d.%d", 2+os.Getpid()%250, fleets.Add(1)%256)
}

func (f *fleet) ip(i int) string      { return fmt.Sprintf("%s.%d", f.network, i+1) }
func (f *fleet) address(i int) string { return f.ip(i) + ":7000" }
func (f *fleet) url(i int) string     { return "http://" + f.ip(i) + ":8000" }
func (f *fleet) data(i int) string    { return filepath.Join(f.dir, fmt.Sprint("node-", i)) }

func (f *fleet) peers() string {
	var all []string
	for i := range f.size {
		all = append(all, f.address(i))
	}
	return strings.Join(all, ",")
}

// command is the command line of host i. Later flags win.
func (f *fleet) command(i int, flags ...string) *exec.Cmd {
	args := []string{"node", "--peers", f.peers(), "--listen", f.address(i), "--http", f.ip(i) + ":8000", "--data", f.data(i)}
	return exec.Command(binary, append(append(args, f.flags...), flags...)...)
}

// start starts hosts in order, without waiting for them.
func (f *fleet) start(hosts ...int) {
	f.t.Helper()
	for _, i := range hosts {
		f.run(i, f.command(i))
	}
}

// run starts a command as host i. Its output replaces that host's log.
func (f *fleet) run(i int, cmd *exec.Cmd) {
	f.t.Helper()
	out, err := os.Create(f.data(i) + ".log")
	if err == nil {
		defer out.Close()
		cmd.Stdout, cmd.Stderr = out, out
		err = cmd.Start()
	}
	if err != nil {
		f.t.Fatal(err)
	}
	f.running[i] = cmd
}

// wait returns the exit status of host i.
func (f *fleet) wait(i int) int {
	cmd := f.running[i]
	delete(f.running, i)
	_ = cmd.Wait() // its status says more
	return cmd.ProcessState.ExitCode()
}

// stop sends SIGTERM, and expects a clean exit.
func (f *fleet) stop(i int) {
	f.t.Helper()
	_ = f.running[i].Process.Signal(syscall.SIGTERM)
	if status := f.wait(i); status != 0 {
		f.t.Fatalf("host %d exited with status %d", i, status)
	}
}

func (f *fleet) kill(hosts ...int) {
	for _, i := range hosts {
		_ = f.running[i].Process.Kill()
	}
	for _, i := range hosts {
		f.wait(i)
	}
}

// wipe deletes the data directories of stopped hosts.
func (f *fleet) wipe(hosts ...int) {
	f.t.Helper()
	for _, i := range hosts {
		if err := os.RemoveAll(f.data(i)); err != nil {
			f.t.Fatal(err)
		}
	}
}

func (f *fleet) log(i int) string {
	b, _ := os.ReadFile(f.data(i) + ".log") // a host that never ran has none
	return string(b)
}

// await polls a condition. The limit only ends a test that hangs.
func (f *fleet) await(what string, done func() bool) {
	f.t.Helper()
	for begin := time.Now(); !done(); time.Sleep(25 * time.Millisecond) {
		if time.Since(begin) > 2*time.Minute {
			f.t.Fatalf("gave up waiting for %s", what)
		}
	}
}

func (f *fleet) awaitLog(i int, text string) {
	f.t.Helper()
	f.await(fmt.Sprintf("%q in the log of host %d", text, i), func() bool { return strings.Contains(f.log(i), text) })
}

// probe returns the HTTP status of a path, or 0 if there is no reply.
func (f *fleet) probe(i int, path string) int {
	status, _, _ := request(f.t, "GET", f.url(i)+path, "", "", nil)
	return status
}

// ready waits until the hosts report that they are ready.
func (f *fleet) ready(hosts ...int) {
	f.t.Helper()
	for _, i := range hosts {
		f.await(fmt.Sprint("the readiness of host ", i), func() bool { return f.probe(i, "/readyz") == http.StatusOK })
	}
}

// shell runs commands through host i, and returns their output. All must succeed.
func (f *fleet) shell(i int, commands string, flags ...string) string {
	f.t.Helper()
	said, status := command(f.t, append([]string{"shell", "--connect", f.address(i), "--timeout", "1m", "-y", "-e", "-c", commands}, flags...)...)
	if status != 0 {
		f.t.Fatalf("%s: status %d:\n%s", commands, status, said)
	}
	return said
}

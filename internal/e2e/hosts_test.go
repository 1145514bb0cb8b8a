//go:build long

package e2e

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"dmalloc/certs"
)

// machines are network namespaces, each with a loopback of its own, that a bridge joins. Nothing else reaches them.
type machines struct{ prefix string }

// address is where the others reach a machine.
func (m machines) address(i int) string { return fmt.Sprintf("10.77.0.%d", i) }

func (m machines) name(i int) string { return fmt.Sprintf("%s-%d", m.prefix, i) }

// on is a command on a machine.
func (m machines) on(i int, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", m.name(i)}, args...)...)
}

// dial connects from a machine.
func (m machines) dial(i int) func(ctx context.Context, network, address string) (net.Conn, error) {
	return dialFrom(m.name(i))
}

// dialFrom connects from a named network namespace. A thread that has moved there ends with its goroutine.
func dialFrom(namespace string) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (c net.Conn, err error) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread()
			var f *os.File
			if f, err = os.Open("/run/netns/" + namespace); err != nil {
				return
			}
			defer f.Close()
			if err = enterNetwork(f); err == nil {
				c, err = new(net.Dialer).DialContext(ctx, network, address)
			}
		}()
		<-done
		return c, err
	}
}

// networks numbers the calls of newMachines, because parallel tests need different names.
var networks atomic.Int32

// newMachines makes so many machines, for the time of a test. It takes root and iproute2.
func newMachines(t *testing.T, n int) machines {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can make network namespaces")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("iproute2 is not installed")
	}
	m := machines{fmt.Sprintf("dmalloc%d_%d", os.Getpid(), networks.Add(1))}
	hub := m.name(0)
	if out, err := exec.Command("ip", "netns", "add", hub).CombinedOutput(); err != nil {
		t.Skipf("no network namespaces here: %s", out)
	}
	ip := func(args string) {
		t.Helper()
		if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v\n%s", args, err, out)
		}
	}
	t.Cleanup(func() { ip("netns del " + hub) })
	ip("-n " + hub + " link add br0 type bridge")
	ip("-n " + hub + " link set br0 up")
	for i := 1; i <= n; i++ {
		ip("netns add " + m.name(i))
		t.Cleanup(func() { ip("netns del " + m.name(i)) })
		ip(fmt.Sprintf("-n %s link add v%d type veth peer name eth0 netns %s", hub, i, m.name(i)))
		ip(fmt.Sprintf("-n %s link set v%d master br0 up", hub, i))
		ip(fmt.Sprintf("-n %s addr add %s/24 dev eth0", m.name(i), m.address(i)))
		ip("-n " + m.name(i) + " link set eth0 up")
		ip("-n " + m.name(i) + " link set lo up")
	}
	return m
}

// named names the machines as Debian's installer does: each name resolves to 127.0.1.1 on its own machine, and to the real address
// elsewhere. on runs a command on a machine, under that host name. The agent also accepts NAME-alias, which nothing else can resolve, like
// a Host entry in ssh's configuration. It then reports the real destination, as ssh does.
func (m machines) named(t *testing.T, names ...string) (on func(i int, args ...string) *exec.Cmd, agent string) {
	t.Helper()
	script := "#!/bin/sh\ncase $1 in\n"
	for i := range names {
		dir := filepath.Join("/etc/netns", m.name(i+1)) // ip netns exec puts what is in it over /etc
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		hosts := "127.0.0.1 localhost\n127.0.1.1 " + names[i] + "\n"
		for k, name := range names {
			if k != i {
				hosts += m.address(k+1) + " " + name + "\n"
			}
		}
		if err := os.WriteFile(filepath.Join(dir, "hosts"), []byte(hosts), 0o644); err != nil {
			t.Fatal(err)
		}
		script += fmt.Sprintf("%s) name=$1; ns=%s ;;\n%[1]s-alias) name=%[1]s; ns=%[2]s; export SSH_CONNECTION='%s 50000 %s 22' ;;\n", names[i], m.name(i+1), m.address(1), m.address(i+1))
	}
	const own = `echo "$0" > /proc/sys/kernel/hostname && exec "$@"`
	agent = filepath.Join(t.TempDir(), "agent")
	script += "esac\nshift\nexec ip netns exec $ns unshare --uts sh -c '" + own + "' $name \"$@\"\n"
	if err := os.WriteFile(agent, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return func(i int, args ...string) *exec.Cmd {
		return m.on(i, append([]string{"unshare", "--uts", "sh", "-c", own, names[i-1]}, args...)...)
	}, agent
}

// Two machines that know each other by name, as a stock Debian names them: the nodes meet, and each machine holds copies.
func TestHostsByName(t *testing.T) {
	t.Parallel()
	m := newMachines(t, 2)
	on, agent := m.named(t, "alpha", "beta")
	dir := t.TempDir()
	certificates := filepath.Join(dir, "certs")
	if err := certs.Make(certificates, []string{"alpha", "beta"}, 4); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ first, second, address, with string }{
		"its name":     {"alpha", "beta", m.address(1), "--insecure"},
		"localhost":    {"localhost", "beta", m.address(1), "--insecure"},
		"an alias":     {"alpha", "beta-alias", m.address(1), "--insecure"},
		"certificates": {"alpha", "beta", "alpha", "--certs=" + certificates},
	} {
		t.Run(name, func(t *testing.T) {
			hosts := filepath.Join(t.TempDir(), "hosts")
			if err := os.WriteFile(hosts, []byte(c.first+" slots=2\n"+c.second+" slots=2\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			l := drive(t, t.TempDir(), on(1, binary, "up", "-q", "-o", "json", "-n", "3", "--hostfile", hosts, "--agent", agent, "--port", "7000", c.with))
			nodes := l.do("nodes").Nodes
			if len(nodes) != 3 || nodes[0].Address != c.address+":7000" {
				t.Fatalf("%+v\n%s", nodes, l.err)
			}
			for _, line := range []string{"m 100", "w _ 5 hello", "kill 0", "r _ 5", "revive 0", "kill 1", "r _ 5", "node add " + c.second} {
				if a := l.do("%s", line); !a.OK {
					t.Errorf("%s: %+v\n%s", line, a.Error, l.err)
				}
			}
		})
	}
}

// The error names hosts that the launcher can reach but that cannot reach each other. They once formed two clusters.
func TestHostsThatCannotMeet(t *testing.T) {
	t.Parallel()
	m := newMachines(t, 4)
	part := func(from, to int) {
		t.Helper()
		if out, err := m.on(from, "ip", "route", "add", "prohibit", m.address(to)).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	part(4, 2)
	l := m.up(t, "--insecure")
	if a := l.do("node add %s", m.address(4)); a.OK || !strings.Contains(a.Error.Message, fmt.Sprintf("host %s cannot reach host %s", m.address(4), m.address(2))) {
		t.Errorf("%+v", a)
	}
	if a := l.do("node remove 3"); !a.OK {
		t.Errorf("%+v", a)
	}
	_ = l.in.Close()
	_ = l.cmd.Wait()

	part(3, 2)
	dir := t.TempDir()
	cmd := m.command(t, dir, "--insecure")
	cmd.Env = append(os.Environ(), "HOME="+dir, "TMPDIR="+dir)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != exitNoCluster || !strings.Contains(string(out), fmt.Sprintf("host %s cannot reach host %s at %[2]s:7000", m.address(3), m.address(2))) {
		t.Errorf("%v\n%s", err, out)
	}
	if left := processes(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// up starts a cluster from machine 1, with nodes 0 and 1 on machine 2 and node 2 on machine 3.
func (m machines) up(t *testing.T, args ...string) *live {
	t.Helper()
	dir := t.TempDir()
	return drive(t, dir, m.command(t, dir, args...))
}

// command is what up runs.
func (m machines) command(t *testing.T, dir string, args ...string) *exec.Cmd {
	t.Helper()
	agent, hosts := filepath.Join(dir, "agent"), filepath.Join(dir, "hosts")
	for name, text := range map[string]string{
		agent: "#!/bin/sh\nns=" + m.prefix + "-${1##*.}\nshift\nexec ip netns exec $ns \"$@\"\n",
		hosts: fmt.Sprintf("%s slots=2\n%s slots=2\n", m.address(2), m.address(3)),
	} {
		if err := os.WriteFile(name, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return m.on(1, append([]string{binary, "up", "-q", "-o", "json", "-n", "3", "--hostfile", hosts, "--agent", agent, "--port", "7000", "--http", "0.0.0.0:8000"}, args...)...)
}

// A client that reaches any node can have nodes killed, revived and added, from any machine, although the launcher's port is open
// to its own machine only.
func TestLauncherCommandsFromOtherHosts(t *testing.T) {
	t.Parallel()
	m := newMachines(t, 4)
	dir := filepath.Join(t.TempDir(), "certs")
	if err := certs.Make(dir, []string{m.address(2), m.address(3)}, 4); err != nil {
		t.Fatal(err)
	}
	for name, with := range map[string][]string{"certificates": {"--certs", dir}, "insecure": {"--insecure"}} {
		t.Run(name, func(t *testing.T) {
			l := m.up(t, with...)
			if a := l.do("m 100"); !a.OK {
				t.Fatalf("%+v\n%s", a, l.err)
			}
			shell := func(machine int, at, commands string) string {
				t.Helper()
				args := []string{binary, "shell", "--connect", at, "-o", "json", "-c", commands}
				if name == "certificates" {
					args = append(args, with...)
				}
				out, err := m.on(machine, args...).CombinedOutput()
				if err != nil || strings.Contains(string(out), `"ok":false`) {
					t.Errorf("%s from machine %d: %v\n%s", commands, machine, err, out)
				}
				return string(out)
			}
			second, third := m.address(2)+":7000", m.address(3)+":7002"
			// Also where the shell's own node is the one that ends, and where the shell is on the launcher's machine.
			if out := shell(4, third, "kill 2; nodes; kill 0; revive 0; revive 2"); !strings.Contains(out, `"state":"dead"`) {
				t.Errorf("nobody is seen dead: %s", out)
			}
			if out := shell(3, third, "pause 2; nodes; faults; resume 2"); !strings.Contains(out, `"state":"paused"`) || !strings.Contains(out, `"pause 2"`) {
				t.Errorf("nobody is seen paused: %s", out)
			}
			if out := shell(1, second, "slow 0 2 5ms; faults; heal; kill 1; corrupt 1 --seed 7; revive 1 --wipe"); !strings.Contains(out, "slow 0 2 5ms") {
				t.Errorf("no fault is seen: %s", out)
			}
			shell(4, second, "node add; node remove 3")

			client, scheme := &http.Transport{DialContext: m.dial(4)}, "http"
			if name == "certificates" {
				client.TLSClientConfig, scheme = loaded(t, dir, certs.Client).Client(), "https"
			}
			defer client.CloseIdleConnections()
			for _, c := range []struct {
				at, do string
				id     int
				want   string
			}{
				{m.address(3) + ":8002", "kill", 2, "dead"}, // it answers before it ends
				{m.address(2) + ":8000", "revive", 2, "alive"},
				{m.address(2) + ":8000", "pause", 0, "paused"},
				{m.address(3) + ":8002", "resume", 0, "alive"},
			} {
				r, err := (&http.Client{Transport: client}).Post(fmt.Sprintf("%s://%s/v1/nodes/%d/%s", scheme, c.at, c.id, c.do), "", nil)
				if err != nil {
					t.Errorf("%s %d at %s: %v", c.do, c.id, c.at, err)
					continue
				}
				_ = r.Body.Close()
				if r.StatusCode != 200 {
					t.Errorf("%s %d at %s: %s", c.do, c.id, c.at, r.Status)
				}
				l.until(fmt.Sprintf("node %d to be %s", c.id, c.want), func() bool { return l.do("nodes").Nodes[c.id].State == c.want })
			}
		})
	}
}

//go:build long

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// site is a private network of servers, for tests of dmalloc as a service. The test itself runs in the site, on the
// servers' bridge, so it can use ordinary clients. There is no route to the outside, and names come only from a hosts file.
type site struct {
	t   *testing.T
	dir string

	mu        sync.Mutex // guards what follows
	addresses int        // how many have been assigned
	names     map[string]string
}

// inSite runs the calling test again in new network, mount and PID namespaces, where it calls body. When that process
// exits, the kernel removes every process, mount and interface of the site.
func inSite(t *testing.T, body func(*site)) {
	if os.Getenv(siteVariable) != "" {
		s := &site{t: t, dir: os.TempDir(), names: map[string]string{}}
		s.sh(`cd "$1"
			echo 'hosts: files' >nsswitch.conf
			touch hosts
			mount --bind nsswitch.conf /etc/nsswitch.conf
			mount --bind hosts /etc/hosts
			mount -t tmpfs tmpfs /run
			ip link set lo up
			ip link add br0 address 02:00:00:00:00:01 type bridge
			ip address add 10.78.0.1/24 dev br0
			ip link set br0 up`, s.dir)
		s.resolve("localhost", "127.0.0.1")
		body(s)
		return
	}
	t.Parallel()
	namespaces := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if out, err := exec.Command("unshare", append(namespaces, "ip", "link", "add", "br0", "type", "bridge")...).CombinedOutput(); err != nil {
		t.Skipf("this test requires root, iproute2 and Linux namespaces: %v: %s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append(namespaces, os.Args[0], "-test.v", "-test.timeout=8m", "-test.run=^"+t.Name()+"$")...)
	// This process removes the directory, because it does not see the mounts in it.
	cmd.Env = append(os.Environ(), siteVariable+"="+binary, "TMPDIR="+t.TempDir())
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("the test failed in its namespaces: %v", err)
	}
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// output runs a command that must succeed.
func (s *site) output(cmd *exec.Cmd) string {
	s.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// sh runs a script that must succeed.
func (s *site) sh(script string, args ...string) string {
	s.t.Helper()
	return s.output(exec.Command("sh", append([]string{"-euc", "umask 022\n" + script, "sh"}, args...)...))
}

// await polls until try succeeds. The limit only ends a test that hangs.
func (s *site) await(what string, try func() error) {
	s.t.Helper()
	for begin, pause := time.Now(), 10*time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Since(begin) > 90*time.Second {
			s.t.Fatalf("gave up waiting for %s: %v", what, err)
		}
		time.Sleep(pause)
	}
}

// succeeds runs a command, and adds its output to the error.
func succeeds(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

// resolve gives a name an address, or removes the name if the address is "". Go programs cache the hosts file for 5 s, which
// resembles the lifetime of a DNS record.
func (s *site) resolve(name, ip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.names[name] = ip
	var lines []string
	for name, ip := range s.names {
		if ip != "" {
			lines = append(lines, ip+" "+name+"\n")
		}
	}
	slices.Sort(lines)
	// The file is mounted in many places, so it cannot be replaced. A constant size lets one write change all of it.
	f, err := os.OpenFile(filepath.Join(s.dir, "hosts"), os.O_WRONLY, 0)
	s.check(err)
	_, err = fmt.Fprintf(f, "%-4000s\n", strings.Join(lines, ""))
	s.check(errors.Join(err, f.Close()))

	// Go's resolver keeps its copy of the file for as long as the size and the modification time stay the same. A write sets that
	// time before it copies the data, and only to the kernel's last tick, so a node could keep the old names forever.
	s.check(os.Chtimes(f.Name(), time.Time{}, time.Now()))
}

// server is a host or a container. It has a host name, a network namespace, and a root directory that shares only this
// machine's programs, read-only.
type server struct {
	*site
	name, root string
	ip, link   string // link names both the network namespace and its port on the bridge
	mac        string

	daemon *exec.Cmd
	exited chan struct{} // closed when daemon has exited
}

// newServer creates a server on which dmalloc is not installed yet.
func (s *site) newServer(name string) *server {
	root, err := os.MkdirTemp(s.dir, name+"-")
	s.check(err)
	s.sh(`mount --bind "$1" "$1" # so that it can be made read-only
		cd "$1"
		chmod 755 .
		mkdir -p dev etc proc root run var/lib var/backups opt/bin
		mkdir -m 1777 tmp
		for d in usr bin sbin lib lib64 etc/alternatives; do
			if [ -L /$d ]; then cp -P /$d $d; elif [ -d /$d ]; then mkdir $d; mount --bind -o ro /$d $d; fi
		done
		for f in dev/null dev/urandom etc/hosts; do touch $f; mount --bind /$f $f; done
		ln -s /proc/self/fd dev/fd
		ln -s fd/0 dev/stdin
		mount -t proc proc proc
		mount --bind opt/bin usr/local/bin
		cp /etc/nsswitch.conf etc
		echo root:x:0:0::/root:/bin/sh >etc/passwd
		echo root:x:0: >etc/group`, root)
	v := &server{site: s, name: name, root: root}
	v.renumber()
	s.t.Cleanup(func() {
		if log := v.log(); s.t.Failed() && log != "" {
			s.t.Logf("log of %s at %s:\n%s", v.name, v.ip, log[max(0, len(log)-6000):])
		}
	})
	return v
}

// path returns where the test finds a file of the server.
func (v *server) path(name string) string { return filepath.Join(v.root, name) }

// install makes the built program available under a path in /usr/local/bin.
func (v *server) install(path string) {
	v.sh(`touch "$2"; mount --bind -o ro "$1" "$2"`, binary, v.path(path))
}

// renumber moves the server to an address that has never been used. Nothing replies at the old one.
func (v *server) renumber() {
	if v.link != "" {
		v.connect(false)
	}
	v.mu.Lock()
	v.addresses++
	v.ip, v.link = fmt.Sprint("10.78.0.", 100+v.addresses), fmt.Sprint("net", v.addresses)
	v.mac = fmt.Sprintf("02:00:00:00:01:%02x", v.addresses)
	v.mu.Unlock()
	v.addNetwork()
}

// addNetwork creates the server's network namespace, and attaches it to the bridge.
func (v *server) addNetwork() {
	v.sh(`ip netns add $1
		ip link add $1 type veth peer name eth0 address $3 netns $1
		ip link set $1 master br0 up
		ip -n $1 address add $2/24 dev eth0
		ip -n $1 link set eth0 up
		ip -n $1 link set lo up`, v.link, v.ip, v.mac)
}

// connect attaches the server to the bridge, or cuts it off so that its packets are silently lost.
func (v *server) connect(on bool) {
	v.sh("ip link set $1 $2", v.link, map[bool]string{true: "master br0", false: "nomaster"}[on])
}

const serverPath = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// enter returns the words that run a command in the server's network and under its host name, with a private mount table.
func (v *server) enter() []string {
	return []string{"ip", "netns", "exec", v.link, "unshare", "--uts", "sh", "-ec", `echo "$0" >/proc/sys/kernel/hostname; exec "$@"`, v.name}
}

// command returns a command that runs on the server as root.
func (v *server) command(args ...string) *exec.Cmd {
	return commandOf(v.enter(), []string{"chroot", v.root, "env", "-i", "-C", "/root", serverPath, "HOME=/root"}, args)
}

func commandOf(parts ...[]string) *exec.Cmd {
	words := slices.Concat(parts...)
	return exec.Command(words[0], words[1:]...)
}

// start runs a command in the background as the server's daemon. Its output replaces the log.
func (v *server) start(cmd *exec.Cmd) {
	v.t.Helper()
	log, err := os.Create(v.root + ".log")
	v.check(err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	v.check(cmd.Start())
	exited := make(chan struct{})
	v.daemon, v.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // see ProcessState
		close(exited)
	}()
}

func (v *server) running() bool {
	select {
	case <-v.exited:
		return false
	default:
		return v.daemon != nil
	}
}

// signal sends a signal to a process of the running daemon, and waits for the daemon to exit. SIGTERM must cause a clean exit.
func (v *server) signal(pid int, sig syscall.Signal) {
	v.t.Helper()
	if !v.running() {
		v.t.Fatalf("the daemon of %s is not running: %v", v.name, v.daemon.ProcessState)
	}
	v.check(syscall.Kill(pid, sig))
	select {
	case <-v.exited:
	case <-time.After(90 * time.Second):
		v.t.Fatalf("the daemon of %s does not exit after the signal %q", v.name, sig)
	}
	if sig == syscall.SIGTERM && !v.daemon.ProcessState.Success() {
		v.t.Fatalf("the daemon of %s ended with %v after SIGTERM", v.name, v.daemon.ProcessState)
	}
}

func (v *server) stop(sig syscall.Signal) {
	v.t.Helper()
	v.signal(v.daemon.Process.Pid, sig)
}

func (v *server) log() string {
	b, _ := os.ReadFile(v.root + ".log") // a server that never ran a daemon has none
	return string(b)
}

// awaitLog waits until the daemon has logged a text.
func (v *server) awaitLog(text string) {
	v.t.Helper()
	v.await(fmt.Sprintf("%q in the log of %s", text, v.name), func() error {
		running := v.running()
		if strings.Contains(v.log(), text) {
			return nil
		}
		if !running {
			v.t.Fatalf("the daemon of %s exited without logging %q", v.name, text)
		}
		return errors.New("it is not there")
	})
}

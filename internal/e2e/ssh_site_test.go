//go:build long

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

const (
	sshd          = "/usr/sbin/sshd"
	installedPath = "/usr/local/bin/dmalloc"
)

// sshHost is a server that runs OpenSSH. Its processes share a PID namespace, so that they can all lose power together.
type sshHost struct {
	*server
	pid int // of its PID 1, as the test sees it
}

// sshSite has a laptop that can log in to three hosts. Each machine has its own disk. The laptop's file "hosts" lists the others.
type sshSite struct {
	*site
	laptop *sshHost
	hosts  []*sshHost
}

// inSSHSite is inSite for a test that needs an sshSite.
func inSSHSite(t *testing.T, body func(*sshSite)) {
	if _, err := os.Stat(sshd); err != nil {
		t.Skipf("OpenSSH's server is not installed: %v", err)
	}
	inSite(t, func(s *site) { body(newSSHSite(s)) })
}

func newSSHSite(s *site) *sshSite {
	lab := &sshSite{site: s, laptop: s.newSSHHost("laptop")}
	s.sh(`ssh-keygen -q -t ed25519 -N '' -f "$1/.ssh/id_ed25519"; echo 'node[1-3]' >"$1/hosts"`, lab.laptop.path("/root"))
	for i := range 3 {
		h := s.newSSHHost(fmt.Sprint("node", i+1))
		s.sh(`cp "$1" "$2"`, lab.laptop.path("/root/.ssh/id_ed25519.pub"), h.path("/root/.ssh/authorized_keys"))
		lab.hosts = append(lab.hosts, h)
	}
	lab.trust(lab.hosts...)
	return lab
}

// trust makes the laptop know the keys of these hosts, and of no others.
func (lab *sshSite) trust(hosts ...*sshHost) {
	var lines []byte
	for _, h := range hosts {
		lines = fmt.Appendf(lines, "%s %s", h.name, read(lab.t, h.path("/etc/host_key.pub")))
	}
	lab.check(os.WriteFile(lab.laptop.path("/root/.ssh/known_hosts"), lines, 0o600))
}

// newSSHHost installs and boots a host. Its login sets the window's title, and does not end that line.
func (s *site) newSSHHost(name string) *sshHost {
	h := &sshHost{server: s.newServer(name)}
	h.install(installedPath)
	s.sh(`cd "$1"
		mkdir -m 700 root/.ssh run/sshd
		printf 'root:x:0:0::/root:/bin/bash\nsshd:x:100:100::/run/sshd:/bin/false\n' >etc/passwd
		printf '%s\n' "printf '\033]0;title\007'" >root/.bashrc
		echo HostKey /etc/host_key >etc/sshd_config
		ssh-keygen -q -t ed25519 -N '' -f etc/host_key`, h.root)
	h.boot()
	return h
}

// boot starts a host that has no power.
func (h *sshHost) boot() {
	h.resolve(h.name, h.ip)
	h.start(commandOf(h.enter(),
		[]string{"unshare", "--pid", "--fork", "--mount", "--mount-proc=" + h.path("/proc")},
		[]string{"chroot", h.root, sshd, "-D", "-e", "-f", "/etc/sshd_config"}))
	h.awaitLog("Server listening")

	var err error
	children := read(h.t, fmt.Sprintf("/proc/%d/task/%[1]d/children", h.daemon.Process.Pid))
	h.pid, err = strconv.Atoi(strings.TrimSpace(string(children)))
	h.check(err)
}

// cutPower ends the host's processes and connections, without a packet to anyone. Its disk stays.
func (h *sshHost) cutPower() {
	h.sh("ip link delete $1; ip netns delete $1", h.link)
	h.signal(h.pid, syscall.SIGKILL)
}

// restorePower boots the host again, at the same address.
func (h *sshHost) restorePower() {
	h.addNetwork()
	h.boot()
}

// exec returns a command that runs on the host as root.
func (h *sshHost) exec(args ...string) *exec.Cmd {
	return commandOf([]string{"nsenter", "--target", strconv.Itoa(h.pid), "--net", "--uts", "--pid", "--mount"},
		[]string{"chroot", h.root, "env", "-i", "-C", "/root", serverPath, "HOME=/root"}, args)
}

// dmallocs lists the host's processes of dmalloc.
func (h *sshHost) dmallocs() string {
	out, _ := h.exec("pgrep", "--full", "--list-full", "^"+installedPath+" ").Output() // it fails if there are none
	return string(out)
}

// temporaryFiles lists the directories of temporary clusters on the host.
func (h *sshHost) temporaryFiles() []string {
	all, err := filepath.Glob(h.path("/tmp/dmalloc-*/node-*"))
	h.check(err)
	return all
}

// awaitIdle waits until no process of dmalloc is left on the hosts.
func (lab *sshSite) awaitIdle() {
	lab.t.Helper()
	for _, h := range lab.hosts {
		lab.await("the end of the processes on "+h.name, func() error {
			if left := h.dmallocs(); left != "" {
				return errors.New(left)
			}
			return nil
		})
	}
}

// dmalloc returns a command of dmalloc on the laptop.
func (lab *sshSite) dmalloc(args ...string) *exec.Cmd {
	return lab.laptop.exec(slices.Concat([]string{installedPath}, args)...)
}

// up returns the command that starts a cluster on the hosts.
func (lab *sshSite) up(args ...string) *exec.Cmd {
	return lab.dmalloc(slices.Concat([]string{"up", "--hostfile", "hosts", "--insecure", "--timeout", patientTimeout}, args)...)
}

// drive starts a cluster, and returns its shell.
func (lab *sshSite) drive(args ...string) *live {
	return drive(lab.t, lab.t.TempDir(), lab.up(append(args, "-o", "json")...))
}

// shell runs commands in the cluster that has the data directory "heap".
func (lab *sshSite) shell(commands string) string {
	lab.t.Helper()
	return lab.output(lab.dmalloc("shell", "--data", "heap", "--timeout", patientTimeout, "-e", "-c", commands))
}

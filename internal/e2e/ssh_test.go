//go:build long

package e2e

import (
	"errors"
	"strings"
	"syscall"
	"testing"
)

// states returns the states of the nodes, separated by spaces.
func (l *live) states() string {
	var all []string
	for _, n := range l.must("nodes").Nodes {
		all = append(all, n.State)
	}
	return strings.Join(all, " ")
}

func (l *live) expectGreeting() {
	l.t.Helper()
	if got := string(l.must("r greeting 5").Data); got != "hello" {
		l.t.Fatalf("the data is %q", got)
	}
}

// expectNoFiles checks that no host has the files of a temporary cluster.
func (lab *sshSite) expectNoFiles() {
	lab.t.Helper()
	for _, h := range lab.hosts {
		if left := h.temporaryFiles(); len(left) > 0 {
			lab.t.Errorf("LAUNCHER1: left on %s: %v", h.name, left)
		}
	}
}

func TestSSHLogins(t *testing.T) {
	inSSHSite(t, func(lab *sshSite) {
		refused := func(says string, args ...string) {
			t.Helper()
			expect(t, lab.up(append(args, "-c", "t")...), exitNoCluster, says)
			expect(t, lab.dmalloc(append([]string{"doctor", "--hostfile", "hosts"}, args...)...), exitFailed, says)
		}

		refused("not executable at /opt/dmalloc", "--remote-binary", "/opt/dmalloc")
		lab.trust(lab.hosts[:2]...)
		refused("node3: its host key is not known yet; run `ssh node3 true`")
		lab.sh(`echo "node3 $(cat "$1/etc/host_key.pub")" >>"$1/root/.ssh/known_hosts"`, lab.laptop.root)
		refused("node3: its host key has changed")
		lab.trust(lab.hosts...)
		lab.sh(`cd "$1"; mv authorized_keys aside`, lab.hosts[0].path("/root/.ssh"))
		refused("ssh-copy-id")
		lab.sh(`cd "$1"; mv aside authorized_keys`, lab.hosts[0].path("/root/.ssh"))

		expect(t, lab.dmalloc("doctor", "--hostfile", "hosts"), exitOK, "PASS  host node3")
		expect(t, lab.up("-c", "m 5; w _ 5 hello; r _ 5"), exitOK, "(only on host node1;")
		lab.expectNoFiles()

		t.Log("the launcher is killed")
		lab.drive().must("pause 1")
		lab.output(lab.laptop.exec("pkill", "-KILL", "--full", "^"+installedPath+" up"))
		lab.awaitIdle()
		lab.expectNoFiles()
	})
}

func TestSSHHostLosesPower(t *testing.T) {
	inSSHSite(t, func(lab *sshSite) {
		victim := lab.hosts[2]
		awaitLog := func(text string, count int) {
			t.Helper()
			lab.await(text, func() error {
				if log := string(read(t, lab.laptop.path("/root/heap/launcher.log"))); strings.Count(log, text) < count {
					return errors.New(log)
				}
				return nil
			})
		}
		lab.output(lab.up("--detach", "--data", "heap", "--replace-after", "never"))
		lab.shell("m 5 as greeting; w _ 5 hello")

		t.Log("the host reboots")
		victim.cutPower()
		victim.restorePower()
		awaitLog("node 2 was restarted", 1)

		t.Log("the host stays off")
		victim.cutPower()
		awaitLog("node3: no response", 1)
		if nodes := lab.shell("set output csv; nodes"); !strings.Contains(nodes, "\n2,dead") {
			t.Errorf("the nodes are:\n%s", nodes)
		}
		lab.output(lab.dmalloc("down", "--data", "heap"))

		t.Log("the cluster starts without the host")
		l := lab.drive("--data", "heap")
		if got := l.states(); got != "alive alive dead" {
			t.Fatalf("the nodes are %s", got)
		}
		l.expectGreeting()
		if a := l.do("node add node3"); a.OK || l.states() != "alive alive dead" {
			t.Fatalf("a host that is down has gained a node: %+v", a)
		}

		victim.restorePower()
		l.must("revive 2")
		l.must("kill 0")
		l.expectGreeting()
		lab.check(l.in.Close())
		_ = l.cmd.Wait() // its status is that of `node add`
		t.Logf("the launcher said:\n%s", l.err)
		if !strings.Contains(l.err.String(), "run `revive 2`") {
			t.Error("the launcher did not say how to bring the node back")
		}
		lab.awaitIdle()
	})
}

func TestSSHLauncherLosesPower(t *testing.T) {
	inSSHSite(t, func(lab *sshSite) {
		start := func() { lab.output(lab.up("--detach", "--data", "heap", "--port", "7000")) }
		start()
		lab.shell("m 5 as greeting; w _ 5 hello")

		t.Log("the laptop reboots, and resets the connections when the hosts ping it")
		lab.laptop.cutPower()
		lab.laptop.restorePower()
		lab.awaitIdle()
		start()

		t.Log("the laptop comes back at another address, so the old host agents must give way to the new ones")
		lab.laptop.cutPower()
		expect(t, lab.hosts[0].exec(installedPath, "shell", "--connect", "node2:7001", "--timeout", patientTimeout, "-c", "r greeting 5"), exitOK, "hello")
		lab.laptop.link = ""
		lab.laptop.renumber()
		lab.laptop.boot()
		expect(t, lab.dmalloc("status", "--data", "heap"), exitNoCluster, "nodes on other hosts run until they notice")
		start()
		if said := lab.shell("r greeting 5; status"); !strings.Contains(said, "hello") || !strings.Contains(said, "3 of 3 nodes") {
			t.Errorf("the new cluster says:\n%s", said)
		}
	})
}

// LAUNCHER10: a temporary cluster keeps its data while the launcher's machine sleeps.
func TestSSHLaptopSleeps(t *testing.T) {
	inSSHSite(t, func(lab *sshSite) {
		for _, h := range lab.hosts { // by default, a host gives up a connection after 15 minutes
			lab.output(h.command("sh", "-c", "echo 4 >/proc/sys/net/ipv4/tcp_retries2"))
		}
		l := lab.drive()
		l.must("m 5 as greeting")
		l.must("w _ 5 hello")
		sleep := func() {
			lab.output(lab.laptop.exec("pkill", "-STOP", "--exact", "dmalloc|ssh"))
			lab.laptop.connect(false)
			lab.awaitIdle()
			lab.laptop.connect(true)
			lab.output(lab.laptop.exec("pkill", "-CONT", "--exact", "dmalloc|ssh"))
			lab.check(l.cmd.Process.Signal(syscall.SIGCONT)) // nsenter has stopped with its child
			l.until("the loss of all nodes", func() bool { return l.states() == "dead dead dead" })
		}

		sleep()
		l.must("revive all")
		l.expectGreeting()

		t.Log("the user leaves without reviving the nodes")
		sleep()
		if len(lab.hosts[0].temporaryFiles()) != 1 {
			t.Fatal("the host has deleted its files")
		}
		l.exit()
		lab.expectNoFiles()
	})
}

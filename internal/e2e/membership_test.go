//go:build long

package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"dmalloc/message"
)

// try runs commands through host i, and returns their output even if they fail.
func (f *fleet) try(i int, commands string) string {
	said, _ := command(f.t, "shell", "--connect", f.address(i), "--timeout", "1m", "-y", "-c", commands)
	return said
}

// mentions checks that the output of commands has all the given texts.
func (f *fleet) mentions(i int, commands string, texts ...string) {
	f.t.Helper()
	said := f.try(i, commands)
	for _, text := range texts {
		if !strings.Contains(said, text) {
			f.t.Errorf("`%s` does not say %q:\n%s", commands, text, said)
		}
	}
}

func (f *fleet) awaitOutput(i int, commands, text string) {
	f.t.Helper()
	f.await(text+" in the output of "+commands, func() bool { return strings.Contains(f.try(i, commands), text) })
}

// Nodes are removed and replaced while some are down.
func TestMembershipWithoutLauncher(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 5, "--memory", "16MiB", "--companies", "1", "--replace-after", "1s")
	f.start(0, 1, 2, 3, 4)
	f.ready(0, 1, 2, 3, 4)
	f.shell(0, storeSample+"; snap every 1h")
	f.awaitDirectory(1, "a scheduled snapshot", func(d *message.Directory) bool { return len(d.Snapshots) > 0 })

	f.kill(4)
	f.mentions(1, "kill 0; revive 4; node add; monkey start; drill --seed 1 --faults kill; partition 0|1; upgrade; node remove 9",
		"only a launcher can kill node 0; stop the process", "start `dmalloc node` on its host again", "with --peers",
		"use a test cluster", "cannot run the drill", "started without --drills", "now uses data format", "node 9 does not exist")
	f.mentions(1, "node remove 4; node remove 4", "node 4 left the cluster", "already left")

	t.Log("a node removes itself")
	if status, body, _ := request(t, "DELETE", f.url(3)+"/v1/nodes/3", "", "", nil); status != http.StatusOK || !strings.Contains(body, `"done":true`) {
		t.Errorf("%d %s", status, body)
	}
	if status := f.wait(3); status != 0 {
		t.Errorf("it exited with status %d", status)
	}

	t.Log("a new node takes over the address of one that is down")
	f.kill(2)
	f.wipe(2)
	f.run(2, exec.Command(binary, "node", "--join", f.address(0), "--listen", f.address(2), "--data", f.data(2)))
	f.awaitDirectory(0, "the removal of node 2", func(d *message.Directory) bool { return d.Nodes[2].Gone })
	f.intact(2)

	f.kill(1, 2)
	if said := f.try(0, "status"); !strings.Contains(said, "restart or reconnect node 1 or 5") || strings.Contains(said, "revive") {
		t.Error(said)
	}
}

// A company loses its majority, first to an injected fault and then for good.
func TestFaultsAndRecoveryWithoutLauncher(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, "--memory", "16MiB", "--companies", "1", "--replicas", "2", "--drills")
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	f.shell(0, storeSample)

	f.shell(2, "partition 0|1|2; clock 1 +1s --for 100ms")
	f.awaitOutput(1, "status", "unavailable")
	f.kill(0)
	f.start(0)
	f.awaitOutput(0, "faults", "partition 0|1|2")
	f.await("the end of the clock fault", func() bool { return !strings.Contains(f.shell(1, "faults"), "clock") })
	if status, body, _ := request(t, "DELETE", f.url(1)+"/v1/faults", "", "", nil); status != http.StatusOK || !strings.Contains(body, "partition") {
		t.Fatalf("%d %s", status, body)
	}
	f.intact(0)

	var owner int
	f.awaitDirectory(0, "the directory", func(d *message.Directory) bool {
		owner = int(d.Companies[1].Owners[0].Node)
		return true
	})
	other := (owner + 1) % 3
	f.kill(owner)
	f.awaitOutput(other, "recover 1 --yes", "recovered company 1")
	f.shell(other, "node remove "+message.NodeID(owner).String())
	f.intact(other)
}

// A node that joined a launcher's cluster passes faults on to the launcher, and can take over from its last node.
func TestLaunchersLastNodeIsRemoved(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2)
	up := exec.Command(binary, "up", "-q", "-n", "1", "--memory", "16MiB", "--timeout", "1m", "--data", f.data(0), "-o", "json")
	commands, err := up.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	f.run(0, up)
	fmt.Fprintln(commands, strings.ReplaceAll(storeSample+"; nodes", "; ", "\n"))
	f.awaitLog(0, `"cmd":"nodes"`)
	address := regexp.MustCompile(`"address":"(127[^"]+)"`).FindStringSubmatch(f.log(0))[1]
	f.run(1, exec.Command(binary, "node", "--join", address, "--listen", f.address(1), "--http", f.ip(1)+":8000", "--data", f.data(1)))
	f.ready(1)

	if status, body, _ := request(t, "POST", f.url(1)+"/v1/faults", `{"fault":"clock 0 +1ms"}`, "", nil); status != http.StatusCreated {
		t.Errorf("%d %s", status, body)
	}
	fmt.Fprintln(commands, "node remove 0\nheal\nfaults")
	f.awaitLog(0, `"cmd":"faults"`)
	commands.Close()
	if status := f.wait(0); status != 0 {
		t.Fatalf("the launcher exited with status %d", status)
	}
	f.intact(1)
	f.mentions(1, "kill 1; slow 0 1 1ms", "no launcher", "without --drills")
}

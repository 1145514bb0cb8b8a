//go:build long && linux

package e2e

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// launcherPort returns the address at which the launcher of a node accepts commands.
func launcherPort(t *testing.T, node string) string {
	t.Helper()
	wire, err := transport.New(transport.Config{Self: message.NoNode})
	if err != nil {
		t.Fatal(err)
	}
	defer wire.Close()
	wire.SetPeers(map[message.NodeID]transport.Peer{0: {Address: node}})

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var status message.NodeStatus
	if a, err := wire.Call(ctx, 0, message.New(message.STATUS), nil); err != nil || json.Unmarshal(a.Data, &status) != nil {
		t.Fatalf("%+v, %v", a, err)
	}
	return status.Control
}

// runAs makes cmd run as a Unix user that has no account.
func runAs(uid uint32, cmd *exec.Cmd) *exec.Cmd {
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	return cmd
}

func TestClusterAdmitsOnlyItsUserAndRoot(t *testing.T) {
	t.Parallel()
	owner := newOtherUser(t)
	if err := os.Chmod(owner.home, 0o711); err != nil { // for the stranger, who runs the same file
		t.Fatal(err)
	}
	l := drive(t, owner.home, owner.command("", "up", "-q", "-o", "json", "-n", "1", "--timeout", "1m"))
	l.must("m 8 as shared")
	l.must("w shared 7 private")
	node := l.must("nodes").Nodes[0]
	read := func(address string) []string {
		return []string{"shell", "--connect", address, "--timeout", "1m", "-c", "faults; r shared 7"}
	}

	for _, address := range []string{node.Address, "http://" + node.HTTP} {
		expect(t, owner.command("", read(address)...), 0, "private")
		expect(t, exec.Command(binary, read(address)...), 0, "private")
	}

	stranger := func(args ...string) *exec.Cmd { return runAs(nobody-1, owner.command("", args...)) }
	const refusal = "belongs to another Unix user"
	for _, address := range []string{node.Address, node.HTTP, "http://" + node.HTTP, launcherPort(t, node.Address)} {
		expect(t, stranger(read(address)...), exitNoCluster, refusal)
	}
	// If the refusal were retried, this would outlast the test.
	expect(t, stranger("status", "--wait", "24h", "--connect", node.Address+","+node.HTTP), exitNoCluster, refusal)

	// Root's node would not admit the owner's nodes.
	expect(t, exec.Command(binary, "node", "--join", node.Address), exitUsage, "run this node as the cluster's user")
	if nodes := l.must("nodes").Nodes; len(nodes) != 1 {
		t.Errorf("the refused node has joined: %+v", nodes)
	}
}

func TestInsecureAdmitsOtherUsers(t *testing.T) {
	t.Parallel()
	other := newOtherUser(t)
	node := start(t, "-n", "1", "--timeout", "1m", "--insecure").must("nodes").Nodes[0]
	expect(t, other.command("", "shell", "--connect", "http://"+node.HTTP, "--timeout", "1m", "-c", "faults; m 8; w _ 4 open; r _ 4"), 0, "open")
}

func TestPublicURLNeedsTokens(t *testing.T) {
	t.Parallel()
	const refusal = "refusing to serve https://heap.example without tokens"
	expect(t, exec.Command(binary, "up", "-n", "1", "--public-url", "https://heap.example", "-c", "t"), exitUsage, refusal)

	node := start(t, "-n", "1", "--timeout", "1m").must("nodes").Nodes[0]
	expect(t, exec.Command(binary, "node", "--join", node.Address, "--public-url", "https://heap.example"), exitUsage, refusal)
}

// In a user namespace without a mapping, the kernel reports the same uid for everybody.
func TestTokenIsGeneratedWhereUsersAreUnknown(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	unmapped := func(home string, args ...string) *exec.Cmd {
		cmd := exec.Command(binary, args...)
		cmd.Env = []string{"HOME=" + home}
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER}
		return cmd
	}
	if err := unmapped(home, "--version").Run(); err != nil {
		t.Skipf("no user namespaces: %v", err)
	}

	l := drive(t, home, unmapped(home, "up", "-q", "-o", "json", "-n", "2", "--timeout", "1m"))
	node := l.must("nodes").Nodes[0]
	shell := []string{"shell", "--connect", node.Address, "--timeout", "1m", "-c", "faults; m 8; w _ 4 mine; r _ 4"}
	expect(t, unmapped(home, shell...), 0, "mine")
	expect(t, unmapped(t.TempDir(), shell...), exitNoCluster, "set DMALLOC_TOKEN")

	for token, want := range map[string]int{"": 401, l.generatedToken(): 200} {
		if got, body, err := request(t, "GET", "http://"+node.HTTP+"/v1/nodes", "", token, nil); got != want {
			t.Errorf("token %q: %d %s %v", token, got, body, err)
		}
	}
}

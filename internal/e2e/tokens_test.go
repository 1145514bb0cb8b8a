//go:build long

package e2e

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

const nobody = 65534

// otherUser runs the program as the Unix user nobody, who owns the directory home.
type otherUser struct{ home string }

func newOtherUser(t *testing.T) otherUser {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can act as another user")
	}
	home, err := os.MkdirTemp("", "dmalloc-user-") // other users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	if err := errors.Join(os.Link(binary, filepath.Join(home, "dmalloc")), os.Chown(home, nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	return otherUser{home}
}

func (u otherUser) command(token string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(u.home, "dmalloc"), args...)
	cmd.Dir, cmd.Env = u.home, []string{"HOME=" + u.home, "TMPDIR=" + u.home, "XDG_RUNTIME_DIR=" + u.home, tokenVariable + "=" + token}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	return cmd
}

func writeTokens(t *testing.T, dir, text string) string {
	t.Helper()
	path := filepath.Join(dir, "tokens")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// expect runs a command and checks its exit status and its output.
func expect(t *testing.T, cmd *exec.Cmd, status int, says string) string {
	t.Helper()
	out, _ := cmd.CombinedOutput() // the status says more
	if got := cmd.ProcessState.ExitCode(); got != status || !strings.Contains(string(out), says) {
		t.Errorf("%v: status %d, want %d and %q:\n%s", cmd.Args[1:], got, status, says, out)
	}
	return string(out)
}

// joinNode runs `node --join` until the test ends, and returns the node's addresses once it is ready.
func joinNode(t *testing.T, cmd *exec.Cmd) (messages, pages string) {
	t.Helper()
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Signal(syscall.SIGTERM), cmd.Wait() })
	said := ""
	for lines := bufio.NewScanner(out); lines.Scan(); said += lines.Text() + "\n" {
		if _, addresses, ok := strings.Cut(lines.Text(), "messages at "); ok {
			messages, pages, _ = strings.Cut(addresses, ", HTTP at ")
		}
		if strings.HasSuffix(lines.Text(), " is ready") {
			return messages, pages
		}
	}
	t.Fatalf("the node did not join:\n%s", said)
	return "", ""
}

// With tokens and no certificates, another Unix user needs a token without scopes at every port.
func TestOtherUsersNeedAToken(t *testing.T) {
	t.Parallel()
	other := newOtherUser(t)
	const file = "#revoked\nadmin # Alice\npage documents:todo\n"
	l := start(t, "-n", "1", "--timeout", "1m", "--token-file", writeTokens(t, t.TempDir(), file))
	node := l.do("nodes").Nodes[0]
	shell := func(address, commands string) []string {
		return []string{"shell", "--connect", address, "--timeout", "1m", "-c", commands}
	}

	c, err := client.Dial(t.Context(), node.Address)
	if err != nil {
		t.Fatalf("the cluster's own user needs no token: %v", err)
	}
	defer c.Close()
	wire, err := transport.New(transport.Config{Self: message.NoNode})
	if err != nil {
		t.Fatal(err)
	}
	defer wire.Close()
	wire.SetPeers(map[message.NodeID]transport.Peer{0: {Address: node.Address}})
	var status message.NodeStatus // for the launcher's port
	if a, err := wire.Call(t.Context(), 0, message.New(message.STATUS), nil); err != nil || json.Unmarshal(a.Data, &status) != nil {
		t.Fatalf("%+v, %v", a, err)
	}
	expect(t, exec.Command(binary, shell(node.Address, "m 8 as shared; w _ 7 private")...), 0, "")

	for token, says := range map[string]string{"": "set DMALLOC_TOKEN", "#revoked": "not in the node's token file", "page": "the token has scopes"} {
		if out := expect(t, other.command(token, shell(node.Address, "r shared 7")...), exitNoCluster, says); strings.Contains(out, "--certs") {
			t.Errorf("the refusal advises certificates: %s", out)
		}
		expect(t, other.command(token, shell(status.Control, "kill 0")...), exitNoCluster, "refused the connection")
	}
	expect(t, other.command("", "doctor", "-n", "1", "--connect", node.Address), exitFailed, "set DMALLOC_TOKEN")
	expect(t, other.command("", shell("http://"+node.HTTP, "t")...), exitUsage, "set DMALLOC_TOKEN")
	expect(t, other.command("admin", shell("http://"+node.HTTP, "r shared 7; faults")...), 0, "private")

	// A node that the same user adds without a token file is no way around the tokens.
	messages, pages := joinNode(t, exec.Command(binary, "node", "--join", node.Address, "--data", t.TempDir()))
	expect(t, other.command("", shell(messages, "r shared 7")...), exitNoCluster, "set DMALLOC_TOKEN")
	for token, want := range map[string]int{"": 401, "page": 403, "admin": 200} {
		if got, body, err := request(t, "GET", pages+"/v1/nodes", "", token, nil); got != want {
			t.Errorf("token %q at the joined node: %d %s %v", token, got, body, err)
		}
	}

	expect(t, other.command("", "node", "--join", node.Address), exitNoCluster, "--token-file")
	expect(t, other.command("admin", "node", "--join", node.Address), exitUsage, "a copy of its token file")
	copied := writeTokens(t, other.home, file)
	if err := os.Chown(copied, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	messages, _ = joinNode(t, other.command("", "node", "--join", node.Address, "--token-file", copied))
	expect(t, other.command("admin", shell(messages, "r shared 7")...), 0, "private")
}

// Hosts authenticate each other even if every token has scopes, and the cluster's user needs no token on any of them.
func TestTokensOnSeveralHosts(t *testing.T) {
	t.Parallel()
	m := newMachines(t, 3)
	l := m.up(t, "--insecure", "--timeout", "1m", "--token-file", writeTokens(t, t.TempDir(), "page documents:todo\n"))
	if a := l.do("m 100"); !a.OK {
		t.Fatalf("%+v\n%s", a, l.err)
	}
	shell := []string{binary, "shell", "--connect", m.address(3) + ":7002", "--timeout", "1m", "-c", "m 8; w _ 5 hello; r _ 5"}
	expect(t, m.on(3, shell...), 0, "hello")
	expect(t, m.on(1, shell...), exitNoCluster, "set DMALLOC_TOKEN")
}

// The mapd processes of a cluster with tokens reach the nodes and each other.
func TestProgramsRunWithTokens(t *testing.T) {
	p := host(t, "-n", "3", "--token-file", writeTokens(t, t.TempDir(), "admin\n")).paged()
	_ = p.in.Close()
	p.finishes()
}

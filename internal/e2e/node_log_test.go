//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
)

// jsonRecords fails unless every line of a log is a JSON record.
func jsonRecords(t *testing.T, log string) (all []map[string]any) {
	t.Helper()
	for line := range strings.Lines(log) {
		var r map[string]any
		if err := json.Unmarshal([]byte(line), &r); err != nil || r["time"] == nil || r["level"] == nil || r["msg"] == nil {
			t.Fatalf("not a record (%v): %s", err, line)
		}
		all = append(all, r)
	}
	return all
}

// Three nodes get their settings from a file and from variables, as under systemd. Host 0 reports to a mock of systemd, and
// host 1 logs at the level debug, which includes the libraries' lines.
func TestNodeAsAService(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	f := newFleet(t, 3)
	const secret = "0123456789abcdef-not-for-the-log"
	config, tokens := filepath.Join(f.dir, "node.conf"), filepath.Join(f.dir, "tokens")
	for path, text := range map[string]string{tokens: secret + "\n", config: fmt.Sprintf("DMALLOC_PEERS=%s\nDMALLOC_LOG_FORMAT=json\nDMALLOC_TOKEN_FILE=%s\n", f.peers(), tokens)} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	socket := filepath.Join(f.dir, "notify")
	manager, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	_ = manager.SetReadDeadline(time.Now().Add(3 * time.Minute))
	notices := make(chan string, 1000) // the socket's own queue is short
	go func() {                        // ends with the socket
		defer close(notices)
		for b := make([]byte, 4096); ; {
			n, _, err := manager.ReadFrom(b)
			if err != nil {
				return
			}
			notices <- string(b[:n])
		}
	}()
	notified := func(text string) string {
		t.Helper()
		for notice := range notices {
			if strings.Contains(notice, text) {
				return notice
			}
		}
		t.Fatalf("the service manager never received %q", text)
		return ""
	}
	start := func(i int, variables ...string) {
		cmd := exec.Command(binary, "node")
		cmd.Env = append(append(os.Environ(), "DMALLOC_CONFIG="+config, "DMALLOC_LISTEN="+f.address(i), "DMALLOC_HTTP="+f.ip(i)+":8000",
			"DMALLOC_DATA="+f.data(i), "DMALLOC_TOKEN="+secret, "DMALLOC_PORT=tcp://127.0.0.1:1", "DMALLOC_SERVICE_HOST=127.0.0.1"), variables...)
		f.run(i, cmd)
	}

	start(0, "NOTIFY_SOCKET="+socket, "DMALLOC_MEMROY=1GiB")
	if notice := notified("READY=1"); !strings.Contains(notice, "STATUS=waiting") {
		t.Errorf("the first host must not hold up `systemctl start`: %q", notice)
	}
	start(1, "DMALLOC_LOG_LEVEL=debug")
	start(2)
	notified(" is ready")
	for i := range 3 {
		f.awaitLog(i, `"msg":"node is ready"`)
	}
	f.kill(2)
	f.awaitLog(0, `"msg":"node is down","part":"cluster","node":2`)
	start(2)
	f.awaitLog(0, `"msg":"node is up again","part":"cluster","node":2`)
	f.stop(0)
	notified("STOPPING=1")
	f.kill(1, 2)

	count := map[any]int{}
	for _, r := range jsonRecords(t, f.log(0)) {
		if r["node"] != 1.0 { // a busy machine may suspect host 1, too
			count[r["msg"]]++
		}
		if r["msg"] == "starting node" && (r["version"] == "" || r["cluster"] == "" || r["address"] != f.address(0) || r["data"] != f.data(0)) {
			t.Errorf("incomplete: %v", r)
		}
	}
	for _, once := range []string{"ignoring an unknown environment variable", "starting node", "node stopped"} {
		if count[once] != 1 {
			t.Errorf("%q was logged %d times", once, count[once])
		}
	}
	if count["leader elected"] < 4 || count["node is down"] != count["node is up again"] {
		t.Errorf("unexpected lines: %v", count)
	}
	jsonRecords(t, f.log(1)[:strings.LastIndexByte(f.log(1), '\n')+1])
	if log := f.log(1); !strings.Contains(log, `"part":"raft/`) || strings.Contains(log, secret) {
		t.Error("the debug log lacks the lines of Raft, or contains the token")
	}
}

func TestNodeErrorsAreJSON(t *testing.T) {
	slow.Skip(t)
	for want, args := range map[string][]string{
		"did you mean --peers":    {"--peer", "a"},
		"unknown command":         {"extra"},
		"--peers requires --data": {"--peers", "127.0.0.1:1"},
		"no such file":            {"--config", filepath.Join(t.TempDir(), "missing")},
	} {
		said, status := command(t, append([]string{"node", "--log-format", "json"}, args...)...)
		if all := jsonRecords(t, said); status != exitUsage || len(all) != 1 || !strings.Contains(fmt.Sprint(all[0]["error"]), want) {
			t.Errorf("%v: status %d: %s", args, status, said)
		}
	}
}

func TestUpIgnoresNodeVariables(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	cmd := exec.Command(binary, "up", "-q", "-n", "1", "-c", "m 100; w _ 5 hello; r _ 5")
	cmd.Env = append(os.Environ(), "DMALLOC_PEERS=127.0.0.1:1", "DMALLOC_CONFIG=missing", "DMALLOC_LOG_LEVEL=debug", "DMALLOC_MEMORY=invalid")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "hello\n") || strings.Contains(string(out), "level=") {
		t.Errorf("%v:\n%s", err, out)
	}
}

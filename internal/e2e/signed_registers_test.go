//go:build long

package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// says has the shell do a line, and returns the whole answer.
func (l *live) says(line string) string {
	l.t.Helper()
	l.must(line)
	return l.out.Text()
}

// A replica lies, reads stay correct, and the replica is identified. The evidence can be verified offline, and survives a restart.
func TestSignedRegisters(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	l := start(t, "-n", "4", "--registers", "signed", "--data", data, "--timeout", "30s")
	l.must("reg w 1 first")
	if said := l.says("reg who 1"); !strings.Contains(said, `"signed":true,"liars":[]`) {
		t.Errorf("before any lie: %s", said)
	}
	if a := l.do("reg evidence 2 none.json"); a.Error.Code != "missing" {
		t.Errorf("evidence against an honest node: %+v", a.Error)
	}
	l.must("keys keys.txt")
	for node, how := range map[string]string{"1": "other", "2": "old"} {
		l.must("lie " + node + " " + how)
		if status, text := l.http(3, "POST", "/write?timeout=15s", `{"addr":1,"value":"`+how+`"}`); status != 200 {
			t.Fatalf("%d %s", status, text)
		}
		if said := l.says("reg r 1"); !strings.Contains(said, `"value":"`+how+`"`) {
			t.Errorf("beside a liar: %s", said)
		}
		l.until("reg who names the liar", func() bool { return strings.Contains(l.says("reg who 1"), `{"node":`+node+`,"what"`) })
		l.until("the evidence", func() bool { return l.do("reg evidence %s %s.json", node, how).OK })
		l.until("the nodes keep it", func() bool {
			_, text := l.http(0, "GET", "/v1/status", "")
			return strings.Contains(text, "node "+node+" was caught lying")
		})
		l.must("heal lie")
	}
	checkEvidence(t, l.dir)

	var keys struct{ Writers []struct{ Writer string } }
	if err := json.Unmarshal([]byte(l.says("reg keys")), &keys); err != nil || len(keys.Writers) < 2 {
		t.Fatalf("%s: %v", l.out.Text(), err)
	}
	var wrote struct{ Tag struct{ Writer string } }
	if err := json.Unmarshal([]byte(l.says("reg w 1 last")), &wrote); err != nil {
		t.Fatal(err)
	}
	l.must("reg shut " + wrote.Tag.Writer[:8])
	if a := l.do("reg w 1 refused"); a.Error.Code != "forbidden" {
		t.Errorf("shut out: %+v", a.Error)
	}
	_ = l.in.Close()
	_ = l.cmd.Wait()

	if out, _ := exec.Command(binary, "up", "--data", data, "--registers", "plain", "-c", "t").CombinedOutput(); !strings.Contains(string(out), "created with --registers signed") {
		t.Errorf("opened as plain: %s", out)
	}
	l = start(t, "--data", data, "--timeout", "30s")
	if said := l.says("reg r 1"); !strings.Contains(said, `"value":"last"`) {
		t.Errorf("after a restart: %s", said)
	}
	l.until("status names the liars", func() bool { return strings.Count(l.says("status"), "was caught lying") == 2 })
	l.must("reg forgive 1")
	if said := l.says("status"); strings.Contains(said, "node 1 was caught lying") {
		t.Errorf("forgiven: %s", said)
	}
}

// checkEvidence has dmalloc verify the files of TestSignedRegisters, as they are, saved otherwise, and changed.
func checkEvidence(t *testing.T, dir string) {
	old := read(t, filepath.Join(dir, "old.json"))
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(strings.ReplaceAll(string(old), "\n", "\r\n"))) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for name, file := range map[string][]byte{
		"wide.json": wide, "cut.json": old[:len(old)/2],
		"blamed.json":  bytes.Replace(old, []byte(`"node": 2`), []byte(`"node": 3`), 1),
		"foreign.json": bytes.Replace(old, []byte(`"cluster": "`), []byte(`"cluster": "0`), 1),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), file, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, x := range []struct {
		args   string
		status int
		want   string
	}{
		{"old.json --keys keys.txt", 0, "proves that node 2 of"},
		{"other.json", 0, "pass --keys FILE to check it"},
		{"other.json --keys keys.txt -o json", 0, `"ok":true,"node":1,"what":"it returned a forged value`},
		{"wide.json", 0, "and later returned"},
		{"cut.json", 1, "corrupt"},
		{"foreign.json", 1, "invalid evidence"},
		{"blamed.json --keys keys.txt", 1, "does not list the signer's key for node 3"},
	} {
		cmd := exec.Command(binary, append([]string{"verify"}, strings.Fields(x.args)...)...)
		cmd.Dir = dir
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != x.status || !strings.Contains(string(out), x.want) {
			t.Errorf("verify %s: %d, %s", x.args, cmd.ProcessState.ExitCode(), out)
		}
	}
}

func TestSignedCommandLines(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"up -n 3 --registers signed -c t":                       "start it with -n 4",
		"up -n 5 --registers signed --register-replicas 5 -c t": "4 to tolerate one Byzantine replica, or 7 to tolerate two",
		"up -n 4 --registers byzantine -c t":                    "expected plain or signed",
	} {
		if out, _ := exec.Command(binary, strings.Fields(args)...).CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%s: %s", args, out)
		}
	}
}

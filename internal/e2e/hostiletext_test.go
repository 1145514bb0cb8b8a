//go:build long

package e2e

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// hostileText is a formula, with sequences that set a terminal's title, hide text, return the cursor and reverse the direction.
const hostileText = "=1+1,@MARK\x1b]0;title\a\x1b[8m\u009b2J\r\u202e\x7f"

var (
	rawControl = regexp.MustCompile(`[\x00-\x08\x0b-\x1f\x7f-\x9f\x{202a}-\x{202e}\x{2066}-\x{2069}]`)
	ownColour  = regexp.MustCompile(`\x1b\[([0-2]|[39][0-9]|38;5;[0-9]+)(;[0-9]+)*m`)
	formula    = regexp.MustCompile(`^\s*([=+@]|-.*[^0-9.])`)
)

// Users' text stays text in every command that shows it, in every format: REPL4.
func TestHostileTextStaysText(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "1", "--timeout", "1m")
	a, node := apiOf(l), l.do("nodes").Nodes[0].Address
	run := func(line string) {
		if x := l.do("%s", line); !x.OK {
			t.Fatalf("%q: %s", line, x.Error.Message)
		}
	}
	encoded, _ := json.Marshal(hostileText)
	h, escaped := string(encoded), url.PathEscape(hostileText)
	const id = "=1+1,@MARK\u009b2J\u202e" // ids and notes may not have C0 controls
	for _, line := range []string{"m 100 as block", "m 19 as cells", "ns add n", "kv table raw text bytes", "kv table typed text {" + h + `:"int"}`, "kv table t text any"} {
		run(line)
	}
	a.must("PUT", "/v1/memory/block", hostileText)
	a.must("PUT", "/v1/memory/cells", "=1+1,@MARK      \xf8\x00\x00") // the base64 of the last three bytes begins with +
	a.must("PUT", "/v1/tables/t/"+escaped, h)
	a.must("PUT", "/v1/tables/t/k", "{"+h+":"+h+"}")
	a.must("PUT", "/v1/tables/t/negative", "-7")
	a.must("PUT", "/v1/tables/raw/k", hostileText+"\xff")
	a.must("POST", "/write", `{"addr":1,"value":`+h+`}`)
	a.must("POST", "/write", `{"addr":2,"value":"=1+1,@MARK"}`)
	a.must("PUT", "/v1/documents/n/d", `{"_next":"`+id+`","entries":[{"_id":"`+id+`","`+id+`":"`+id+`",`+h+`:`+h+`}]}`)
	a.must("PUT", "/v1/documents/n/"+url.PathEscape(id), `{"entries":[{"a":`+h+`}]}`)
	a.must("POST", "/v1/snapshots", `{"note":"`+id+`"}`)
	a.must("PUT", "/v1/tables/t/"+escaped+"later", "1")
	if err := os.WriteFile(filepath.Join(l.dir, "d.json"), []byte(a.must("GET", "/v1/documents/n/d", "")), 0o600); err != nil {
		t.Fatal(err)
	}

	// Each line must print MARK in some format, so that the test cannot pass by printing nothing.
	key, name := `"`+strings.ReplaceAll(hostileText, "\r", "")+`"`, `"n/`+id+`"`
	lines := []string{
		"r block 40", "d block", "d net", "r cells 10", `r block "` + id + `"`, "reg r 1", "reg r 2", `job grep 1 2 --args {"pattern":"1"}`, "echo " + hostileText[:20],
		"kv tables", "kv ls t", "kv get t k", "kv get raw k", "kv put typed k {" + h + ":1}\nkv inspect typed k", "kv table typed text {" + h + `:"int"}`,
		"kv put t " + key + " 1", "kv get t " + key, "kv inspect t " + key, "kv rm t " + key,
		"doc r n/d", "doc r " + name, "doc ls n", "doc walk n/d", "doc who " + name, "doc watch " + name + " --for 300ms", "doc tool index d.json",
		"doc add n/e {\"" + id + "\":1}\ndoc rm n/e --yes",
		"snap ls", "snap diff last", "snap r last block 40", "snap kv last t", "snap kv last t k", "snap doc last n/d",
		"sql select * from documents", "sql select '" + id + "', -7 as \"" + id + "\"", "alias x = echo " + id + "\nalias",
		"kv get t " + key, "kv put typed k {" + h + `:"text"}`, "doc r " + key, "w block " + key, "sql select * from \"" + id + "\"", key, // refusals
	}
	shown := map[string]bool{}
	for _, mode := range []string{"table", "colour", "json", "csv"} {
		script := "set output " + mode
		if mode == "colour" {
			script = "set color on"
		}
		for _, line := range append(lines, "r cells+16 3", "kv get t negative", "log", "t", "top --once") {
			script += "\necho SEPARATOR\n" + line
		}
		cmd := exec.Command(binary, "shell", "--connect", node, "--timeout", "1m")
		cmd.Dir, cmd.Env, cmd.Stdin = l.dir, l.cmd.Env, strings.NewReader(script+"\n")
		var results, messages strings.Builder
		cmd.Stdout, cmd.Stderr = &results, &messages
		if err := cmd.Run(); cmd.ProcessState.ExitCode() != exitFailed {
			t.Fatalf("%s: %v\n%s", mode, err, &messages)
		}
		for text := range strings.Lines(results.String() + messages.String()) {
			if mode == "colour" {
				text = ownColour.ReplaceAllString(text, "")
			}
			if rawControl.MatchString(text) || !utf8.ValidString(text) {
				t.Errorf("%s: %q", mode, text)
			}
		}
		for i, text := range strings.Split(results.String(), "SEPARATOR")[1:][:len(lines)] {
			shown[fmt.Sprint(i, lines[i])] = shown[fmt.Sprint(i, lines[i])] || strings.Contains(text, "MARK")
		}
		if mode == "csv" {
			checkNoFormulas(t, results.String())
		}
	}
	for line, ok := range shown {
		if !ok {
			t.Errorf("%q never showed the text", line)
		}
	}

	// The program's own errors, DOT and metrics.
	failed, _ := exec.Command(binary, "doc", "tool", "hash", filepath.Join(l.dir, hostileText)).CombinedOutput()
	run("graph heap.dot")
	dot, err := os.ReadFile(filepath.Join(l.dir, "heap.dot"))
	if err != nil {
		t.Fatal(err)
	}
	a.send("GET", "/"+escaped, "")
	metrics := a.must("GET", "/metrics", "")
	if strings.Contains(metrics, "MARK") || !strings.Contains(string(failed), "MARK") {
		t.Errorf("users' text must be in the error, and not in the metrics:\n%s\n%s", failed, metrics)
	}
	for _, text := range []string{string(failed), string(dot), metrics} {
		if rawControl.MatchString(text) {
			t.Errorf("%q", text)
		}
	}
}

func checkNoFormulas(t *testing.T, text string) {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord = -1
	rows, err := r.ReadAll()
	if err != nil {
		t.Errorf("invalid CSV: %v", err)
	}
	for _, row := range rows {
		for _, cell := range row {
			if formula.MatchString(cell) {
				t.Errorf("a formula in %q", row)
			}
		}
	}
	if !strings.Contains(text, "\nnegative,-7,") {
		t.Error("-7 is not a number")
	}
}

package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/cluster"
)

// No block escapes the tests because it has no kind, or one that no test knows.
func TestPagesKinds(t *testing.T) {
	t.Parallel()
	for _, b := range pages(t) {
		switch {
		case b.untested != "":
		case b.kind == "text" && slices.ContainsFunc(b.lines, promptPattern.MatchString):
			t.Errorf("%s: this block shows a session; make it a console block, or add <!-- untested: REASON -->", b)
		case b.kind == "json":
			for d := json.NewDecoder(strings.NewReader(b.text())); d.More(); {
				if err := d.Decode(new(any)); err != nil {
					t.Errorf("%s: %v", b, err)
					break
				}
			}
		case b.kind == "dot":
			if _, _, err := cluster.ParseTopology(b.page, b.text(), 0); err != nil {
				t.Errorf("%s: %v", b, err)
			}
		case !slices.Contains([]string{"text", "dmalloc", "console", "sh", "go", "c", "python", "js"}, b.kind):
			t.Errorf("%s: no test runs blocks of the kind %q; see the list in blocks_test.go", b, b.kind)
		}
	}
}

// run executes the setup of a block, and then the commands, as a script in a new cluster.
func (b block) run(t *testing.T, stdout, stderr *bytes.Buffer, commands []string, flags ...string) {
	dir := t.TempDir()
	cmd := exec.Command(binary, slices.Concat([]string{"up", "-q"}, b.up, flags)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir, "NO_COLOR=1", "EDITOR=true")
	cmd.Stdin = strings.NewReader(strings.Join(slices.Concat(b.setup, commands), "\n") + "\n")
	cmd.Stdout, cmd.Stderr = stdout, stderr
	_ = cmd.Run() // the output shows what failed
}

// Every line that a page gives to the shell works.
func TestPagesShell(t *testing.T) {
	t.Parallel()
	for _, b := range ofKind(t, "dmalloc") {
		t.Run(b.page, func(t *testing.T) {
			t.Parallel()
			commands := len(b.setup)
			for _, line := range b.lines {
				if line != "" && !strings.HasPrefix(line, "#") {
					commands++
				}
			}
			var out, errs bytes.Buffer
			b.run(t, &out, &errs, b.lines, "-o", "json")
			failed(t, out.String(), b.String()+"\n"+errs.String(), commands)
		})
	}
}

// A session that a page shows has the output that is shown. TestTutorial covers the pages in terminalPages.
func TestPagesConsole(t *testing.T) {
	t.Parallel()
	for _, b := range ofKind(t, "console") {
		if slices.Contains(terminalPages, b.page) {
			continue
		}
		t.Run(b.page, func(t *testing.T) {
			t.Parallel()
			var commands, want []string
			if len(b.setup) > 0 {
				want = append(want, "…") // the output of the setup
			}
			for _, e := range b.exchanges() {
				commands, want = append(commands, e.command), append(want, e.output...)
			}
			var out bytes.Buffer
			b.run(t, &out, &out, commands)
			// A terminal shows a size in a table with its unit, and a pipe without.
			unitless := strings.NewReplacer(" bytes", "").Replace
			if !outputMatches(unitless(out.String()), unitless(strings.Join(want, "\n"))) {
				t.Errorf("%s: the session prints\n%s\nbut the page shows\n%s", b, &out, strings.Join(want, "\n"))
			}
		})
	}
}

// Every request that a page makes with curl succeeds.
func TestPagesHTTP(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	for _, b := range ofKind(t, "sh") {
		lines := b.shellLines()
		if !strings.HasPrefix(lines[0], "curl") {
			continue
		}
		t.Run(b.page, func(t *testing.T) {
			t.Parallel()
			l := start(t, b.up...)
			l.setUp(b)
			redirect := l.redirector()
			for _, line := range lines {
				if strings.Contains(line, "curl") && redirect(line) == line {
					t.Fatalf("%s: %s does not address localhost:8000 or another node; add <!-- untested: REASON -->", b, line)
				}
				cmd := exec.CommandContext(within(t, time.Minute), "sh", "-c", `curl() { command curl -sS -m 50 --fail-with-body "$@"; }; `+redirect(line))
				cmd.Dir = l.dir // some lines read and write files
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%s: %s\n%v\n%s", b, line, err, out)
				}
			}
		})
	}
}

// Every command line of the program that a page shows has a command and flags that exist.
func TestPagesFlags(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "script.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, b := range ofKind(t, "sh") {
		if out, err := exec.Command("sh", "-n", "-c", b.text()).CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", b, err, out)
		}
		for _, line := range b.shellLines() {
			if !strings.HasPrefix(line, "dmalloc ") {
				continue
			}
			cmd := exec.Command("sh", "-c", `PATH=/nonexistent; exec 3>&1; dmalloc() { printf '%s\n' "$@" >&3; }; `+line)
			cmd.Dir = dir
			out, err := cmd.Output() // fails if the line also runs another program, which need not be installed
			if len(out) == 0 {
				t.Errorf("%s: %s: %v", b.page, line, err)
				continue
			}
			command, rest, err := root().Find(strings.Split(strings.TrimSuffix(string(out), "\n"), "\n"))
			if err == nil {
				err = command.ParseFlags(rest)
			}
			if err == nil && !command.Runnable() {
				err = os.ErrInvalid
			}
			if err == nil && command.Args != nil {
				err = command.Args(command, command.Flags().Args())
			}
			if err != nil {
				t.Errorf("%s: %s: %v", b.page, line, err)
			}
		}
	}
}

// Networks in the pages are what Graphviz reads, too: a value that begins with a digit and goes on with letters has quotes.
func TestPagesNetworks(t *testing.T) {
	networks := 0
	for _, b := range pages(t) {
		for _, line := range b.lines {
			if !strings.HasPrefix(line, "graph ") || !strings.Contains(line, "{") {
				continue
			}
			networks++
			if _, _, err := cluster.ParseTopology(b.page, line, 0); err != nil || unquoted.MatchString(line) {
				t.Errorf("%s: %s (%v)", b.page, line, err)
			}
		}
	}
	if networks == 0 {
		t.Error("no page has a network")
	}
}

var unquoted = regexp.MustCompile(`=\d+[a-z]`)

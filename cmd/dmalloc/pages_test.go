package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/launcher"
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
			if _, _, err := launcher.ParseTopology(b.page, b.text(), 0); err != nil {
				t.Errorf("%s: %v", b, err)
			}
		case !slices.Contains([]string{"text", "dmalloc", "console", "sh", "go", "c", "python", "js"}, b.kind):
			t.Errorf("%s: no test runs blocks of the kind %q; see the list in blocks_test.go", b, b.kind)
		}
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
			if _, _, err := launcher.ParseTopology(b.page, line, 0); err != nil || unquoted.MatchString(line) {
				t.Errorf("%s: %s (%v)", b.page, line, err)
			}
		}
	}
	if networks == 0 {
		t.Error("no page has a network")
	}
}

var unquoted = regexp.MustCompile(`=\d+[a-z]`)

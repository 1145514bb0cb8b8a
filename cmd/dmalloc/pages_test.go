package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dmalloc/internal/cluster"
)

// A block of a page says by its first word how it is tested:
//
//	dmalloc   lines for the shell; each succeeds, in this order, after ./run.sh 5
//	console   the same with the prompt before each line, and below it what is printed
//	sh        lines for the system's shell: those with curl succeed, in this order, after ./run.sh 5, and those with
//	          dmalloc have a command and flags that exist
//
// Others are not tested.
type block struct {
	page  string
	kind  string
	lines []string
}

// pages are the texts whose blocks are tested.
func pages(t *testing.T) (all []block) {
	files, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	design, err := filepath.Glob("../../docs/design/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range append(append(files, design...), "../../README.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var open *block
		for _, line := range strings.Split(string(text), "\n") {
			kind, fence := strings.CutPrefix(line, "```")
			switch {
			case fence && open != nil:
				all, open = append(all, *open), nil
			case fence:
				open = &block{page: strings.TrimPrefix(file, "../../"), kind: kind}
			case open != nil:
				open.lines = append(open.lines, line)
			}
		}
	}
	return all
}

func ofKind(t *testing.T, kind string) (some []block) {
	for _, b := range pages(t) {
		if b.kind == kind {
			some = append(some, b)
		}
	}
	if len(some) == 0 {
		t.Fatalf("no page has a block of the kind %s", kind)
	}
	return some
}

// Every line that a page gives to the shell works.
func TestPagesShell(t *testing.T) {
	t.Parallel()
	for _, b := range ofKind(t, "dmalloc") {
		t.Run(b.page, func(t *testing.T) {
			t.Parallel()
			commands := 0
			for _, line := range b.lines {
				if line != "" && !strings.HasPrefix(line, "#") {
					commands++
				}
			}
			out, errs := session(t, "5", b.lines)
			failed(t, out, errs, commands)
		})
	}
}

// elected matches what an election decides: a leader and a term at the end of a row, and the lines that say who took over.
var elected = regexp.MustCompile(`(?m) +\d+ +\d+$|^.* leads after .*\n?`)

// width matches what differs between a terminal, which a page shows, and a pipe: there a size in a table is one number.
var width = regexp.MustCompile(`(?: bytes)? +`)

// A session that a page shows has the output that is shown.
func TestPagesConsole(t *testing.T) {
	t.Parallel()
	for _, b := range ofKind(t, "console") {
		t.Run(b.page, func(t *testing.T) {
			var commands, want []string
			for _, line := range b.lines {
				if _, command, ok := strings.Cut(line, "> "); ok && strings.HasPrefix(line, "dmalloc n") {
					commands = append(commands, command)
				} else {
					want = append(want, strings.TrimRight(line, " "))
				}
			}
			cmd := exec.Command(binary, "up", "-q", "-n", "5")
			cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "NO_COLOR=1")
			cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			var got []string
			for _, line := range strings.Split(strings.TrimSpace(string(out)), "\n") {
				if !strings.HasPrefix(line, "note: ") { // it says that something takes long, which depends on the machine
					got = append(got, strings.TrimRight(line, " "))
				}
			}
			same := func(lines []string) string {
				return width.ReplaceAllString(elected.ReplaceAllString(strings.Join(lines, "\n"), ""), " ")
			}
			a, b := same(got), same(want)
			if a != b {
				t.Errorf("the session prints\n%s\nand the page shows\n%s", a, b)
			}
		})
	}
}

// Every request that a page makes is answered with success.
func TestPagesHTTP(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("there is no curl on this machine")
	}
	for _, b := range ofKind(t, "sh") {
		if !strings.HasPrefix(b.lines[0], "curl") {
			continue
		}
		t.Run(b.page, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir() // some lines write files
			nodes := start(t, "-n", "5").do("nodes")
			for _, line := range b.lines {
				for i, n := range nodes.Nodes { // a person finds node i at port 8000+i
					line = strings.ReplaceAll(line, "localhost:800"+string(rune('0'+i)), n.HTTP)
				}
				line = strings.Replace(line, "curl", "curl -sS --fail-with-body", 1)
				cmd := exec.Command("sh", "-c", line)
				cmd.Dir = dir
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%s\n%v\n%s", line, err, out)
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
		for _, line := range b.lines {
			if !strings.HasPrefix(line, "dmalloc ") {
				continue
			}
			cmd := exec.Command("sh", "-c", `dmalloc() { printf '%s\n' "$@"; }; `+line)
			cmd.Dir = dir
			out, err := cmd.Output()
			if err != nil {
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

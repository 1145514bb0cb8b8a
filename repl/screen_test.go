package repl

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/creack/pty"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl/internal/stub"
)

// startSmallShell starts a shell on a terminal of 80x24.
func startSmallShell(t *testing.T, pager string) *ptySession {
	t.Helper()
	p := startShell(t, os.DevNull, "NO_COLOR=1", "PAGER="+pager)
	p.expect("dmalloc n0> ")
	if err := pty.Setsize(p.tty, &pty.Winsize{Rows: 24, Cols: 80}); err != nil {
		t.Fatal(err)
	}
	return p
}

// notOnScreen matches the text before a carriage return, and control sequences.
var notOnScreen = regexp.MustCompile(`.*\r|\x1b\[[0-9;?]*[A-Za-z]`)

// linesOf runs a command, and returns the lines between it and the next prompt.
func (p *ptySession) linesOf(command string) []string {
	p.t.Helper()
	p.send(command + "\r")
	p.expect(regexp.QuoteMeta(command) + `[^\n]*\n`)
	begin := p.from
	p.expect("dmalloc n0> ")
	text := regexp.MustCompile(`\r+\n`).ReplaceAllString(p.seen[begin:p.from], "\n")
	lines := strings.Split(notOnScreen.ReplaceAllString(text, ""), "\n")
	return lines[:len(lines)-1]
}

func TestBasicHelpFits80x24(t *testing.T) {
	t.Parallel()
	p := startSmallShell(t, "sed s/^/paged:/")
	for _, name := range strings.Fields("h t m f w r d kill revive") {
		lines := p.linesOf("h " + name)
		page := strings.Join(lines, "\n")
		if len(lines) > 22 || strings.Contains(page, "paged:") {
			t.Errorf("`h %s` has %d lines, want at most 22 and no pager:\n%s", name, len(lines), page)
		}
		for _, line := range lines {
			if tty.Width(line) > 80 {
				t.Errorf("`h %s` has a line of %d columns, want at most 80: %s", name, tty.Width(line), line)
			}
		}

		v := matching(name)[0]
		for _, want := range append(v.usages(v.Forms), v.Examples...) {
			if !strings.Contains(page, want) {
				t.Errorf("`h %s` lacks %q:\n%s", name, want, page)
			}
		}

		_, piped, _ := runOn(t, stub.New(), Options{In: strings.NewReader("h " + name)})
		if !strings.Contains(piped, v.More) || !strings.Contains(Markdown(), v.More) {
			t.Errorf("the whole help of %s must be in the manual and in a script's `h %[1]s`, which prints:\n%s", name, piped)
		}
	}
}

func TestPagerIsAShellCommand(t *testing.T) {
	t.Parallel()
	for _, pager := range []string{`sed 's/^/a b /'`, `cat | sed "s/^/a b /"`, `P='a b' sh -c 'sed "s/^/$P /"'`} {
		lines := startSmallShell(t, pager).linesOf("h all")
		if page := strings.Join(lines, "\n"); strings.Count(page, "a b ") < len(lines) || !strings.Contains(page, "exit the shell") {
			t.Errorf("with PAGER=%s, want all of `h all` after \"a b \", got:\n%s", pager, page)
		}
	}
}

func TestBrokenPagerLosesNoOutput(t *testing.T) {
	t.Parallel()
	for _, pager := range []string{"no-such-program", "/dev/null", "cat 'unclosed", "cat | no-such-program", "no-such-program | cat", "false"} {
		p := startSmallShell(t, pager)
		p.linesOf("m 256k")
		// The second output is longer than a pipe's buffer, so the failure shows while the command still runs.
		p.linesOf("w _ " + distinctBytes(t, p.cmd.Dir, 1<<16))
		for command, want := range map[string][]string{
			"h all": {"New here", "exit the shell"},
			"d _":   {"0x500000002000  ", "0x500000008000  ", "0x500000011ff0  "},
		} {
			page := strings.Join(p.linesOf(command), "\n")
			for _, text := range append(want, "the pager did not start") {
				if n := strings.Count(page, text); n != 1 {
					t.Errorf("with PAGER=%s, `%s` shows %q %d times, want once:\n%.600s", pager, command, text, n, page)
				}
			}
		}
	}
}

// distinctBytes returns the name of a file in dir in which no line of a hex dump repeats the previous one.
func distinctBytes(t *testing.T, dir string, size int) string {
	t.Helper()
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(i)
	}
	if err := os.WriteFile(filepath.Join(dir, "bytes"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	return "bytes"
}

// The prompt of less is a bare colon, unless the shell gives it another.
func TestPagerIsToldToNameItsKeys(t *testing.T) {
	t.Parallel()
	if _, chosen := os.LookupEnv("LESS"); chosen {
		t.Skip("the shell leaves the user's LESS alone")
	}
	lines := startSmallShell(t, `cat >/dev/null; echo "$LESS"`).linesOf("h all")
	if got := strings.Join(lines, ""); !strings.Contains(got, "Space") || !strings.Contains(got, "press q") {
		t.Errorf("the pager has LESS=%s, want a prompt that names Space and q", got)
	}
}

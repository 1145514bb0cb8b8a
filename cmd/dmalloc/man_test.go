package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/repl"
)

// Every command and every example of the shell has its place in the man pages, and groff has nothing to complain about.
func TestManPages(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("SOURCE_DATE_EPOCH", "86400")
	if status := run([]string{"docs", "man", dir}); status != exitOK {
		t.Fatalf("docs man ends with %d", status)
	}
	page := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Error(err)
		}
		return strings.NewReplacer(`\fB`, "", `\fR`, "", `\fP`, "", `\fI`, "", `\&`, "", `\-`, "-", `\\`, `\`).Replace(string(b))
	}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		text := page(pageName(cmd) + ".1")
		if !strings.Contains(text, "Jan 1970") {
			t.Errorf("the page of %s is not of the month that SOURCE_DATE_EPOCH gives", cmd.CommandPath())
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && !strings.Contains(text, "--"+f.Name) {
				t.Errorf("the page of %s lacks --%s", cmd.CommandPath(), f.Name)
			}
		})
		for _, word := range strings.Fields(strings.ReplaceAll(cmd.Long, "`", "")) {
			if !strings.Contains(text, word) {
				t.Errorf("the page of %s lacks the word %s", cmd.CommandPath(), word)
			}
		}
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() && c.Name() != "help" && c.Name() != "completion" {
				if !strings.Contains(text, pageName(c)[strings.LastIndex(pageName(c), "-")+1:]) {
					t.Errorf("the page of %s does not mention %s", cmd.CommandPath(), c.Name())
				}
				walk(c)
			}
		}
	}
	walk(root())
	shell := page(shellPage + ".7")
	for _, example := range repl.Examples() {
		if !strings.Contains(shell, example) {
			t.Errorf("%s does not show %q", shellPage, example)
		}
	}
	if _, err := exec.LookPath("groff"); err != nil {
		t.Skip("groff is not installed")
	}
	pages, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, page := range pages {
		cmd := exec.Command("groff", "-k", "-ww", "-man", "-Tutf8", page)
		var complaints strings.Builder
		cmd.Stderr = &complaints
		if err := cmd.Run(); err != nil || complaints.Len() > 0 {
			t.Errorf("%v\n%s", err, complaints.String())
		}
	}
}

package repl

import (
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/repl/internal/stub"
)

// Habits from other shells create no file with a surprising name.
func TestFileArguments(t *testing.T) {
	for _, c := range []struct{ line, file, says string }{
		{"keys *", "", "run `kv ls TABLE`"},
		{`keys "user:*"`, "", "run `kv ls TABLE`"},
		{"keys h[ae]llo", "", "run `kv ls TABLE`"},
		{"keys --help", "", "keys has no option"},
		{"keys -h", "", "keys has no such option"},
		{"keys 10", "", "write ./10"},
		{"d _ 64", "", "write ./64"},
		{`d _ \G`, "", "d has no such option"},
		{"d _ |less", "", "no redirections or pipes"},
		{"r _ >out", "", "no redirections or pipes"},
		{"w _ -", "", "cannot use standard input or output"},
		{"graph election", "", "did you mean the graph elections?"},
		{"graph stop", "", "has no such subcommand"},
		{"graph heap", "", "the graphs are allocations, cluster, elections, trace"},
		{"graph open cluster", "", "does not look like a file name"},
		{"graph cluster elections", "", "it names a graph"},
		{"keys ls", "", "has no such subcommand"},
		{"receipt verify", "", "has no such subcommand"},
		{"sysdump help", "", "has no such subcommand"},
		{`graph "stop"`, "stop", ""},
		{"graph ./stop", "stop", ""},
		{`r _ "-"`, "-", ""},
		{"kv get t k $OUT", "", "no variables"},
		{"graph *.dot", "", "no wildcards"},
		{"drill --script *", "", "no wildcards"},
		{`r _ ""`, "", "the file name is empty"},
		{`keys "my keys"`, "my keys", ""},
		{`r _ "a*b"`, "a*b", ""},
		{"r _ ./-", "-", ""},
		{"r _ ~/copy", "copy", ""},
	} {
		dir := t.TempDir()
		t.Chdir(dir)
		t.Setenv("HOME", dir)
		f := stub.New()
		stub.WithTables(f)
		_, _, said := runOn(t, f, Options{Commands: []string{"m 8", c.line}})
		files, _ := filepath.Glob("*")
		if strings.Join(files, "|") != c.file || !strings.Contains(said, c.says) || c.says == "" && said != "" {
			t.Errorf("%s: made %q and said %q; want %q and %q", c.line, files, said, c.file, c.says)
		}
	}
}

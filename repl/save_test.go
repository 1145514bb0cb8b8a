package repl

import (
	"os"
	"strings"
	"testing"

	"dmalloc/dotgen"
	"dmalloc/repl/internal/stub"
)

// savingCommands has each command that the stub can serve and that writes a FILE, without that last argument.
var savingCommands = []string{
	"r _", "d _", "graph", "kv get t k", "reg r 1", "doc r todo/a", "keys", "snap r last _", "snap save last",
}

// runSaving runs a line in a shell that has something for each of savingCommands to save.
func runSaving(t *testing.T, line string) (status int, out, said string) {
	t.Helper()
	f := stub.WithTables(stub.New())
	f.EntryIDs = map[string][]string{"todo/a": {"x"}}
	return runOn(t, f, Options{Commands: []string{"m 5", "w _ 5 hello", "reg w 1 world", line}})
}

func TestReadOnlyFileIsNotReplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	const contents = dotgen.Signature + "keep this\n" // so that `graph` has no other reason to refuse
	if err := os.WriteFile("precious", []byte(contents), 0o444); err != nil {
		t.Fatal(err)
	}
	for _, command := range savingCommands {
		status, _, said := runSaving(t, command+" precious")
		got, _ := os.ReadFile("precious")
		if status != ExitFailed || !strings.Contains(said, "it is read-only") || string(got) != contents {
			t.Fatalf("%s: status %d, the file has %q: %s", command, status, got, said)
		}
	}
}

// Standard output gets exactly what a file would, and the results of all commands go to standard error.
func TestFileOnStandardOutput(t *testing.T) {
	for _, command := range savingCommands {
		t.Chdir(t.TempDir())
		if status, _, said := runSaving(t, command+" ./copy"); status != ExitOK {
			t.Fatalf("%s: %s", command, said)
		}
		want, _ := os.ReadFile("copy")

		for _, name := range []string{"-", "/dev/stdout", "/dev/fd/1"} {
			status, out, said := runSaving(t, command+" "+name+"; echo after")
			if status != ExitOK || out != string(want) || !strings.Contains(said, "after") {
				t.Errorf("%s %s: status %d, printed %q, want %q: %s", command, name, status, out, want, said)
			}
		}
		if files, _ := os.ReadDir("."); len(files) != 1 {
			t.Errorf("%s: the directory has %v", command, files)
		}
	}
}

func TestGraphReplacesOnlyGraphs(t *testing.T) {
	t.Chdir(t.TempDir())
	const topology = "graph ring { 0 -- 1 -- 2 -- 0; }\n"
	stub.WriteFiles(t, map[string]string{"ring.dot": topology, "empty.dot": ""})

	status, _, said := runSaving(t, "set yes on; graph ring.dot")
	if got, _ := os.ReadFile("ring.dot"); status != ExitFailed || string(got) != topology {
		t.Errorf("status %d, the topology is now %q: %s", status, got, said)
	}
	status, _, said = runSaving(t, "graph empty.dot; graph empty.dot cluster")
	if got, _ := os.ReadFile("empty.dot"); status != ExitOK || !strings.Contains(string(got), "digraph cluster") {
		t.Errorf("status %d, the second graph is %q: %s", status, got, said)
	}
}

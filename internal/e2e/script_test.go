//go:build long

package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// Each script in testdata/script is a session of a user; its first lines say what it shows.
func TestScripts(t *testing.T) { scripts(t, "testdata/script") }

func scripts(t *testing.T, dir string) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir: dir,
		Setup: func(e *testscript.Env) error {
			e.Setenv("PATH", filepath.Dir(binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
			e.Setenv("BIN", filepath.Dir(binary)) // as the only PATH: a machine without other programs
			e.Setenv("HOME", e.WorkDir)
			e.Setenv("TMPDIR", e.WorkDir)
			e.Setenv("XDG_CACHE_HOME", filepath.Dir(binary)+"/cache")
			e.Setenv("NO_COLOR", "1")
			e.Setenv(memoryVariable, ampleMemory)

			pythonClient, err := filepath.Abs("../../client/python/src") // dmalloc-bench measures it
			e.Setenv("PYTHONPATH", pythonClient)
			return err
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"status":   exitStatus,
			"flip":     flip,
			"leftover": leftover,
			"random":   random,
			"await":    await,
		},
	})
}

// exitStatus runs a command and compares its exit status: status 1 dmalloc up …
func exitStatus(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: status N command [args]")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	got := 0
	if e, ok := err.(*exec.ExitError); ok {
		got = e.ExitCode()
	} else if err != nil {
		ts.Fatalf("%v", err)
	}
	if got != want {
		ts.Fatalf("exit status %d, want %d%s", got, want, findingsIn(ts.ReadFile("stdout")))
	}
}

// findingsIn extracts the findings from a drill's JSON report, where a shortened log would cut them off.
func findingsIn(report string) string {
	var drill struct{ Findings json.RawMessage }
	if json.Unmarshal([]byte(report), &drill) != nil || drill.Findings == nil {
		return ""
	}
	return "; findings: " + string(drill.Findings)
}

// flip turns a bit in the largest file that matches, in its middle of what is not zero: flip GLOB
func flip(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: flip GLOB")
	}
	files, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	best, most := "", 0
	for _, f := range files {
		b, err := os.ReadFile(f)
		ts.Check(err)
		if n := len(strings.TrimRight(string(b), "\x00")); n > most {
			best, most = f, n
		}
	}
	if best == "" {
		ts.Fatalf("%s matches nothing with bytes in it", args[0])
	}
	b, err := os.ReadFile(best)
	ts.Check(err)
	b[most/2] ^= 0x10
	ts.Check(os.WriteFile(best, b, 0o600))
}

// leftover fails if a process of this script's directory is still there after a while: ! leftover
func leftover(ts *testscript.TestScript, neg bool, args []string) {
	if !neg {
		ts.Fatalf("usage: ! leftover")
	}
	deadline := time.Now().Add(10 * time.Second)
	for {
		left := processes(ts.Getenv("WORK"))
		if len(left) == 0 {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("still running: %v", left)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// await waits until a file is there: await FILE
func await(ts *testscript.TestScript, neg bool, args []string) {
	deadline := time.Now().Add(time.Minute)
	for {
		if _, err := os.Stat(ts.MkAbs(args[0])); err == nil {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("%s did not come", args[0])
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// random writes a file of bytes that do not repeat: random FILE SIZE
func random(ts *testscript.TestScript, neg bool, args []string) {
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	b := make([]byte, n)
	x := uint64(88172645463325252)
	for i := range b {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		b[i] = byte(x)
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), b, 0o600))
}

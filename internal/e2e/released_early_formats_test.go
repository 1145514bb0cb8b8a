//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/core/cluster/directory"
)

// What a released version stored opens whole, and what is written to it then is there at the next start. Each file in
// testdata/kept is the directory of a cluster that such a version made with
//
//	dmalloc up -n 3 --memory 6MiB --data DIR        (format 4 with --runs 16)
//	m 100; w _ 11 hello world; m 64; f _; m 3M; w 0x501000001000 ./FILE; w 0x5010001ffffe 4 span; reg w 1 a register
//	reg w 18446744073709551615 the last one; add 0x500000001010 41; m 33; w _ 6 second; m 33; m 33
//
// and opened once more for add 0x500000001010 1. FILE begins with "dmalloc keeps".
// Format 5 has more, and its small allocations have other addresses: see released5_test.go. Later formats have other data: see
// released6_test.go, released7_test.go and released8_test.go.
func TestStoredFormats(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/kept/format-[345].tar.gz")
	if err != nil || len(files) < 2 {
		t.Fatal("the directories of released formats are missing", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".tar.gz"), func(t *testing.T) {
			dir := t.TempDir()
			unpack(t, file, dir)
			run := func(script string) string {
				out, err := exec.Command(binary, "up", "-q", "--data", dir, "-c", script).CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v\n%s", script, err, out)
				}
				return string(out)
			}
			second := "0x500000001070"
			if strings.Contains(file, "format-5") {
				second = "0x502000001000"
			}
			out := run("r 0x500000001000 11; r " + second + " 6; r 0x501000001000 13; r 0x5010001ffffe 4; reg r 1; reg r 18446744073709551615; add 0x500000001010 0; t; w 0x500000001000 9 and again; m 3000; verify")
			for _, want := range []string{"hello world", "second", "dmalloc keeps", "span", "a register", "the last one", "42", "3145728"} {
				if !strings.Contains(out, want) {
					t.Errorf("%q is missing in\n%s", want, out)
				}
			}
			if rows := strings.Count(out, "  allocated"); rows != 5 {
				t.Errorf("%d allocations are listed, 5 were kept\n%s", rows, out)
			}
			if out := run("r 0x500000001000 11; t"); !strings.Contains(out, "and againld") || strings.Count(out, "  allocated") != 6 {
				t.Errorf("after another start:\n%s", out)
			}
		})
	}
}

// A cluster with an older format has no names until it is upgraded. Data stored after the upgrade survives a restart, a name is removed
// with its allocation, and the initial directory is still computed as before.
func TestUpgradeOfAPersistentCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unpack(t, "testdata/kept/format-4.tar.gz", dir)
	run := func(script string) (string, error) {
		out, err := exec.Command(binary, "up", "-q", "--data", dir, "-c", script).CombinedOutput()
		return string(out), err
	}
	if out, err := run("m 100 as config"); err == nil || !strings.Contains(out, "upgrade") {
		t.Fatalf("before the upgrade: %v\n%s", err, out)
	}
	if out, err := run("ns add todo"); err == nil || !strings.Contains(out, "does not support documents") || !strings.Contains(out, "upgrade") {
		t.Fatalf("documents before the upgrade: %v\n%s", err, out)
	}
	// The allocation that is freed fills company 2, and a document lies in any of the three.
	if out, err := run("name 0x500000001000 config; upgrade; f 0x501000001000; ns add todo; doc add todo/a {\"text\":\"milk\"}; name 0x500000001000 config; m 64 as passing; f passing; m 64"); err == nil ||
		!strings.Contains(out, fmt.Sprint("now uses data format ", directory.Latest)) || !strings.Contains(out, "todo/a: 1 entry") {
		t.Fatalf("%v\n%s", err, out)
	}
	b, err := os.ReadFile(filepath.Join(dir, "node-0", "identity.json"))
	if err != nil || !strings.Contains(string(b), fmt.Sprint(`"version": `, directory.Latest)) {
		t.Errorf("an older program would take the files of node 0: %v\n%s", err, b)
	}
	if out, err := run("doc r todo/a"); err != nil || !strings.Contains(out, "milk") {
		t.Errorf("a document after another start: %v\n%s", err, out)
	}
	other := t.TempDir()
	unpack(t, "testdata/kept/format-3.tar.gz", other)
	if out, err := exec.Command(binary, "up", "-q", "--data", other, "--upgrade", "-c", "name 0x500000001000 config; r config 11").CombinedOutput(); err != nil || !strings.Contains(string(out), "hello world") {
		t.Fatalf("up --upgrade: %v\n%s", err, out)
	}
	for range 2 {
		if out, err := run("r config 11; name ls; t; kill 0; revive 0 --wipe; r config 11; verify"); err != nil || strings.Count(out, "hello world") != 2 || strings.Contains(out, "passing") {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	if out, err := run("f config; r config 5"); err == nil || !strings.Contains(out, "no allocation is named") {
		t.Fatalf("%v\n%s", err, out)
	}
}

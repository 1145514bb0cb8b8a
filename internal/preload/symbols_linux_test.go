//go:build long

package preload

import (
	"debug/elf"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "add the library's new functions to testdata/symbols.txt")

// The library exports every function that a release exported: those of dmalloc.h, and those of libc that it replaces.
func TestAPISymbols(t *testing.T) {
	const pinned = "testdata/symbols.txt"
	exported := exportedFunctions(t)
	for _, name := range submatches(t, pinned, `(\S+)`) {
		if !slices.Contains(exported, name) {
			t.Errorf("the library no longer exports the released function %s", name)
		}
	}
	if *rewrite && !t.Failed() {
		if err := os.WriteFile(pinned, []byte(strings.Join(exported, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func exportedFunctions(t *testing.T) (names []string) {
	library := filepath.Join(t.TempDir(), "library.so")
	args := append([]string{"@c/flags", "-O0", "-shared", "-o", library}, sources("*.c")...)
	if said, err := exec.CommandContext(t.Context(), compiler(t, "cc"), args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	f, err := elf.Open(library)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	all, err := f.DynamicSymbols()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		if s.Section != elf.SHN_UNDEF && elf.ST_TYPE(s.Info) == elf.STT_FUNC {
			names = append(names, s.Name)
		}
	}
	slices.Sort(names)
	return names
}

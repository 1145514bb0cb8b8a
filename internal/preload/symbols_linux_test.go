//go:build long

package preload

import (
	"debug/elf"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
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

// PRELOAD6. A new import is safe if it is pure, or if only the start of a rank calls it.
func TestThreadsLibraryImports(t *testing.T) {
	if compiler(t, "cc"); runtime.GOARCH != "amd64" {
		t.Skip("the library needs x86-64")
	}
	const (
		pure      = "strchr strncmp strrchr strstr"
		atStart   = "closedir dirfd environ getenv getuid lstat openat opendir pthread_self readdir readlink secure_getenv sprintf sscanf stat strtol uname"
		programs  = "errno_location sysconf" // they run on the program's behalf
		unreached = "pthread_setcanceltype"
	)
	library := filepath.Join(t.TempDir(), "library.so")
	if err := threadsLibrary.compile(t.Context(), ".", library); err != nil {
		t.Fatal(err)
	}
	allowed := strings.Fields(strings.Join([]string{pure, atStart, programs, unreached}, " "))
	for _, s := range dynamicSymbols(t, library) {
		name := regexp.MustCompile(`^__(isoc\d+_)?`).ReplaceAllString(s.Name, "")
		if s.Section == elf.SHN_UNDEF && elf.ST_BIND(s.Info) == elf.STB_GLOBAL && !slices.Contains(allowed, name) {
			t.Errorf("the library imports %s; add a replacement to one of threads/own_*.c", s.Name)
		}
	}
}

func exportedFunctions(t *testing.T) (names []string) {
	library := filepath.Join(t.TempDir(), "library.so")
	args := append([]string{"@c/flags", "-O0", "-shared", "-o", library}, sources("*.c")...)
	if said, err := exec.CommandContext(t.Context(), compiler(t, "cc"), args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	for _, s := range dynamicSymbols(t, library) {
		if s.Section != elf.SHN_UNDEF && elf.ST_TYPE(s.Info) == elf.STT_FUNC {
			names = append(names, s.Name)
		}
	}
	slices.Sort(names)
	return names
}

func dynamicSymbols(t *testing.T, library string) []elf.Symbol {
	f, err := elf.Open(library)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	all, err := f.DynamicSymbols()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

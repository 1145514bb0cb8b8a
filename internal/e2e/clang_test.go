//go:build long

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The library replaces malloc and relies on tail calls, so a compiler that accepts it can still break it.
func TestLibraryBuiltByClang(t *testing.T) {
	needsPaging(t)
	clang, err := exec.LookPath("clang")
	needs(t, err)
	t.Parallel()
	run := func(words ...string) string {
		t.Helper()
		said, err := exec.CommandContext(t.Context(), words[0], words[1:]...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", words[0], err, said)
		}
		return strings.TrimSpace(string(said))
	}

	// The tests cache the library next to the binary, so a link to the binary gets its own library.
	dir := t.TempDir()
	link := filepath.Join(dir, "dmalloc")
	library := strings.Replace(run("env", libraryCache(), binary, "preload"), filepath.Dir(binary), dir, 1)
	run("ln", binary, link)
	run("mkdir", "-p", filepath.Dir(library))
	run("sh", "-c", `cd ../../internal/preload/c && "$0" @flags -Wall -Wextra -Werror -shared -o "$1" *.c -ldl`, clang, library)

	for _, test := range []string{"TestPrivatePagesSurvive", "TestProgramHabits", "TestShmIsPOSIX", "TestParallelProgramsMatchThreads"} {
		if said := run("env", siteVariable+"="+link, os.Args[0], "-test.v", "-test.run=^"+test+"$"); !strings.Contains(said, "--- PASS: "+test) {
			t.Errorf("%s did not run:\n%s", test, said)
		}
	}
}

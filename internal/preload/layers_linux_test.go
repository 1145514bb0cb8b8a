package preload

import (
	"debug/elf"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

func sources(pattern string) []string {
	names, _ := fs.Glob(files, "c/"+pattern) // the patterns are good
	return names
}

// TestModulesAreLayered checks PRELOAD4.
func TestModulesAreLayered(t *testing.T) {
	modules := submatches(t, "doc.go", `(?m)^//\t([a-z]\w*)  `)
	layer := func(file string) int {
		return slices.Index(modules, strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)))
	}
	threaded, _ := filepath.Glob("threads/*.[ch]")
	for _, file := range append(sources("*.[ch]"), threaded...) {
		if layer(file) < 0 {
			t.Fatalf("doc.go does not list the module of %s", file)
		}
		for _, header := range submatches(t, file, `#include "(.*)"`) {
			if layer(header) > layer(file) {
				t.Errorf("%s includes %s from a higher layer; move what it needs down", file, header)
			}
		}
	}

	// A declaration in the wrong file would hide a dependency from the includes, but not from the object files.
	slow.Sequential(t)
	used, definedIn := map[string][]string{}, map[string]string{}
	for _, file := range sources("*.c") {
		for _, s := range symbols(t, file) {
			if s.Section == elf.SHN_UNDEF {
				used[file] = append(used[file], s.Name)
			} else if elf.ST_VISIBILITY(s.Other) == elf.STV_HIDDEN {
				definedIn[s.Name] = file
			}
		}
	}
	for file, names := range used {
		for _, name := range names {
			if layer(definedIn[name]) > layer(file) {
				t.Errorf("%s uses %s of %s, a higher layer; move the definition down", file, name, definedIn[name])
			}
		}
	}
}

func submatches(t *testing.T, file, pattern string) (all []string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
		all = append(all, string(m[1]))
	}
	return all
}

func symbols(t *testing.T, source string) []elf.Symbol {
	if _, err := exec.LookPath("cc"); err != nil {
		t.Skip(err)
	}
	object := filepath.Join(t.TempDir(), "module.o")
	if err := compile(t.Context(), ".", "@c/flags", "-O0", "-c", "-o", object, source); err != nil {
		t.Fatal(err)
	}
	f, err := elf.Open(object)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	all, err := f.Symbols()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

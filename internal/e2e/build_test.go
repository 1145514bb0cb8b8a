package e2e

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

const programPackage = "dmalloc/cmd/dmalloc"

// programTags returns the build tags of the program under test.
func programTags() string { return buildTags + "," + os.Getenv(tagsVariable) }

// buildProgram builds the program under test.
func buildProgram(output string) error {
	build := exec.Command("go", "build", "-ldflags=-s -w", "-tags", programTags(), "-o", output, programPackage)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	return nil
}

// declareProgramInputs makes a cached result of these tests depend on the source of the program, whose build began at built.
//
// go test reuses a result until the test binary changes, or a file or variable that the tests have read. The program is not part of
// the test binary, and another process reads its source. So this function adds the source to the log in which package testing has
// recorded what the tests read. If go test cannot read that log, it does not cache the result.
func declareProgramInputs(built time.Time) error {
	logFile := flag.Lookup("test.testlogfile").Value.String()
	log, err := os.ReadFile(logFile)
	if err != nil {
		return nil // this run is not cached
	}
	inputs, err := programInputs()
	if err != nil {
		return err
	}

	log = fmt.Appendf(log, "getenv %s\n", tagsVariable)
	for _, path := range inputs {
		// go test looks at the inputs only after the run, and would attribute the result to source that was edited meanwhile.
		if info, err := os.Stat(path); err != nil || info.ModTime().After(built) {
			return os.Remove(logFile)
		}
		log = fmt.Appendf(log, "stat %s\n", path)
	}
	return os.WriteFile(logFile, log, 0o600)
}

// listedPackage is the part of the output of go list that names a package's files.
type listedPackage struct {
	Dir    string
	Module struct{ GoMod string }

	GoFiles, IgnoredGoFiles, CgoFiles, CFiles, HFiles, SFiles, EmbedFiles []string
}

// programInputs returns the files that the program is built from, and their directories, which change if a file is added.
func programInputs() ([]string, error) {
	list := exec.Command("go", "list", "-deps", "-json", "-tags", programTags(), programPackage)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}

	var inputs []string
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); {
		var p listedPackage
		if err := packages.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		if p.Module.GoMod == "" {
			continue // the standard library
		}

		inputs = append(inputs, p.Module.GoMod)
		for _, name := range slices.Concat(p.GoFiles, p.IgnoredGoFiles, p.CgoFiles, p.CFiles, p.HFiles, p.SFiles, p.EmbedFiles) {
			file := filepath.Join(p.Dir, name)
			inputs = append(inputs, file, filepath.Dir(file))
		}
	}
	slices.Sort(inputs)
	return slices.Compact(inputs), nil
}

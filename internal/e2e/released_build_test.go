//go:build long

package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// releaseCommits has the commit of the release of each data format.
var releaseCommits = map[int]string{
	3: "56bf3d5~1",
	4: "fef0197",
	5: "6d5d00b",
	6: "43da12dc",
	7: "a87b170f",
	8: "c11b42c8",
	9: "b5008c88",
}

// releasedBinary builds the program of the release of a data format.
func releasedBinary(t *testing.T, format int) string {
	return buildReleased(t, releaseCommits[format], "./cmd/dmalloc", nil)
}

// unoptimized halves the compile time of a copy of dmalloc that shares nothing with the build cache and runs only briefly.
const unoptimized = "-gcflags=dmalloc/...=-N -l -dwarf=false -c=1"

// buildReleased builds a package of an earlier commit, after it has added the given files to that package.
func buildReleased(t *testing.T, commit, pkg string, files []string) string {
	run := func(dir string, args ...string) error {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
		return nil
	}
	if err := run("../..", "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		t.Skipf("the git history with commit %s is not available; fetch it: %v", commit, err)
	}
	dir := t.TempDir()
	archive, program := filepath.Join(dir, "source.tar"), filepath.Join(dir, "dmalloc-released")
	err := run("../..", "git", "archive", "-o", archive, commit)
	if err == nil {
		err = run(dir, "tar", "-xf", archive)
	}
	if err == nil {
		err = run(dir, append([]string{"go", "mod", "edit"}, sharedDependencies(t)...)...)
	}
	if err == nil && files != nil {
		err = run(".", append([]string{"sh", "-c", `mkdir "$0" && cp "$@" "$0"`, filepath.Join(dir, pkg)}, files...)...)
	}
	if err == nil { // the checksums of those versions
		err = run("../..", "sh", "-c", `cat go.sum >>"$0"/go.sum`, dir)
	}
	if err == nil {
		err = run(dir, "go", "build", "-mod=mod", "-trimpath", "-buildvcs=false", unoptimized, "-o", program, pkg)
	}
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// sharedModules decide nothing that dmalloc stores or sends. A release is built with today's versions of them, so that they come
// from the build cache.
//
// The other modules keep the release's versions, and are compiled again if those are not today's. Never add snappy, lz4, cbor,
// wazero, Pebble, Dragonboat, memberlist, x/mod (receipts) or x/text (imports). x/net, x/crypto and miekg/dns are not listed because
// their newer versions require a newer x/mod or x/text.
var sharedModules = []string{
	// Pebble and Dragonboat import these. dmalloc does not use Pebble's zstd compression.
	"github.com/DataDog/zstd",
	"github.com/HdrHistogram/hdrhistogram-go",
	"github.com/VictoriaMetrics/metrics",
	"github.com/cockroachdb/redact",
	"github.com/google/uuid",
	"github.com/klauspost/compress",
	"github.com/prometheus/client_golang",
	"github.com/prometheus/client_model",
	"github.com/prometheus/common",
	"github.com/prometheus/procfs",
	"google.golang.org/protobuf",

	// The operating system and goroutines.
	"github.com/gofrs/flock",
	"golang.org/x/sync",
	"golang.org/x/sys",
	"golang.org/x/term",

	// The command line, the terminal, `graph` and `sql`.
	"charm.land/bubbletea/v2",
	"github.com/bits-and-blooms/bitset",
	"github.com/charmbracelet/x/ansi",
	"github.com/cpuguy83/go-md2man/v2",
	"github.com/emicklei/dot",
	"github.com/fatih/color",
	"github.com/lucasb-eyer/go-colorful",
	"github.com/mattn/go-colorable",
	"github.com/mattn/go-isatty",
	"github.com/mattn/go-runewidth",
	"github.com/mattn/go-sqlite3",
	"github.com/olekukonko/errors",
	"github.com/spf13/pflag",
	"github.com/xo/terminfo",
	"go.yaml.in/yaml/v3",
}

// sharedDependencies returns the flags of `go mod edit` that give a release today's versions of sharedModules.
func sharedDependencies(t *testing.T) []string {
	const flag = `{{if .Replace}}-replace={{.Path}}={{.Dir}}{{else}}-require={{.Path}}@{{.Version}}{{end}}`
	args := append([]string{"list", "-m", "-f", flag}, sharedModules...)
	out, err := exec.CommandContext(t.Context(), "go", args...).Output()
	if err != nil {
		t.Fatalf("go.mod should require every one of sharedModules, but `go list -m` failed: %v", err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

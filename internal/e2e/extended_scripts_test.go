//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

func TestExtendedScripts(t *testing.T) {
	benchBinary(t)
	scripts(t, "testdata/long")
}

// Each script says "ready" when its program has a large heap, and "done" when it has found all its data right.
func TestUnmodifiedPrograms(t *testing.T) {
	h := host(t, "-n", "3")
	for name, keep := range map[string]uint64{"redis-server": 10 << 20, "sqlite3": 10 << 20, "python3": 8 << 20, "git": 4 << 20, "memcached": 10 << 20} {
		for _, options := range [][]string{nil, {"--keep", fmt.Sprint(keep)}} {
			t.Run(name+strings.Join(options, "="), func(t *testing.T) {
				needsProgram(t, name)
				needsProgram(t, "python3")
				h := h.in(t)
				p := h.begin(0, slices.Concat([]string{binary, "run"}, options, []string{"--", "bash", "-euo", "pipefail", source(name + ".sh")})...)
				p.says("ready")
				h.memory(name, func(m message.Mapped) bool {
					return m.Size > keep && (options == nil && m.Here == m.Size || options != nil && m.Here <= keep && m.Elsewhere >= keep/2 && m.Copies == 2)
				})
				p.finishes()
			})
		}
	}
	h.until("no pages are kept for programs that have ended", func() bool {
		r, err := ctlsock.Report(within(t, time.Minute), h.socket(1), false, 0)
		return err == nil && r.Stashed == 0
	})
}

// Each row of the group mapped gives a number on both sides. Only PostgreSQL is optional.
func TestBenchOfPrograms(t *testing.T) {
	needsPaging(t)
	for _, name := range []string{"redis-server", "memcached", "python3", "sort"} {
		needsProgram(t, name)
	}
	if out, err := exec.Command(systemPath+"/python3", "-c", "import numpy").CombinedOutput(); err != nil {
		needs(t, fmt.Errorf("cannot import numpy: %w: %s", err, out))
	}
	t.Parallel()
	cmd := exec.Command(benchBinary(t), strings.Fields("compare -q --peers mapped --rounds 1 --for 500ms --warmup 10ms --size 4MiB")...)
	cmd.Env = append(os.Environ(), "PATH="+systemPath+":/bin", "TMPDIR="+t.TempDir(), libraryCache())
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Count(string(out), " … ")+strings.Count(string(out), "PostgreSQL is not installed") != 23 {
		t.Fatalf("%v\n%s", err, out)
	}
}

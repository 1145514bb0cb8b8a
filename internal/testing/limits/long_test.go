//go:build long

package limits

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestMain(m *testing.M) { os.Exit(buildAndRun(m)) }

func buildAndRun(m *testing.M) int {
	dir, err := os.MkdirTemp("", "dmalloc-limits-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	program = filepath.Join(dir, "dmalloc")
	_ = os.Setenv("DMALLOC_TEST_MEMORY", "1024GiB") // so that the limits do not depend on this machine
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", program, "dmalloc/cmd/dmalloc").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build: %v\n%s", err, out)
		return 1
	}
	return m.Run()
}

func newUser(t *testing.T, flags []string) *user {
	t.Helper()
	u := &user{t: t, dir: t.TempDir(), made: map[string]int{}}
	cmd := u.command(append([]string{"up", "-q", "-o", "json", "--yes", "--timeout", "30s", "-n", "1", "--memory", "128MiB"}, flags...)...)
	var remarks bytes.Buffer
	cmd.Stderr = &remarks
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Wait() // its status is 1, because commands were refused
		if t.Failed() && remarks.Len() > 0 {
			t.Logf("standard error of the shell:\n%.4000s", &remarks)
		}
	})
	u.in, u.out = in, bufio.NewScanner(out)
	u.out.Buffer(nil, 16<<20)
	u.address = u.do("nodes").Nodes[0].HTTP
	return u
}

// A request at a limit succeeds. One just beyond it, and one ten times as large, is refused with a message that names the
// limit. All the while the system caps the memory and the processor time of each process, and ends one that takes more.
func TestLimits(t *testing.T) {
	t.Parallel()
	for _, a := range areas() {
		t.Run(a.name, func(t *testing.T) {
			u := newUser(t, a.flags)
			u.must(a.setup...)
			for _, l := range a.limits {
				t.Run(l.what, func(t *testing.T) {
					u.t = t
					l.check(u)
					if a := u.do("nodes"); len(a.Nodes) == 0 || a.Nodes[0].State != "alive" {
						t.Fatalf("the node has ended: %+v", a)
					}
				})
			}
		})
	}
}

func (l limit) check(u *user) {
	t := u.t
	if l.try == nil {
		return // see TestOtherLimitsHaveTests
	}
	n := l.value(t)
	if !l.onlyBeyond {
		if r := l.try(u, n-l.spare); r.code != "" {
			t.Errorf("%d is within the limit, and was refused: %+v", n-l.spare, r)
		}
	}
	r := l.try(u, n+1)
	t.Logf("%d: %+v", n+1, r)
	if r.code != l.beyond && fmt.Sprintf("%d %s", r.status, r.code) != l.beyond {
		t.Errorf("the answer to %d is %+v, and the manual says %q", n+1, r, l.beyond)
	} else if !slices.ContainsFunc(l.spellings(n), func(s string) bool { return strings.Contains(r.message, s) }) {
		t.Errorf("the refusal of %d does not name the limit %s: %s", n+1, l.spellings(n)[0], r.message)
	}
	// This request may meet an outer limit first, such as the size of a body.
	far := l.try(u, 10*n)
	t.Logf("%d: %+v", 10*n, far)
	sameStatus := r.status != 0 && far.status == r.status
	if !sameStatus && !slices.Contains([]string{r.code, invalid, "too_large"}, far.code) || len(far.message) > 1000 {
		t.Errorf("the answer to %d is no clear refusal: %s: %.1000s", 10*n, far.code, far.message)
	}
}

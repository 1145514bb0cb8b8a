package limits

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// limit is one row of the table in docs/limits.md.
type limit struct {
	what   string
	source string // the constant, as evaluate reads it
	unit   unit
	beyond string // the refusal: an error code, after the status if the request is for HTTP only
	// try makes a request of size n, as a user would. It is nil if provedBy is set.
	try func(u *user, n int) refusal
	// spare is how far below the limit the largest accepted request may be, where the limit counts an encoded form.
	spare int
	// onlyBeyond is set where a request at the limit would take more than a test should.
	onlyBeyond bool
	// provedBy names the test, as "DIRECTORY TEST", of a limit that a small cluster cannot reach.
	provedBy string
}

// area is a group of limits. They are tried on one cluster, in their order.
type area struct {
	name   string
	flags  []string // of `dmalloc up`
	setup  []string // commands
	limits []limit
}

type unit int

const (
	inItems unit = iota
	inBytes
	inMiB
	inNanoseconds
	inMilliseconds
)

// value is the limit in items, bytes or milliseconds.
func (l limit) value(t *testing.T) int {
	t.Helper()
	n := evaluate(t, l.source)
	switch l.unit {
	case inMiB:
		return n << 20
	case inNanoseconds:
		return n / int(time.Millisecond)
	}
	return n
}

// spellings lists how a message may name the limit n. The manual uses the first.
func (l limit) spellings(n int) []string {
	switch l.unit {
	case inItems:
		return []string{withCommas(n), strconv.Itoa(n)}
	case inBytes, inMiB:
		exact := withCommas(n) + " bytes"
		for i, name := range []string{"KiB", "MiB", "GiB", "TiB"} {
			if size := 1 << (10 * (i + 1)); n%size == 0 {
				exact = fmt.Sprintf("%d %s", n/size, name)
			}
		}
		return []string{exact, strconv.Itoa(n), message.SizeText(uint64(n))}
	}
	d := time.Duration(n) * time.Millisecond
	exact := fmt.Sprintf("%g s", d.Seconds())
	if d%time.Hour == 0 {
		exact = fmt.Sprintf("%g h", d.Hours())
	}
	return []string{exact, d.String(), strconv.Itoa(n)}
}

func withCommas(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}

// The table in the manual is the one that TestLimits tries. After a change: DMALLOC_REWRITE=1 go test -run TestManual.
func TestManual(t *testing.T) {
	t.Parallel()
	const file = "../../../docs/limits.md"
	const head = "| area | limit | maximum | when exceeded |\n| --- | --- | ---: | --- |\n"
	table := head
	code := regexp.MustCompile(`\b[a-z_]+$`)
	for _, a := range areas() {
		for _, l := range a.limits {
			beyond := l.beyond
			if l.try != nil {
				beyond = code.ReplaceAllString(beyond, "`$0`")
			}
			table += fmt.Sprintf("| %s | %s | %s | %s |\n", a.name, l.what, l.spellings(l.value(t))[0], beyond)
		}
	}
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(page), head)
	_, after, ends := strings.Cut(rest, "\n\n")
	if !found || !ends {
		t.Fatalf("%s has no table that begins with\n%s", file, head)
	}
	want := before + table + "\n" + after
	if os.Getenv("DMALLOC_REWRITE") != "" {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Errorf("the table in %s is out of date; run DMALLOC_REWRITE=1 go test ./internal/testing/limits -run %s", file, t.Name())
	}
}

// A new exported limit must get a row, or be listed here as one that no user meets.
func TestAllAreListed(t *testing.T) {
	t.Parallel()
	hidden := []string{
		"message MaxAnnounced", "message MaxBatch", "message MaxBlocks", "message MaxJobLost", "message MaxKey", "message MaxMessage",
		"message MaxMessages", "message MaxOpen", "message MaxPath", "message MaxPlain", "message MaxRunSize", "message MaxRuns",
		"message MaxText", "message MaxUnits", "message MaxWriters",
		"message MaxNameBatch", // a page of a listing
		"message MaxElements",  // the client splits a larger batch
		"client MaxLockList",   // a page of a listing
		"client MaxTableList",  // a page of a listing, which says where the next one begins
	}
	listed := map[string]bool{}
	for _, a := range areas() {
		for _, l := range a.limits {
			listed[l.source] = true
		}
	}
	for _, dir := range []string{"message", "client", "internal/core/document", "internal/core/fault", "internal/core/table"} {
		for _, name := range packageOf(t, dir).Scope().Names() {
			if source := dir + " " + name; strings.HasPrefix(name, "Max") && !listed[source] && !slices.Contains(hidden, source) {
				t.Errorf("%s has no row in areas()", source)
			}
		}
	}
}

// A request at a limit succeeds. One just beyond it, and one ten times as large, is refused with a message that names the
// limit. All the while the system caps the memory and the processor time of each process, and ends one that takes more.
func TestLimits(t *testing.T) {
	slow.Skip(t)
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
		dir, name, _ := strings.Cut(l.provedBy, " ")
		if !declaresTest(t, "../../../"+dir, name) {
			t.Errorf("there is no test %q", l.provedBy)
		}
		return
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

// declaresTest reports whether a test file in dir declares the test.
func declaresTest(t *testing.T, dir, name string) bool {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, "*_test.go")) // the pattern is valid
	return slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(text), "\nfunc "+name+"(")
	})
}

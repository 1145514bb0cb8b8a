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

	"dmalloc/message"
)

// limit is one row of the table in docs/reference/limits.md.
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
	const file = "../../../docs/reference/limits.md"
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
		"message MaxCells",                                                  // the resolution of a layout, whose cells grow with the company
		"message MaxNameChecks",                                             // as many as a transaction can use
		"message MaxWeight", "message MaxPartItems", "message MaxPartBytes", // beyond the guaranteed size of a transaction
		"message MaxNameBatch",   // a page of a listing
		"message MaxElements",    // the client splits a larger batch
		"message MaxItems",       // one step of a long task, such as a move of keys
		"message MaxListedNames", // the part of the index of names that clients cache
		"client MaxLockList",     // a page of a listing
		"client MaxTableList",    // a page of a listing, which says where the next one begins
	}
	listed := map[string]bool{}
	for _, a := range areas() {
		for _, l := range a.limits {
			listed[l.source] = true
		}
	}
	for _, dir := range []string{"message", "client", "internal/core/documents/document", "internal/core/faults", "internal/core/tables"} {
		for _, name := range packageOf(t, dir).Scope().Names() {
			if source := dir + " " + name; strings.HasPrefix(name, "Max") && !listed[source] && !slices.Contains(hidden, source) {
				t.Errorf("%s has no row in areas()", source)
			}
		}
	}
}

// A limit that TestLimits cannot reach names the test that does.
func TestOtherLimitsHaveTests(t *testing.T) {
	for _, a := range areas() {
		for _, l := range a.limits {
			if dir, name, _ := strings.Cut(l.provedBy, " "); l.try == nil && !declaresTest(t, "../../../"+dir, name) {
				t.Errorf("%s: there is no test %q", l.what, l.provedBy)
			}
		}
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

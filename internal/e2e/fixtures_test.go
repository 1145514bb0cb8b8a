package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// restoreFixture verifies the snapshot file of a release, and starts a new cluster from it.
func restoreFixture(t *testing.T, fixture, snapshot string) *live {
	t.Helper()
	file, err := filepath.Abs(fixture + ".snap")
	if err != nil {
		t.Fatal(err)
	}
	expectOutput(t, []string{"verify", file}, snapshot)
	return start(t, "-n", "3", "--memory", "24MiB", "--restore", file)
}

// expectAllocations reads the named allocations of one generation of a fixture.
func expectAllocations(t *testing.T, l *live, heap *client.Heap, prefix string, contents map[string]string) {
	t.Helper()
	for address, want := range contents {
		if got := l.must(fmt.Sprintf("r %s-%s %d", prefix, address, len(want))).Data; string(got) != want {
			t.Errorf("%s-%s has %q, want %q", prefix, address, got, want)
		}
	}
	if a, err := heap.Named(t.Context(), prefix+"-freed"); err == nil {
		t.Errorf("the name %s-freed outlived its allocation %s", prefix, a)
	}
}

// expectDocuments reads the documents of one generation of a fixture.
func expectDocuments(t *testing.T, heap *client.Heap, prefix string, texts map[string]string) {
	t.Helper()
	for name, want := range texts {
		if d, _, err := heap.Document(t.Context(), prefix+"-"+name); err != nil || len(d.Entries) != 1 || !strings.Contains(string(d.Entries[0].Body), want) {
			t.Errorf("%s-%s is %+v (error %v), want one entry with %q", prefix, name, d, err, want)
		}
	}
}

func expectRegister(t *testing.T, heap *client.Heap, register uint64, want string) {
	t.Helper()
	if r, err := heap.ReadRegister(t.Context(), register); err != nil || string(r.Value) != want {
		t.Errorf("register %d has %q (error %v), want %q", register, r.Value, err, want)
	}
}

// expectDeadline checks a stored deadline on any date. lookUp returns the time that is left, or Missing after the deadline.
func expectDeadline(t *testing.T, what string, unix int64, lookUp func() (time.Duration, error)) {
	t.Helper()
	deadline, before := time.Unix(unix, 0), time.Now()
	left, err := lookUp()
	after := time.Now()
	const rounding = 2 * time.Second
	if message.CodeOf(err) == message.Missing && after.Add(rounding).After(deadline) {
		return
	}
	if err != nil || deadline.Before(before.Add(left-rounding)) || deadline.After(after.Add(left+rounding)) {
		t.Errorf("%s has %v left (error %v), but its deadline was %v", what, left, err, deadline)
	}
}

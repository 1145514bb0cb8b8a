package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// expectOutput runs the program, which must succeed and print each of the wanted texts.
func expectOutput(t *testing.T, args []string, want ...string) string {
	t.Helper()
	out, err := exec.Command(binary, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	for _, w := range want {
		if !strings.Contains(string(out), w) {
			t.Errorf("%q: %q is missing in\n%s", args, w, out)
		}
	}
	return string(out)
}

// expectPrinted runs a command of the shell, which must succeed and print each of the wanted texts in its JSON.
func expectPrinted(t *testing.T, l *live, line string, want ...string) {
	t.Helper()
	l.must(line)
	for _, w := range want {
		if !strings.Contains(l.out.Text(), w) {
			t.Errorf("%s: %q is missing in %s", line, w, l.out.Text())
		}
	}
}

// expectMissing runs a command of the shell that must not find its key or table.
func expectMissing(t *testing.T, l *live, line string) {
	t.Helper()
	if a := l.do("%s", line); a.Error.Code != "missing" {
		t.Errorf("%s printed %s, want the error missing", line, l.out.Text())
	}
}

// expectBytes reads memory at an address or a name.
func expectBytes(t *testing.T, l *live, address, want string) {
	t.Helper()
	if got := l.must(fmt.Sprintf("r %s %d", address, len(want))).Data; string(got) != want {
		t.Errorf("%s has %q, want %q", address, got, want)
	}
}

// expectAllocations reads the named allocations of one generation of a fixture.
func expectAllocations(t *testing.T, l *live, heap *client.Heap, prefix string, contents map[string]string) {
	t.Helper()
	for address, want := range contents {
		expectBytes(t, l, prefix+"-"+address, want)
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

package lockdrill

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

func wantFinding(t *testing.T, found []history.Finding, want string) {
	t.Helper()
	if (want == "") != (found == nil) || !strings.Contains(fmt.Sprint(found), want) {
		t.Errorf("found %v, want %q", found, want)
	}
}

// LOCKDRILL1, LOCKDRILL2
func TestHistories(t *testing.T) {
	for _, c := range []struct{ name, lock, events, want string }{
		{"turns", mutex, "0 enter,0 hold,0 leave,1 enter,1 leave", ""},
		{"a holder dies", mutex, "0 enter,0 hold,1 inherit,1 leave", ""},
		{"a flock holder dies", flock, "0 enter,1 enter,1 leave", ""},
		{"a death is not reported", mutex, "0 enter,1 enter", "did not get EOWNERDEAD"},
		{"a holder is not fenced", mutex, "0 enter,1 inherit,1 leave,0 hold", "program 0 on node 0 still held the lock after program 1"},
		{"two holders", flock, "0 enter,1 enter,0 leave,1 leave", "still held the lock"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &Workload{checker: checker{holders: map[string]*program{}}, programs: []*program{{lock: c.lock}, {id: 1, lock: c.lock}}, finishing: true}
			for line := range strings.SplitSeq(c.events, ",") {
				w.handle(line)
			}
			wantFinding(t, w.found, c.want)
		})
	}
}

// LOCKDRILL4
func TestReasons(t *testing.T) {
	for stderr, want := range map[string]string{
		"dmalloc: killing this program: it holds a lock\n":         "",
		"dmalloc: the page is lost\nSIGBUS: bus error\n":           "",
		"cannot lock: state not recoverable\n":                     "did not say why",
		"dmalloc: each robust mutex will return EOWNERDEAD once\n": "did not say why",
		"": "did not say why",
	} {
		var c checker
		c.failed(&program{}, errors.New("signal: killed"), stderr)
		wantFinding(t, c.found, want)
	}
}

// LOCKDRILL3
func TestWaiterThatNeverWakes(t *testing.T) {
	w := &Workload{nodes: []message.NodeID{0}, command: func(args ...string) *exec.Cmd {
		if args[2] == mutex {
			return exec.Command("sleep", "600")
		}
		return exec.Command("true")
	}}
	if err := w.start(t.Context(), 1, 1); err != nil {
		t.Fatal(err)
	}
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	_, found := w.Finish(expired)
	wantFinding(t, found, "stuck: mutex: program")
}

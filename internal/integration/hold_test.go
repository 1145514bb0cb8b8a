package integration_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// These tests check what the rest of the product says during `raft hold` (HOLD1 to HOLD3). stepping_test.go has the steps themselves.

// withHoldableData runs a test on three nodes. Node 1 leads the directory and company 1, which has the allocation foo and the table a.
func withHoldableData(t *testing.T, test func(*testing.T, *shellLauncher)) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1))
		for _, line := range []string{"lead all 1", "m 100 as foo", "kv table a text any", "kv put a k 1"} {
			l.do(line)
		}
		test(t, l)
	})
}

// failsPromptly checks the error of the last command of a script, in a shell whose user has not chosen a timeout.
func failsPromptly(t *testing.T, l *shellLauncher, script string, code message.Code, texts ...string) {
	t.Helper()
	o := l.options()
	o.Output = "json"
	o.AdaptTimeout = func() time.Duration { return time.Minute }

	begin := time.Now()
	said := shellTranscript(t, o, script)
	if took := time.Since(begin); took > 3*time.Second {
		t.Errorf("%q took %v of virtual time, want no wait for the hold", script, took)
	}
	wantTexts(t, script, said, append(texts, `"code":"`+code.String()+`"`, "`raft release`", "!revive")...)
}

func TestLeaderlessHoldIsExplained(t *testing.T) {
	const address = "0x500000001000"
	for _, tt := range []struct {
		company message.CompanyID
		lines   []string
		path    string
	}{
		{1, []string{
			"t", "d net", "d " + address, "r foo 2", "who foo", "w " + address + " 1 x", "m 8", "m 8 as bar", "f foo",
			"kv get a k", "kv put a k 2", "lock l", "locks", "leases", "snap",
		}, "/v1/allocations"},
		{0, []string{"name ls", "name rm foo", "m 8 as bar", "kv tables", "kv table b text any", "ns add n", "snap", "snap ls"}, "/v1/tables"},
	} {
		t.Run(tt.company.Name(), func(t *testing.T) {
			withHoldableData(t, func(t *testing.T, l *shellLauncher) {
				server := newHTTPServer(t, l, httpHeap{l.conn.Heap}, 0)
				l.do("raft hold " + tt.company.String())
				l.do("kill 1")
				want := tt.company.Name() + " is held, and has no reachable leader"
				for _, line := range tt.lines {
					failsPromptly(t, l, line, message.Unavailable, want, "`raft timeout NODE`")
				}

				w := server.ask("GET", tt.path, "")
				if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), want) {
					t.Errorf("GET %s = %d %s, want 503 and %q", tt.path, w.Code, w.Body, want)
				}
			})
		})
	}
}

func TestHoldOverHTTP(t *testing.T) {
	withHoldableData(t, func(t *testing.T, l *shellLauncher) {
		s := newHTTPServer(t, l, httpHeap{l.conn.Heap}, 0)
		check := func(method, query, body string, status int, waits bool, text string) {
			t.Helper()
			begin := time.Now()
			w := s.ask(method, "/v1/memory/0x500000001000"+query, body)
			waited := time.Since(begin) > 3*time.Second
			if w.Code != status || waited != waits || !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s %s = %d %s, waited: %v; want %d %q, waited: %v", method, query, w.Code, w.Body, waited, status, text, waits)
			}
		}

		l.do("raft hold 1")
		check("PUT", "", "x", http.StatusServiceUnavailable, true, "company 1 is held, so its leader cannot finish the request yet; the outcome is unknown")
		l.do("kill 1")
		check("GET", "?size=1", "", http.StatusServiceUnavailable, false, "company 1 is held, and has no reachable leader; nothing was read")
		check("GET", "?size=1&timeout=10s", "", http.StatusServiceUnavailable, true, "company 1 is held")
	})
}

// A Go client waits until its deadline as always, but is told why long before that.
func TestHoldInTheClient(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		x := holdCompany(t)
		write := func(text string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(x.ctx, 20*time.Second)
			defer cancel()
			begin := time.Now()
			var notices []string
			x.h.SetNotice(func(notice string) {
				if time.Since(begin) < 2*time.Second {
					notices = append(notices, notice)
				}
			})

			err := writeText(ctx, x.h, "again", x.block)
			if message.CodeOf(err) != message.Unavailable || ctx.Err() == nil {
				t.Errorf("the write ended after %v with %v, want Unavailable at its deadline", time.Since(begin), err)
			}
			wantText(t, "the error", err, text, "`raft release`")
			wantText(t, "the early notices", strings.Join(notices, "\n"), "waiting, because "+text)
		}

		write("company 1 is held, so its leader cannot finish the request yet")
		x.Kill(0)
		write("company 1 is held, and has no reachable leader")
	})
}

// A change that cannot run in the background would block the shell that has to deliver its messages.
func TestHoldRefusesBlockingChanges(t *testing.T) {
	for company, lines := range map[message.CompanyID][]string{
		1: {"lock l", "snap", "name rm foo", "lease foo r", "begin\nw foo 1 x\ncommit"},
		0: {"name rm foo", "ns add n", "snap"},
	} {
		t.Run(company.Name(), func(t *testing.T) {
			withHoldableData(t, func(t *testing.T, l *shellLauncher) {
				l.do("raft hold " + company.String())
				look := "raft " + company.String() // this tells a script of the hold
				want := company.Name() + " is held, and this command cannot wait for your steps"
				for _, line := range lines {
					failsPromptly(t, l, look+"\n"+line, message.Unavailable, want)
				}
				if company == 0 {
					failsPromptly(t, l, look+"\nm 8 as bar", message.Timeout, want)
				}
				wantTexts(t, "after the refusals", shellTranscript(t, l.options(), look), "no message is pending")
			})
		})
	}
}

// A name needs a second entry, so the step that commits the first leaves the command pending, and a later step prints its address.
func TestHoldStepsANamedAllocation(t *testing.T) {
	withHoldableData(t, func(t *testing.T, l *shellLauncher) {
		o := l.options()
		o.Output = "table"
		furtherSteps := strings.Repeat("raft step\n", 20) // more than there will be messages
		said := shellTranscript(t, o, "raft hold 1\nm 16 as bar\nraft step 1-4\n"+furtherSteps+"d _")

		first, rest, _ := strings.Cut(said, "> raft step\n")
		wantTexts(t, "the first steps", first, "is committed, but the command needs more steps", "!`m 16 as bar`: 0x")
		wantTexts(t, "the further steps", rest, "`m 16 as bar`: 0x", ": 16 bytes", "!canceled", "!unknown")
	})
}

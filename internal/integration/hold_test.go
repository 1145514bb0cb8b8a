package integration_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/command/hold"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// These tests check what the rest of the product says during `raft hold` (HOLD1 to HOLD3). stepping_test.go has the steps themselves.

const (
	holdTimeout = 10 * time.Second // of the shells in these tests
	listingWait = holdTimeout / 2  // a listing or a snapshot keeps some of its time for the other companies
)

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

// atPrompt runs lines as if they were typed at the prompt, and returns their JSON. A shell that really reads from a terminal would
// stop virtual time, so it passes the context that such a shell gives to its commands.
func atPrompt(t *testing.T, l *shellLauncher, lines string) string {
	ctx, end := hold.Impatient(t.Context())
	defer end()
	out, _ := runJSON(ctx, l, lines)
	return out
}

// runJSON runs a script in a shell whose user has not chosen a timeout. It returns the JSON and the exit status.
func runJSON(ctx context.Context, l *shellLauncher, script string) (string, int) {
	var out shellBuffer
	o := l.options()
	o.Output = "json"
	o.AdaptTimeout = func() time.Duration { return holdTimeout }
	o.In = strings.NewReader(script + "\n")
	o.Out = &out
	o.Err = io.Discard
	status := repl.Run(ctx, o)
	return out.take(), status
}

// failsPromptly checks the error of the last of some lines that are typed at the prompt.
func failsPromptly(t *testing.T, l *shellLauncher, lines string, code message.Code, texts ...string) {
	t.Helper()
	begin := time.Now()
	said := atPrompt(t, l, lines)
	if took := time.Since(begin); took > 3*time.Second {
		t.Errorf("%q took %v of virtual time, want no wait for the hold", lines, took)
	}
	wantTexts(t, lines, said, append(texts, `"code":"`+code.String()+`"`, "`raft release`", "!revive")...)
}

// failsAtTimeout checks the error of the last command of a script.
func failsAtTimeout(t *testing.T, l *shellLauncher, script string, code message.Code, texts ...string) {
	t.Helper()
	begin := time.Now()
	said, _ := runJSON(t.Context(), l, script)
	if took := time.Since(begin); took < listingWait {
		t.Errorf("%q took %v of virtual time, want it to wait for at least %v", script, took, listingWait)
	}
	wantTexts(t, script, said, append(texts, `"code":"`+code.String()+`"`, "`raft release`", "!revive")...)
}

func TestLeaderlessHoldIsExplained(t *testing.T) {
	slow.Thorough(t)
	for _, tt := range []struct {
		company message.CompanyID
		lines   []string
		path    string
	}{
		{1, []string{
			"t", "d net", "d " + shellFirst, "r foo 2", "who foo", "w " + shellFirst + " 1 x", "m 8", "m 8 as bar", "f foo",
			"kv get a k", "kv put a k 2", "lock l", "locks", "leases", "snap",
		}, "/v1/allocations"},
		{0, []string{"name ls", "name rm foo", "m 8 as bar", "kv tables", "kv table b text any", "ns add n", "snap", "snap ls"}, "/v1/tables"},
	} {
		t.Run(tt.company.Name(), func(t *testing.T) {
			withHoldableData(t, func(t *testing.T, l *shellLauncher) {
				server := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
				l.do("raft hold " + tt.company.String())
				l.do("kill 1")
				want := tt.company.Name() + " is held, and has no reachable leader"
				for _, line := range tt.lines {
					failsPromptly(t, l, line, message.Unavailable, want, "`raft timeout NODE`")
					failsAtTimeout(t, l, line, message.Unavailable, want, "`raft timeout NODE`")
				}

				w := server.ask("GET", tt.path, "")
				if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), want) {
					t.Errorf("GET %s = %d %s, want 503 and %q", tt.path, w.Code, w.Body, want)
				}
			})
		})
	}
}

// duringHold calls request while a company is held, and ends the hold well before the request's timeout. If leaderless is set,
// the company's leader is dead.
func duringHold(l *shellLauncher, company message.CompanyID, leaderless bool, request func()) {
	l.do("raft hold " + company.String())
	if leaderless {
		l.do("kill 1")
	}

	var user sync.WaitGroup
	user.Go(func() { l.do("sleep 2500ms; raft release") })
	request()
	user.Wait()
}

func TestScriptsWaitOutAHold(t *testing.T) {
	slow.Thorough(t)
	for _, tt := range []struct {
		company    message.CompanyID
		leaderless bool
		script     string
	}{
		{1, true, "r foo 2"},
		{1, true, "w " + shellFirst + " 1 x"},
		{1, true, "m 8"},
		{1, true, "t"},
		{0, true, "name ls"},

		// The command `raft` tells these scripts of the hold.
		{1, true, "raft 1; r foo 2"},
		{1, false, "raft 1; lock l"},
		{1, false, "raft 1; begin; f foo; commit"},
		{0, false, "raft 0; m 8 as bar"},
	} {
		t.Run(tt.script, func(t *testing.T) {
			withHoldableData(t, func(t *testing.T, l *shellLauncher) {
				duringHold(l, tt.company, tt.leaderless, func() {
					if out, status := runJSON(t.Context(), l, tt.script); status != repl.ExitOK {
						t.Errorf("the script exits with %d, want it to succeed after the hold:\n%s", status, out)
					}
				})
			})
		})
	}
}

// A script that knows of the hold does not wait with a change that it could leave pending. The codes are those of the first release.
func TestLeaderlessHoldRefusesPendingWrites(t *testing.T) {
	withHoldableData(t, func(t *testing.T, l *shellLauncher) {
		l.do("raft hold 1; kill 1")
		for line, code := range map[string]message.Code{"m 8": message.OutOfMemory, "f " + shellFirst: message.Unavailable} {
			said, _ := runJSON(t.Context(), l, "raft 1; "+line)
			wantTexts(t, line, said, `"code":"`+code.String()+`"`, "company 1 is held, and has no reachable leader")
		}
	})
}

func TestHTTPWaitsOutAHold(t *testing.T) {
	for _, tt := range []struct{ method, path, body string }{
		{"GET", "/v1/memory/" + shellFirst + "?size=1", ""},
		{"PUT", "/v1/memory/" + shellFirst, "x"},
		{"GET", "/v1/allocations", ""},
	} {
		t.Run(tt.method+" "+tt.path, func(t *testing.T) {
			withHoldableData(t, func(t *testing.T, l *shellLauncher) {
				s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
				duringHold(l, 1, true, func() {
					if w := s.ask(tt.method, tt.path, tt.body); w.Code >= 300 {
						t.Errorf("the reply is %d %s, want success after the hold", w.Code, w.Body)
					}
				})
			})
		})
	}
}

func TestHoldOverHTTP(t *testing.T) {
	withHoldableData(t, func(t *testing.T, l *shellLauncher) {
		s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		timesOut := func(method, query, body, text string) {
			t.Helper()
			begin := time.Now()
			w := s.ask(method, "/v1/memory/"+shellFirst+query, body)
			took := time.Since(begin)
			if w.Code != http.StatusServiceUnavailable || took < 3*time.Second || !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s %s = %d %s after %v, want 503 and %q at its timeout", method, query, w.Code, w.Body, took, text)
			}
		}

		l.do("raft hold 1")
		timesOut("PUT", "", "x", "company 1 is held, so its leader cannot finish the request yet; the outcome is unknown")
		l.do("kill 1")
		timesOut("GET", "?size=1", "", "company 1 is held, and has no reachable leader; nothing was read")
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

func TestConcurrentRequestsGiveOneNoticeOfAHold(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		x := holdCompany(t)
		var notices atomic.Int32
		x.h.SetNotice(func(notice string) {
			if strings.Contains(notice, "is held") {
				notices.Add(1)
			}
		})

		ctx, cancel := context.WithTimeout(x.ctx, holdTimeout)
		defer cancel()
		var writers sync.WaitGroup
		for range 10 {
			writers.Go(func() { _ = writeText(ctx, x.h, "again", x.block) }) // TestHoldInTheClient checks the error
		}
		writers.Wait()
		if n := notices.Load(); n != 1 {
			t.Errorf("10 waiting writes gave %d notices of the hold, want 1", n)
		}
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

// A refused commit must leave nothing behind: no doubt about its outcome, and no prepared part in another company.
func TestHoldRefusesACommitAsAWhole(t *testing.T) {
	for held, other := range map[string]string{"1": "two", "2": "one"} { // company 1 is the home of the transaction
		t.Run("company "+held, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				l := newShellLauncher(t, 3, testcluster.Companies(2))
				testcluster.Must[message.Allocation](t)(l.conn.MallocIn(t.Context(), 1, 8, "one"))
				testcluster.Must[message.Allocation](t)(l.conn.MallocIn(t.Context(), 2, 8, "two"))
				refused := "raft hold " + held + "\nbegin\nw one 1 x\nw two 1 x\ncommit\n"

				said := atPrompt(t, l, refused+"abort\nw "+other+" 1 y\nraft release")
				wantTexts(t, "abort", said, "cannot wait for your steps", `{"cmd":"abort","ok":true`, `!{"cmd":"w","ok":false`)
				said = atPrompt(t, l, refused+"raft release\ncommit")
				wantTexts(t, "a second commit", said, "cannot wait for your steps", `{"cmd":"commit","ok":true,"changes":2`)
			})
		})
	}
}

func TestViewsNameAHold(t *testing.T) {
	withHoldableData(t, func(t *testing.T, l *shellLauncher) {
		server := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		l.do("raft hold 1; kill 1; sleep 3s")
		o := l.options()
		o.Output = "table"
		for line, want := range map[string]string{
			"log 1":      "company 1 is held, and has no reachable leader; showing the copy of node 0",
			"top --once": "held, no leader",
		} {
			wantTexts(t, line, shellTranscript(t, o, line), want)
		}

		w := server.ask("GET", "/v1/graph.dot?what=allocations", "")
		wantTexts(t, "the graph", w.Body.String(), "company 1: held")
	})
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

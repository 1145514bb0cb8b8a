package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// traceShell runs scripts on a cluster of three nodes, in which node 0 leads.
type traceShell struct {
	*shellLauncher
	t *testing.T
}

func newTraceShell(t *testing.T, options ...testcluster.Option) traceShell {
	s := traceShell{newShellLauncher(t, 3, options...), t}
	s.run("table", "lead all 0\nm 100\nsleep 0.2")
	return s
}

const traceAddress = "0x500000001000"

func (s traceShell) run(output, script string) string {
	var out shellBuffer
	o := s.options()
	o.Output, o.Yes, o.In, o.Out, o.Err = output, true, strings.NewReader(strings.ReplaceAll(script, " _", " "+traceAddress)), &out, &out
	o.Dialer = func(_ context.Context, n message.NodeID) (api.Heap, func(), error) {
		return s.Dial(n).Heap, func() {}, nil
	}
	repl.Run(s.t.Context(), o)
	return out.take()
}

type tracedResult struct {
	OK     bool
	Events []struct {
		MS       float64
		Node, To any
		Kind     string
		Company  *int
		Index    uint64
		Dropped  bool
		Text     string
	}
	Missing []int  `json:"trace_missing"`
	story   string // a line for each event, such as "0>1 append: append entry 9 (term 2)"
}

// trace returns the result of the last command of a script.
func (s traceShell) trace(script string) (r tracedResult) {
	s.t.Helper()
	out := s.run("json", script)
	lines := slices.DeleteFunc(strings.Split(out, "\n"), func(l string) bool { return !strings.HasPrefix(l, "{") })
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &r); err != nil {
		s.t.Fatal(err, out)
	}
	for i, e := range r.Events {
		if i > 0 && e.MS < r.Events[i-1].MS {
			s.t.Errorf("time runs backward at event %d: %s", i, out)
		}
		r.story += fmt.Sprint(e.Node)
		if e.To != nil {
			r.story += fmt.Sprint(">", e.To)
		}
		r.story += " " + e.Kind + ": " + e.Text + map[bool]string{true: " DROPPED"}[e.Dropped] + "\n"
	}
	return r
}

// expect checks that lines of the story begin with the patterns, in this order.
func (s traceShell) expect(r tracedResult, patterns ...string) {
	s.t.Helper()
	rest := r.story
	for _, p := range patterns {
		at := regexp.MustCompile("(?m)^" + p).FindStringIndex(rest)
		if at == nil {
			s.t.Fatalf("no %q at its place in\n%s", p, r.story)
		}
		rest = rest[at[1]:]
	}
}

func TestTraceWriteAndRead(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := newTraceShell(t, testcluster.Companies(2))
		ctx, stop := context.WithCancel(t.Context())
		busy := make(chan struct{})
		go func() { // another client, in both companies
			defer close(busy)
			for other := s.Dial(1); ctx.Err() == nil; time.Sleep(3 * time.Millisecond) {
				_, _ = other.Malloc(ctx, 1<<16)
			}
		}()
		r := s.trace("trace w _ 6 secret")
		stop()
		<-busy
		s.expect(r, "shell>0 request: WRITE 6 bytes at "+traceAddress, "0>[12] append", "[12] sync", "[12]>0 ack", "0 commit: .* by [23] of 3 owners", "0 apply", "0>shell reply")
		s.expect(r, "1 sync", "1 apply")
		s.expect(r, "2 sync", "2 apply")
		for _, e := range r.Events {
			if e.Company == nil || *e.Company != 1 || e.Kind == "heartbeat" || strings.Contains(e.Text, "secret") {
				t.Errorf("%+v is in\n%s", e, r.story)
			}
		}
		if !r.OK || len(r.Missing) > 0 || strings.Count(r.story, " request:") != 1 || strings.Count(r.story, " reply:") != 1 {
			t.Errorf("%+v", r)
		}

		time.Sleep(time.Second)
		s.expect(s.trace("trace r _ 6"), "shell>0 request: READ", "0>[12] confirm", "[12]>0 confirm_ack", "0 read: .*majority", "0>shell reply")
		if r = s.trace("r _ 6\ntrace r _ 6"); len(r.Events) != 3 {
			t.Errorf("a read under the lease:\n%s", r.story)
		}
		s.expect(r, "shell>0 request: READ", "0 read: .*leader lease", "0>shell reply")

		time.Sleep(7 * time.Second)
		for id, n := range s.Nodes {
			if testcluster.Private[*recorder.Recorder](n).On() {
				t.Errorf("node %s still records", id)
			}
		}
	})
}

func TestTraceElectionAndCatchUp(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		s := newTraceShell(t, testcluster.Companies(1))
		r := s.trace("lead all -\ntrace kill 0")
		s.expect(r, "[12] disconnect", "[12] timeout", "[12]>[12] prevote:", "[12]>[12] prevote_reply: grant", "[12]>[12] vote:", "[12] sync_vote", "[12]>[12] vote_reply: grant",
			"[12] leader: become", "[12]>[12] append: .*no-op", "[12] commit", "[12] apply: .*TERM")
		if !slices.Equal(r.Missing, []int{0}) || strings.Contains(r.story, "request: ") {
			t.Errorf("missing %v in\n%s", r.Missing, r.story)
		}
		r = s.trace("w _ 2 hi\ntrace revive 0")
		if s.expect(r, "0 start", "[12]>0 append: append", "0 sync", "0>[12] ack"); len(r.Missing) > 0 {
			t.Errorf("missing %v", r.Missing)
		}

		s.run("table", "kill 0\nm 1MiB")
		big := testcluster.Must[message.Allocation](t)(s.conn.Malloc(t.Context(), 1<<20))
		for range 200 { // more than the log keeps
			testcluster.Must[client.Written](t)(s.conn.Write(t.Context(), make([]byte, 1<<20), big.Address))
			time.Sleep(100 * time.Millisecond)
		}
		s.expect(s.trace("trace revive 0"), "0 start", "[12]>0 snapshot", "0 restore")
	})
}

func TestTraceAcrossPartition(t *testing.T) {
	for name, topology := range map[string][]message.Edge{"direct": nil, "topology": {{A: 0, B: 1}, {A: 0, B: 2}, {A: 1, B: 2}}} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			s := newTraceShell(t, testcluster.Companies(1), func(s *message.Settings) { s.Topology = topology })
			r := s.trace("lead all -\ntrace partition 0|1,2")
			s.expect(r, "0 step_down")
			s.expect(r, "[12]>0 prevote: .*DROPPED", "[12] leader: become")
			if len(r.Missing) > 0 {
				t.Errorf("missing %v in\n%s", r.Missing, r.story)
			}
			s.expect(s.trace("trace heal"), "[12]>0 append", "0 sync", "0 apply")
		})
	}
}

func TestTraceOfFailedWriteShowsDrops(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := newTraceShell(t, testcluster.Companies(1))
		r := s.trace("drop 0 1 100%\ndrop 0 2 100%\ndrop 1 2 100%\ntrace w _ 2 hi")
		if s.expect(r, "shell>0 request: WRITE", "0>1 append: append .*DROPPED"); r.OK || strings.Contains(r.story, " commit:") {
			t.Errorf("%+v", r)
		}
	})
}

func TestTraceShowsOverwrittenEntry(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := newTraceShell(t, testcluster.Companies(1))
		r := s.trace("lead all -\npartition 0|1,2\ntrace on 0 w _ 2 hi")
		if s.expect(r, "shell>0 request: WRITE", "0 sync", "0 step_down"); strings.Contains(r.story, "LOG") {
			t.Errorf("the trace shows the query that explains the error:\n%s", r.story)
		}
		s.expect(s.trace("w _ 2 ok\ntrace heal"), "[12]>0 append", "0 sync: .*overwriting its own entry", "0 commit: learn")
		if out := s.run("table", "on 0 trace r _ 2"); !strings.Contains(out, "put `trace` first") {
			t.Error(out)
		}
	})
}

func TestTracePhasesAndRecall(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := newTraceShell(t, testcluster.Companies(2))
		s.expect(s.trace("trace reg w 1 hello"), "shell>. request: phase 1", ".>shell reply: .*tag", "shell>. request: phase 2", ".>shell reply: .*stored")

		script := "kv table t text any\nbegin\n"
		for i := range 16 {
			script += fmt.Sprintf("kv put t k%d 1\n", i)
		}
		s.expect(s.trace(script+"trace commit"), "shell>0 request: phase 1: PREPARE", "0 apply: .*PREPARE", "shell>0 request: decide", "0 apply: .*CHANGE",
			"shell>0 request: phase 2", "0 apply: .*COMMIT PREPARED")

		testcluster.Must[message.Lease](t)(s.Dial(2).Lease(t.Context(), message.HeapBase+0x1000, "r", 30*time.Second))
		s.expect(s.trace("trace w _ 2 hi"), "shell>0 request: WRITE", "0>2 request: recall the lease", "2>0 reply: give up", "0 apply: .*WRITE", "0>shell reply")
	})
}

func TestTraceTextAndGraph(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s, file := newTraceShell(t, testcluster.Companies(1)), t.TempDir()+"/trace.dot"
		if out := s.run("table", "graph "+file+" trace"); !strings.Contains(out, "no trace") {
			t.Error(out)
		}
		out := s.run("table", "alias put = w _ 6 secret\ntrace put\ntrace on; r _ 6\ntrace off; r _ 6\ntrace m 1; m 2\ntrace put\ngraph "+file+" trace")
		if strings.Count(out, "shell -> n0") != 4 || strings.Count(out, "WRITE 6 bytes") != 2 || strings.Count(out, "READ 6 bytes") != 1 || strings.Count(out, "MALLOC 1 byte") != 1 {
			t.Error(out)
		}
		dot := string(testcluster.Must[[]byte](t)(os.ReadFile(file)))
		for _, want := range []string{"lane_shell", "lane_n0", "lane_n1", "lane_n2", "WRITE 6 bytes", "append entry"} {
			if !strings.Contains(dot, want) || strings.Contains(dot, "secret") {
				t.Fatalf("no %s in\n%s", want, dot)
			}
		}
	})
}

package repl

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

func TestTimeoutRestartsAfterAQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := stub.New()
		var out bytes.Buffer
		o, err := Options{Heap: f, Control: f, Out: &out, Err: &out}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s := newShell(o, newConsole(&out, &out, nil, nil))
		s.Ask = func(string) (string, error) {
			time.Sleep(time.Minute)
			return "yes", nil
		}
		var left time.Duration
		cmd, _ := parse("pause 0")
		verb := *cmd.Verb
		verb.Run = func(s *Shell, c *Call) (Result, error) {
			err := s.Confirm(c, "Are you sure?")
			begin := time.Now()
			<-c.Ctx.Done()
			left = time.Since(begin)
			return Result{}, err
		}
		cmd.Verb = &verb
		s.runCommand(context.Background(), cmd, time.Now())
		if left != s.Timeout || s.failed {
			t.Errorf("the command had %s after the answer, want %s:\n%s", left, s.Timeout, &out)
		}
	})
}

// A node's number need not match its host's name, so the question shows both.
func TestRemovalAsksWithTheAddress(t *testing.T) {
	for _, line := range []string{"node remove 2", "node remove pod-1"} {
		f := stub.New()
		f.Metadata.Nodes[2].Address = "pod-1.svc:7000"
		var out bytes.Buffer
		o, err := Options{Heap: f, Control: f, Out: &out, Err: &out}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s := newShell(o, newConsole(&out, &out, nil, nil))
		s.Ask = func(string) (string, error) { return "no", nil }

		cmd, _ := parse(line)
		s.runCommand(context.Background(), cmd, time.Now())
		for _, want := range []string{"remove node 2 at pod-1.svc:7000", "nothing was changed"} {
			if !bytes.Contains(out.Bytes(), []byte(want)) {
				t.Errorf("%s: want %q in:\n%s", line, want, &out)
			}
		}
	}
}

// doubtful is a transaction whose first commit has an unknown outcome.
type doubtful struct {
	Transaction
	tried bool
}

func (d *doubtful) Commit(ctx context.Context) (client.Committed, error) {
	if d.tried {
		return d.Transaction.Commit(ctx)
	}
	d.tried = true
	return client.Committed{}, message.Errorf(message.Unavailable, "the outcome is unknown")
}

// The first attempt may have committed, so a later failure leaves nothing to confirm or to abort.
func TestCommitInDoubtIsRetriedAfterAFailure(t *testing.T) {
	for _, ask := range []func(string) (string, error){nil, func(string) (string, error) { return "no", nil }} {
		f, printed := stub.New(), new(bytes.Buffer)
		begin := func(context.Context) (Transaction, error) { return &doubtful{Transaction: f.Transaction()}, nil }
		s := newShell(Options{Heap: f, Begin: begin, Output: "table", Timeout: time.Minute, now: steppingClock()}, newConsole(printed, printed, nil, nil))
		s.Ask = ask
		for _, line := range []string{"m 8", "begin", "w _ 1 a", "commit", "mistake", "commit"} {
			s.runLine(t.Context(), line)
		}
		if got := printed.String(); s.Tx != nil || strings.Contains(got, "nothing was changed") || !strings.Contains(got, "committed:") {
			t.Error(got)
		}
	}
}

// refused is a transaction whose first commit fails without effect, so that it takes further changes.
type refused struct{ doubtful }

func (*refused) Tx(context.Context) (*client.Tx, error) { return new(client.Tx), nil }

func TestFailureAfterARefusedCommitAbortsAScript(t *testing.T) {
	f, printed := stub.New(), new(bytes.Buffer)
	begin := func(context.Context) (Transaction, error) {
		return &refused{doubtful{Transaction: f.Transaction()}}, nil
	}
	s := newShell(Options{Heap: f, Begin: begin, Output: "table", Timeout: time.Minute, now: steppingClock()}, newConsole(printed, printed, nil, nil))
	for _, line := range []string{"m 8", "begin", "commit", "w _ 1 a", "mistake", "commit"} {
		s.runLine(t.Context(), line)
	}
	if got := printed.String(); s.Tx != nil || !strings.Contains(got, "aborted because mistake failed") {
		t.Error(got)
	}
}

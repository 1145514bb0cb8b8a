package repl

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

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

package repl

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// jobRecorder accepts every job.
type jobRecorder struct {
	*stub.Cluster
	asked message.JobRequest
}

func (f *jobRecorder) RunJob(_ context.Context, q message.JobRequest) (message.JobResult, error) {
	f.asked = q
	return message.JobResult{Result: []byte("0")}, nil
}

// What a job is asked for arrives as it was typed.
func TestJobRequest(t *testing.T) {
	f := &jobRecorder{Cluster: stub.New()}
	big := `{"x":"` + strings.Repeat("y", message.MaxJobArgs) + `"}`
	for line, want := range map[string]string{
		`job sum 1 reg:0x2 heap:0x500000001000`:           `{"job":"sum","addresses":[1,2,"0x500000001000"]}`,
		`job sum 18446744073709551615 reg:87960930226176`: `{"job":"sum","addresses":["18446744073709551615","reg:87960930226176"]}`,
		`job grep 1 --args  {"a": "b --args  c"} `:        `{"job":"grep","addresses":[1],"args":{"a":"b --args  c"}}`,
		`job grep 1 --args '{"a":"it''s"}'`:               `{"job":"grep","addresses":[1],"args":{"a":"it''s"}}`,
		`job sum 1 --args 'x'`:                            ``,
		`job grep 1 --args ` + big:                        ``,
		`job sum` + strings.Repeat(" 1", 1025):            ``,
		`job grep 1 --args "text"`:                        `{"job":"grep","addresses":[1],"args":"text"}`,
	} {
		f.asked = message.JobRequest{}
		status, _, errs := runOn(t, f, Options{In: strings.NewReader(line + "\n")})
		got := string(message.JSON(f.asked))
		if want == "" {
			want = string(message.JSON(message.JobRequest{}))
		} else if status != ExitOK {
			t.Errorf("%.80s: %s", line, errs)
		}
		if got != want {
			t.Errorf("%.80s: asked for %s, want %s", line, got, want)
		}
	}
}

// In -c a ';' ends the JSON, unless it stands in single quotes.
func TestJobArgsInCommands(t *testing.T) {
	f := &jobRecorder{Cluster: stub.New()}
	status, out, errs := runOn(t, f, Options{Commands: []string{`job grep 1 --args '{"a":"b;c"}'; echo on`}})
	if status != ExitOK || string(f.asked.Args) != `{"a":"b;c"}` || !strings.HasSuffix(out, "on\n") {
		t.Errorf("status %d, args %s, %s %s", status, f.asked.Args, out, errs)
	}
}

// A file that may not be is refused before anything is sent.
func TestLargeFiles(t *testing.T) {
	slow.Skip(t)
	t.Chdir(t.TempDir())
	for name, size := range map[string]int64{"value": message.MaxData, "value+1": message.MaxData + 1, "module": message.MaxJobModule, "module+1": message.MaxJobModule + 1} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(name, size); err != nil {
			t.Fatal(err)
		}
	}
	f := &jobRecorder{Cluster: stub.New()}
	status, _, errs := runOn(t, f, Options{Commands: []string{"reg load 1 value; job add a module"}})
	if status != ExitOK || len(f.RegisterValues[1]) != message.MaxData || len(f.Calls) != 1 {
		t.Errorf("the largest that may be: %s", errs)
	}
	text := strings.Repeat("x", message.MaxData)
	_, _, errs = runOn(t, f, Options{In: strings.NewReader("reg load 2 value+1\njob add b module+1\nreg w 3 " + text + "y\nreg w 4 " + text + "\n")})
	if len(f.RegisterValues) != 2 || len(f.RegisterValues[4]) != message.MaxData || len(f.Calls) != 1 || strings.Count(errs, "nothing was changed") != 3 {
		t.Errorf("%d registers, %d modules, said %s", len(f.RegisterValues), len(f.Calls), errs)
	}
}

// slowHeap takes an hour to move registers, or never begins.
type slowHeap struct {
	*stub.Cluster
	begins bool
}

func (s *slowHeap) SpreadRegisters(ctx context.Context, _ []message.NodeID, progress func(string)) error {
	if s.begins {
		progress("moving")
	}
	select {
	case <-time.After(time.Hour):
		return nil
	case <-ctx.Done():
		return message.Errorf(message.Timeout, "no answer")
	}
}

// A move has a command's time to begin, and then what it needs.
func TestSpreadTakesItsTime(t *testing.T) {
	for _, begins := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := &slowHeap{Cluster: stub.New(), begins: begins}
			var out, errs bytes.Buffer
			status := Run(t.Context(), Options{Heap: f, In: strings.NewReader(""), Out: &out, Err: &errs, Commands: []string{"reg spread 0 1"}})
			switch {
			case begins && (status != ExitOK || out.String() != "registers are stored on nodes 0,1\n" || !strings.Contains(errs.String(), "reg: moving")):
				t.Errorf("status %d: %s %s", status, out.String(), errs.String())
			case !begins && (status != ExitFailed || !strings.Contains(errs.String(), "did not start within 5s")):
				t.Errorf("status %d: %s %s", status, out.String(), errs.String())
			}
		})
	}
}

// A job's input that is not a number is an address like any other.
func TestJobInputs(t *testing.T) {
	run := func(input string) ([]message.JobAddress, string) {
		f := &jobRecorder{Cluster: stub.New()}
		_, out, _ := runOn(t, f, Options{Output: "json", Commands: []string{"m 100; job sum " + input}})
		return f.asked.Addresses, out
	}
	for in, want := range map[string]string{"7": "7", "0x500000001000": "0x500000001000", "reg:0x10": "16", "_": "0x500000001000", "heap:_+16": "0x500000001010",
		"0x500000001000+1": "0x500000001001"} {
		if got, out := run(in); len(got) != 1 || got[0].String() != want {
			t.Errorf("%s: %v, %s; want %s", in, got, out, want)
		}
	}
	for _, in := range []string{`""`, "x", "reg:_", "heap:", "heap:5", "page:5"} {
		if got, out := run(in); got != nil || !strings.Contains(out, `"code":"invalid_argument"`) {
			t.Errorf("%s: %v, %s", in, got, out)
		}
	}
}

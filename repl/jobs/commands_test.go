package jobs_test

import (
	"context"
	"strings"
	"testing"

	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/shelltest"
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
		status, _, errs := shelltest.Run(t, f, repl.Options{In: strings.NewReader(line + "\n")})
		got := string(message.JSON(f.asked))
		if want == "" {
			want = string(message.JSON(message.JobRequest{}))
		} else if status != repl.ExitOK {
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
	status, out, errs := shelltest.Run(t, f, repl.Options{Commands: []string{`job grep 1 --args '{"a":"b;c"}'; echo on`}})
	if status != repl.ExitOK || string(f.asked.Args) != `{"a":"b;c"}` || !strings.HasSuffix(out, "on\n") {
		t.Errorf("status %d, args %s, %s %s", status, f.asked.Args, out, errs)
	}
}

// A job's input that is not a number is an address like any other.
func TestJobInputs(t *testing.T) {
	run := func(input string) ([]message.JobAddress, string) {
		f := &jobRecorder{Cluster: stub.New()}
		_, out, _ := shelltest.Run(t, f, repl.Options{Output: "json", Commands: []string{"m 100; job sum " + input}})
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

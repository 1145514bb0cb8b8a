package repl

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// freeingStub can free.
type freeingStub struct{ *stub.Cluster }

func (f freeingStub) Free(_ context.Context, a message.Addr) error {
	delete(f.Allocs, a)
	return nil
}

func (f freeingStub) ReadBatch(_ context.Context, reads []client.Range) error {
	for _, r := range reads {
		copy(r.Data, f.Allocs[r.Address])
	}
	return nil
}

func TestAsksWhenAListingHasMovedTheLastAddress(t *testing.T) {
	const chosen, listed = message.Addr(0x500000001000), message.Addr(0x500000002000)
	for _, tt := range []struct {
		line, answer string // without an answer, it is a script
		questions    int
		freed        bool // the listed allocation
	}{
		{"t; f _", "no", 1, false},
		{"t; f _", "yes", 1, true},
		{"t; f _", "", 0, true},
		{"t; f _\nt; f _", "no", 2, false},
		{"t; add _ 1; f _", "yes", 1, true},
		{"d net; w _+1 1 x", "no", 1, false},
		{"t; cas _ 0 1", "no", 1, false},
		{"t; on 0 f _", "no", 1, false},
		{"watch --times 1 t\nf _", "no", 1, false},
		{"t; r _ 1; w 0x500000001000 1 _", "no", 0, false},
		{"t; name rm _", "no", 0, false},
		{"t 1; f _", "no", 0, false},
		{"t; d _; f _", "no", 0, true},
		{"set yes on; t; f _", "no", 0, true},
	} {
		f := freeingStub{stub.New()}
		f.Allocs[chosen], f.Allocs[listed] = make([]byte, 8), make([]byte, 8)
		var out, errs bytes.Buffer
		o, err := Options{Heap: f, Control: f, Out: &out, Err: &errs}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s, questions := newShell(o, newConsole(&out, &errs, nil, nil)), 0
		if tt.answer != "" {
			s.Ask = func(string) (string, error) { questions++; return tt.answer, nil }
		}
		s.SetLast(message.Handle{Address: chosen})
		for line := range strings.SplitSeq(tt.line, "\n") {
			s.runLine(t.Context(), line)
		}
		named := strings.Contains(errs.String(), chosen.String()) && strings.Contains(errs.String(), listed.String())
		if freed := f.Allocs[listed] == nil; questions != tt.questions || freed != tt.freed || questions > 0 && !named {
			t.Errorf("%q, answer %q: %d questions, freed %v, said %q", tt.line, tt.answer, questions, freed, &errs)
		}
	}
}

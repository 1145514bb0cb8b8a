package repl

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// failingMalloc is a stub in which the size of an allocation selects a way to fail.
type failingMalloc struct {
	freeingStub
	inDoubt *uint64
}

func (f failingMalloc) MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error) {
	switch size {
	case 1:
		return message.Allocation{}, message.Errorf(message.OutOfMemory, "the heap is full")
	case 2:
		<-ctx.Done()
		return message.Allocation{}, ctx.Err()
	case 3:
		return message.Allocation{}, context.Canceled
	case 4:
		panic("planted")
	case 5:
		*f.inDoubt++
		return message.Allocation{}, message.Errorf(message.Unavailable, "the outcome is unknown")
	}
	return f.Cluster.MallocWith(ctx, size, o)
}

func (f failingMalloc) InDoubt() uint64 { return *f.inDoubt }

func (f failingMalloc) Again(context.Context) (client.Repeated, error) {
	return client.Repeated{}, message.Errorf(message.Unavailable, "the outcome is still unknown")
}

// referenceShell is a shell on a failingMalloc, in which `_` is the only allocation.
type referenceShell struct {
	*Shell
	t       *testing.T
	cluster *stub.Cluster
	printed *bytes.Buffer
}

const firstBlock = message.Addr(0x500000001000)

func newReferenceShell(t *testing.T) referenceShell {
	f := failingMalloc{freeingStub{stub.New()}, new(uint64)}
	printed := new(bytes.Buffer)
	o, err := Options{Heap: f, Control: f, Out: printed, Err: printed}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	s := referenceShell{newShell(o, newConsole(printed, printed, nil, nil)), t, f.Cluster, printed}
	s.run("m 8")
	return s
}

// run returns all that the lines print.
func (s referenceShell) run(lines string) string {
	s.printed.Reset()
	for line := range strings.SplitSeq(lines, "\n") {
		s.runLine(s.t.Context(), line)
	}
	return s.printed.String()
}

// REPL9.
func TestLastAddressDoesNotOutliveItsCommand(t *testing.T) {
	for lines, why := range map[string]string{
		"m 1":                               "`m` failed; give an address or a name",
		"m 2":                               "`m` timed out",
		"m 3":                               "`m` was canceled",
		"m 4":                               "`m` failed",
		"m 5":                               "`m` failed; run `again`",
		"m 5; m 8; again":                   "`again` failed; run `again`",
		"m":                                 "`m` failed",
		"malloc ten":                        "`m` failed",
		"m 8 --acks":                        "`m` failed",
		`m 8 as "x`:                         "`m` had a syntax error",
		"m 8 # caf\xe9":                     "`m` was not run",
		"nonsense x; m 8":                   "`m` was not run",
		"alias x = m 8\nfoo x; x":           "`m` was not run",
		"alias x = m 1\nx":                  "`m` failed",
		"trace m 1":                         "`m` failed",
		"on 0 m 1":                          "`m` failed",
		"on 9999 m 8":                       "`m` failed",
		"watch --times 1 m 1":               "`m` failed",
		"watch m 8":                         "`m` failed",
		"m 1; d _; t _; map _":              "`m` failed",
		"m 1; watch --times 1 echo":         "`m` failed",
		"map x none":                        "`map` failed",
		"d 0x500000002000":                  "`d` failed",
		"d _ missing/file; set yes on; t 0": "`t` failed",
		"snap t ffff":                       "`snap t` failed",
	} {
		t.Run(lines, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newReferenceShell(t)
				s.run(lines)
				for _, use := range []string{"w _ 1 x", "w _+1 1 x", "f _", "r _ 1"} {
					if said, want := s.run(use), "_ is not set, because "+why; !strings.Contains(said, want) {
						t.Errorf("`%s` said %q, want %q", use, said, want)
					}
				}
				for _, use := range []string{"kill leader", "raft hold"} {
					if said, want := s.run(use), "company of _, which is not set"; !strings.Contains(said, want) {
						t.Errorf("`%s` said %q, want %q", use, said, want)
					}
				}
				if got := s.cluster.Allocs[firstBlock]; !bytes.Equal(got, make([]byte, 8)) {
					t.Errorf("the earlier block holds %q, want 8 zeros", got)
				}

				if said := s.run("m 8; w _ 1 x"); !strings.Contains(said, "wrote 1 byte") {
					t.Errorf("after a new allocation, `w _` said %q, want it to write", said)
				}
			})
		})
	}
}

func TestLastAddressSurvivesOtherFailures(t *testing.T) {
	for _, lines := range []string{
		"w _ 99 short", "t company 9", "on 9999 r _ 1", "nonsense; d 0x500000001000", "again", "snap load missing", "map accept 0",
		"d _ missing/file; set yes on", "map _", "watch --times 2 100ms d _", "alias x = m 1", "echo a; m 1", "m 1; d 0x500000001004",
	} {
		s := newReferenceShell(t)
		s.run(lines)
		if said, want := s.run("f _"), "freed "+firstBlock.String(); !strings.Contains(said, want) {
			t.Errorf("after %q, `f _` said %q, want %q", lines, said, want)
		}
	}

	for _, listing := range []string{"t", "t 5", "d net"} {
		s := newReferenceShell(t)
		s.run("f _; " + listing)
		if a, err := s.resolveLastAddress(&Call{Ctx: t.Context()}); a != firstBlock {
			t.Errorf("after `%s` on an empty heap, _ is %s (%v), want %s", listing, a, err, firstBlock)
		}
	}
}

// A command that sets `_` without saying so in Verb.Sets would leave the old value behind when it fails.
func TestCommandsDeclareThatTheySetTheLastAddress(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("EDITOR", "")
	t.Setenv("VISUAL", "")
	t.Setenv("PATH", "") // so that no example starts a program
	for _, v := range verbs() {
		if v.Sets != nil || v.runsItsTail() || v.Name == traceVerb {
			continue
		}
		for _, example := range v.Examples {
			synctest.Test(t, func(t *testing.T) {
				s := newReferenceShell(t)
				defer s.closeFeatures()
				s.Options.Control = nil // no example needs to start or break nodes for this
				s.run("m 1")
				s.run(example)
				if _, err := s.resolveLastAddress(&Call{Ctx: t.Context()}); err == nil {
					t.Errorf("`%s` has set _, want its command to have a Sets function", example)
				}
			})
		}
	}
}

func TestAgainRetriesTheLatestChange(t *testing.T) {
	s := newReferenceShell(t)
	s.Retry = func(context.Context, *Shell) (Result, error) { return Result{Text: "an earlier edit\n"}, nil }
	if said := s.run("m 5; again"); !strings.Contains(said, "still unknown") {
		t.Errorf("`again` said %q, want it to retry the allocation", said)
	}
}

// REPL10.
func TestDecliningStopsTheRest(t *testing.T) {
	answers := map[string]func(string) (string, error){
		"no":     func(string) (string, error) { return "no", nil },
		"Ctrl-C": func(string) (string, error) { return "yes", errInterrupted },
	}
	for lines, want := range map[string]string{
		"kv drop old; f _":                       "the rest of the line was not run",
		"alias x = kv drop old; f _\nx":          "the rest of the line was not run",
		"alias x = kv drop old\nx; f _":          "the rest of the line was not run",
		"trace kv drop old; f _":                 "the rest of the line was not run",
		"watch --times 3 100ms kv drop old; f _": "`watch` has stopped",
		"kv drop old; m 8\nf _":                  "_ is not set, because `m` was not run",
		"snap restore STUB\nsnap restore last":   "`last` is not set, because `snap restore` was canceled",
	} {
		for name, ask := range answers {
			s := newReferenceShell(t)
			s.Ask = ask
			discards := 0
			s.discardInput = func() { discards++ }
			snapshot, _ := s.cluster.FindSnapshot(t.Context(), message.LastSnapshot)

			said := s.run(strings.ReplaceAll(lines, "STUB", snapshot.ID))
			if !strings.Contains(said, want) || discards != 1 {
				t.Errorf("%q, %s: discarded the input %d times and said %q, want once and %q", lines, name, discards, said, want)
			}
			if s.cluster.Allocs[firstBlock] == nil {
				t.Errorf("%q, %s: the block was freed, want it to remain", lines, name)
			}
		}
	}
}

func TestDecliningARestoreOfLastKeepsIt(t *testing.T) {
	s := newReferenceShell(t)
	var questions []string
	s.Ask = func(question string) (string, error) {
		questions = append(questions, question)
		return "no", nil
	}
	if said := s.run("snap restore last\nsnap restore last"); len(questions) != 2 {
		t.Errorf("asked %d times and said %q, want two questions", len(questions), said)
	}
}

package repl

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"dmalloc/message"
)

// REPL9.
func TestUnknownCommandStopsChangesThroughReferences(t *testing.T) {
	for _, mistake := range []string{
		"blok", "on 1 block", "on m 10", "on block", "watch 1x m 10", "watch --times 1 blok", "watch block", "watch on 0 m 8",
		"n 10", "mm 10", "maloc 8", "alloc 8", "M 8", "m8", "m\u200b8", `"m 8`, "load backup", "ls", "trace blok", "blok caf\xe9",
		"blok\nd _", "blok\nd _+1", "blok\non 0 d _+1", "blok\nt _ 1", "blok\nt company 9", "snap list", "snap laod backup",
	} {
		t.Run(mistake, func(t *testing.T) {
			doubted := "may be out of date, because the shell did not understand"
			if !utf8.ValidString(mistake) {
				doubted = "was not run, and may have been meant to set it"
			}

			s := newReferenceShell(t)
			s.run("alias block = m 4k\nw _ 4 KEEP\n" + mistake)

			for _, change := range []string{
				"w _ 3 BAD", "w _+1 3 BAD", "f _", "add _ 1", "map _", "on 0 f _", "kill leader --yes", "raft hold",
				"snap restore last --yes", "snap rm last",
			} {
				if said := s.run(change); !strings.Contains(said, doubted) {
					t.Errorf("`%s` said %q, want %q", change, said, doubted)
				}
			}
			if said := s.run("r _ 4"); !strings.HasPrefix(said, "KEEP") {
				t.Errorf("`r _ 4` said %q, want KEEP", said)
			}
			if err := s.CheckSnapshotWord(Word{Text: "last"}); err != nil {
				t.Errorf("reading `last` failed with %v, want it to work", err)
			}

			if said := s.run("block; w _ 1 x"); !strings.Contains(said, "wrote 1 byte") {
				t.Errorf("after a new allocation, `w _` said %q, want it to write", said)
			}
		})
	}
}

func TestDoubtfulChangeIsNeverGrouped(t *testing.T) {
	s := newReferenceShell(t)
	c, _ := parse("w _ 3 BAD")
	if _, grouped := s.opOf(&c, nil); !grouped {
		t.Fatal("a script would send `w _` alone, want it in a group")
	}
	s.run("blok")
	if _, grouped := s.opOf(&c, nil); grouped {
		t.Error("after an unknown command, a script would send `w _` in a group, want it to be refused first")
	}
}

func TestTerminalAsksBeforeAnUnexpectedAddressChanges(t *testing.T) {
	for lines, want := range map[string]string{
		"blok":        `did not understand "blok"`,
		"blok\nt":     "A listing has set _",
		"m 1\nt":      "A listing has set _",
		"m 1\nd net":  "A listing has set _",
		"t company 9": "`t company` listed nothing",
		"fresh":       "A listing has set _",
	} {
		t.Run(lines, func(t *testing.T) {
			s := newReferenceShell(t)
			if lines == "fresh" {
				s.references = references{}
				lines = "t"
			}
			answer, questions := "no", 0
			s.Ask = func(string) (string, error) {
				questions++
				return answer, nil
			}
			s.run(lines)

			if said := s.run("r _ 1\nw _ 3 BAD"); questions != 1 || !strings.Contains(said, want) {
				t.Errorf("asked %d times and said %q, want once and %q", questions, said, want)
			}
			if got := s.cluster.Allocs[firstBlock]; !bytes.Equal(got, make([]byte, 8)) {
				t.Errorf("after the answer no, the block holds %q, want 8 zeros", got)
			}

			answer = "yes"
			if said := s.run("w _ 1 x\nw _ 1 y"); questions != 2 || strings.Count(said, "wrote") != 2 {
				t.Errorf("asked %d times in all and said %q, want one more question and two writes", questions, said)
			}
		})
	}
}

func TestCommandGivenAsAnAnswerUnsetsItsReference(t *testing.T) {
	s := newReferenceShell(t)
	s.Ask = func(string) (string, error) { return "m 8", nil }
	said := s.run("kv drop old\nw _ 3 BAD")
	for _, want := range []string{`"m 8" was taken as the answer no`, "_ is not set, because `m` was not run"} {
		if !strings.Contains(said, want) {
			t.Errorf("said %q, want %q in it", said, want)
		}
	}
}

func TestDiscardedLineIsNotReportedAsRun(t *testing.T) {
	for line, want := range map[string]string{
		"yes":     "wrote 1 byte",
		" Y":      "wrote 1 byte",
		"no":      "wrote 1 byte",
		"n":       "wrote 1 byte",
		"maloc 8": `_ may be out of date, because "maloc 8" was not run`,
	} {
		s := newReferenceShell(t)
		s.skipPasted([]string{line})
		if said := s.run("w _ 1 x"); !strings.Contains(said, want) {
			t.Errorf("after %q was discarded, `w _` said %q, want %q", line, said, want)
		}
	}
}

func TestDoubtfulRestoreAsksOnceAndSaysWhatItDoes(t *testing.T) {
	for _, answer := range []string{"no", "yes"} {
		s := newReferenceShell(t)
		s.run("blok")
		var shown []string
		s.Ask = func(string) (string, error) {
			shown = append(shown, s.printed.String())
			return answer, nil
		}

		s.run("snap restore last")
		if len(shown) != 1 {
			t.Fatalf("with the answer %s, asked after %q, want one question", answer, shown)
		}
		for _, want := range []string{"`last` may be out of date", "This rolls back every change"} {
			if !strings.Contains(shown[0], want) {
				t.Errorf("the question was %q, want %q in it", shown[0], want)
			}
		}
	}
}

func TestTerminalAsksWhenAListingMovesLeader(t *testing.T) {
	const question = "no longer refers to company 1"
	const inNextCompany = firstBlock + message.WindowSize

	for _, command := range []string{"kill leader", "raft hold"} {
		s := newReferenceShell(t)
		answer := "no"
		ask := func(string) (string, error) { return answer, nil }
		s.Ask = ask

		s.SetListed(message.Handle{Address: firstBlock + 4096})
		if said := s.run(command); strings.Contains(said, "A listing") {
			t.Errorf("after a listing within the company, `%s` said %q, want no question about it", command, said)
		}

		s = newReferenceShell(t)
		s.Ask = ask
		s.SetListed(message.Handle{Address: inNextCompany})
		if said := s.run(command); !strings.Contains(said, question) || !strings.Contains(said, "nothing was changed") {
			t.Errorf("`%s` said %q, want it to ask %q and to be canceled", command, said, question)
		}

		answer = "yes"
		if said := s.run(command + "\n" + command); strings.Count(said, question) != 1 {
			t.Errorf("`%s` twice said %q, want one question", command, said)
		}
		if said := s.run("w _ 1 x"); !strings.Contains(said, "A listing has moved _") {
			t.Errorf("after consent to the company, `w _` said %q, want it to ask about the address", said)
		}
	}
}

package repl

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

func TestSplit(t *testing.T) {
	for in, want := range map[string][]string{
		"m 100; t":                {"m 100", " t"},
		"m 100":                   {"m 100"},
		"":                        {""},
		"a\nb;c":                  {"a", "b", "c"},
		`w _ "a;b" 5; t`:          {`w _ "a;b" 5`, " t"},
		`w _ 5 'a;b'; t`:          {`w _ 5 'a;b'`, " t"},
		`w _ 4 it's; r _ 4`:       {`w _ 4 it's`, " r _ 4"},
		`w _ 2 "x; t`:             {`w _ 2 "x`, " t"},
		`w _ 5 a"b;c"`:            {`w _ 5 a"b`, `c"`},
		`"\";" x;y`:               {`"\";" x`, "y"},
		"w _ 1 \"\n t; \"x":       {"w _ 1 \"", " t", " \"x"},
		`sql select ';' from t;t`: {`sql select ';' from t`, "t"},
	} {
		if got := Split(in); !slices.Equal(got, want) {
			t.Errorf("Split(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestParse(t *testing.T) {
	for _, tt := range []struct {
		line string
		verb string
		args string // joined with |
		tail string
		fail string
	}{
		{line: "", verb: ""},
		{line: "  \t", verb: ""},
		{line: "# m 100", verb: ""},
		{line: "m 100", verb: "m", args: "100"},
		{line: "\tm \t 100  ", verb: "m", args: "100"},
		{line: "w 1 5 hello world ", verb: "w", args: "1|5", tail: "hello world "},
		{line: "w  1  5   two", verb: "w", args: "1|5", tail: "  two"},
		{line: "w 1 5\ttab", verb: "w", args: "1|5", tail: "tab"},
		{line: "w 1 5", verb: "w", args: "1|5"},
		{line: `w 1 "5" 3`, verb: "w", args: "1|5|3"},
		{line: `w 1 ./5 3`, verb: "w", args: "1|./5|3"},
		{line: `w 1 5k "quoted"`, verb: "w", args: "1|5k", tail: `"quoted"`},
		{line: `w 1 "a \"b\" \\c"`, verb: "w", args: `1|a "b" \c`},
		{line: `w 1 'a "b" \'`, verb: "w", args: `1|a "b" \`},
		{line: "sql  select 1", verb: "sql", tail: " select 1"},
		{line: "quit", verb: "exit"},
		{line: "? m", verb: "h", args: "m"},
		{line: "comp", verb: "companies"},
		{line: "reviv 3", verb: "revive", args: "3"},
		{line: "lead 1 2", verb: "lead", args: "1|2"}, // leaders begins with it, too
		{line: "re 1", fail: "resume, revive"},
		{line: "kil1 1", fail: "`h` lists the commands"},
		{line: "stauts", fail: "did you mean `status`"},
		{line: "xyzzyplugh", fail: "`h` lists the commands"},
		{line: `w 1 "open`, fail: "missing closing quote"},
		{line: `w 1 "a"b`, fail: "missing space"},
	} {
		c, err := parse(tt.line)
		if tt.fail != "" {
			if err == nil || !strings.Contains(err.Error(), tt.fail) || message.CodeOf(err) != message.InvalidArgument {
				t.Errorf("parse(%q): error %v, want one with %q", tt.line, err, tt.fail)
			}
			continue
		}
		name := ""
		if c.Verb != nil {
			name = c.Verb.Name
		}
		var words []string
		for _, w := range c.Args {
			words = append(words, w.Text)
		}
		if err != nil || name != tt.verb || strings.Join(words, "|") != tt.args || c.Tail != tt.tail {
			t.Errorf("parse(%q) = %s %q tail %q, %v", tt.line, name, words, c.Tail, err)
		}
	}
}

func TestNodeNumbers(t *testing.T) {
	for _, line := range []string{"kill 2", "kill 02", "kill 0x2", "k 0_2"} {
		f := stub.New()
		if _, _, err := runOn(t, f, Options{Commands: []string{line}}); f.NodeStates[2] != "dead" {
			t.Errorf("%s: %s", line, err)
		}
	}
}

func TestNumberOrFile(t *testing.T) {
	for _, s := range []string{"5", "4k", "1MiB", "-1", "+3", "1e30", "0x10", "1.5", "99999999999999999999", "-4k", "0", "1e999"} {
		if !(Word{Text: s}).IsNumber() {
			t.Errorf("%s is meant as a number", s)
		}
		if (Word{Text: s, Quoted: true}).IsNumber() {
			t.Errorf("%q in quotes is a file", s)
		}
	}
	for _, s := range []string{"", "x", "./123", "9x.txt", "12abc", "-", ".", "..", "inf", "nan", "k", "2026-11-21.log", "1.tar.gz", "_"} {
		if (Word{Text: s}).IsNumber() {
			t.Errorf("%s is a file", s)
		}
	}
}

func TestAddresses(t *testing.T) {
	s := &Shell{Heap: stub.New(), Timeout: time.Second}
	if _, err := s.ParseAddress(callOf(s), Word{Text: "_"}); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("_ before anything was printed: %v", err)
	}
	s.SetLast(message.Handle{Address: 0x500000001000})
	for in, want := range map[string]message.Addr{"_": 0x500000001000, "_+16": 0x500000001010, "_+4k": 0x500000002000, "_+0x10": 0x500000001010, "0x10+1": 0x11, "16": 16, "0X1f": 31} {
		if got, err := s.ParseAddress(callOf(s), Word{Text: in}); err != nil || got != want {
			t.Errorf("%s: %v, %v", in, got, err)
		}
	}
	for _, in := range []string{"", "+", "_+", "_+x", "_ +1", "__", "-1", "0xffffffffffffffff+1", "0x1ffffffffffffffff", "_-16", "1+1+1"} {
		if a, err := s.ParseAddress(callOf(s), Word{Text: in}); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%q: %v, %v", in, a, err)
		}
	}
}

// A line put together from words gives them back, whatever they hold.
func TestWordsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		words := rapid.SliceOfN(rapid.StringMatching(`[ -~é]{1,12}`), 0, 5).Draw(t, "words")
		line := "who"
		for _, w := range words {
			line += rapid.StringMatching(`[ \t]{1,3}`).Draw(t, "blanks") + `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(w) + `"`
		}
		c, err := parse(line)
		if err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		var got []string
		for _, w := range c.Args {
			got = append(got, w.Text)
		}
		if !slices.Equal(got, words) && len(words) > 0 {
			t.Fatalf("%q gives %q, not %q", line, got, words)
		}
		if again := Split(line + ";t"); len(again) != 2 || again[0] != line {
			t.Fatalf("Split(%q) = %q", line+";t", again)
		}
	})
}

// Whatever the line, it is understood or refused with a class; and what is a command knows its usage.
func FuzzParse(f *testing.F) {
	for _, e := range Examples() {
		f.Add(e)
	}
	for _, s := range []string{"", "#", `w _ "`, "w 1 1", "t company", "\x00", "\xff", "w _ 5 \"a;b\"; t", "revive 1 --", "sql", "m 1; t # x", "dmalloc n0> t;", "w _ “a”;", "revive 1 –yes", "m\u00a01\r", "_+", "r '5' 5 5"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, line string) {
		if got := strings.Join(Split(line), ";"); got != strings.ReplaceAll(strings.TrimSuffix(strings.ReplaceAll(line, "\r\n", "\n"), "\r"), "\n", ";") {
			t.Fatalf("Split lost something of %q: %q", line, got)
		}
		if err := checkLine(line); err != nil {
			return
		}
		c, err := parse(line)
		if err == nil && c.Verb != nil {
			err = c.check()
			s := &Shell{Heap: stub.New(), Timeout: time.Second}
			for _, w := range c.Args {
				_, _ = s.ParseAddress(callOf(s), w)
				_ = w.IsNumber()
			}
		}
		if err != nil && message.CodeOf(err) != message.InvalidArgument {
			t.Fatalf("%q: %v has code %v", line, err, message.CodeOf(err))
		}
		for c, rest := (Command{more: true}), line; c.more; rest = c.next {
			if c, _ = parseNext(rest); c.more && !strings.HasSuffix(rest, ";"+c.next) {
				t.Fatalf("%q is followed by %q", rest, c.next)
			}
		}
		(&completer{cache: newNameCache(t.Context(), stub.New())}).Do([]rune(line), len([]rune(line)))
		hintFor(line)
	})
}

// callOf is a command under way in a shell.
func callOf(s *Shell) *Call { return &Call{Ctx: context.Background(), sh: s} }

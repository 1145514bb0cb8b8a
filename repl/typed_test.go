package repl

import (
	"bytes"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/stub"
)

// Text that a command stores is the rest of its line, byte for byte, whatever it looks like.
func TestTextIsStoredVerbatim(t *testing.T) {
	shell := t
	store := func(t *rapid.T, text string) {
		f := stub.New()
		in := "m 1000\nw _ " + strconv.Itoa(len(text)) + " " + text + "\nreg w 7 " + text + "\necho " + text + "\n"
		status, out, err := runOn(shell, f, Options{In: strings.NewReader(in)})
		if strings.ContainsAny(text, `"'“”`) {
			err = strings.ReplaceAll(err, quotesNote+"\n", "")
		}
		if got := string(f.Allocs[0x500000001000][:len(text)]); got != text {
			t.Errorf("w stored %q of %q", got, text)
		}
		if got := string(f.RegisterValues[7]); got != text {
			t.Errorf("reg w stored %q of %q", got, text)
		}
		if !strings.HasSuffix(out, "\n"+format.Escape(text, true)+"\n") || status != ExitOK || err != "" {
			t.Errorf("echo %q: status %d, out %q, err %q", text, status, out, err)
		}
	}
	texts := []string{"20; reg r 3", "20 # servers", "a;b", ";", "#", "# all of it", "it's; t", `"quoted; text" `, "  two before", "after  ", "> m 1", "$ ls", "–yes “x” 1\u00a0000", "\u00a0x", "m 100;"}
	rapid.Check(t, func(t *rapid.T) {
		store(t, rapid.OneOf(rapid.SampledFrom(texts), rapid.StringOfN(rapid.SampledFrom([]rune(` ;;##"'\$>-–“”ab1é`+"\t\u00a0\u200b")), 1, 20, -1)).Draw(t, "text"))
	})
}

// What people type and paste means what they meant, in a file, in a pipe and at a terminal.
func TestTypedAndPastedLines(t *testing.T) {
	slow.Skip(t)
	const first, second = "0x500000001000\n", "0x500000001070\n"
	for _, c := range []struct{ in, out, says string }{
		// A ';' ends a command that takes no text, and a # begins a comment.
		{"m 100; echo two", first + "two\n", ""},
		{"m 100;echo two", first + "two\n", ""},
		{"m 100;", first, ""},
		{";; m 100 ;;", first, ""},
		{"m 100 # scratch; echo no", first, ""},
		{"m 100 #scratch", first, ""},
		{"m 100; # and text\necho a#b # c; d", first + "a#b # c; d\n", ""},
		{"m 100; w _ hello.txt; r _ 5", first + "wrote 12 bytes at 0x500000001000\nhello\n", ""},
		{`m 100; w _ "a name"; r _ 6`, first + "wrote 6 bytes at 0x500000001000\nblanks\n", ""},
		{"reg w 3 20; reg r 3\nreg r 3", "wrote 11 bytes to register 3\n20; reg r 3\n", ""},
		{"reg w 9 20 # servers\nreg r 9", "wrote 12 bytes to register 9\n20 # servers\n", ""},
		{"# m 100; m 100", "", ""},
		{"exit; m 100", "", ""},
		{"m 0; m 100", first, "an allocation of 0 bytes"},
		{"nosuch; m 100", first, `"nosuch" is not a command`},
		{"ecoh text; m 100", "", "the rest of the line was not run"},
		{"m 100; w _ 5; echo x", first + "x\n", "DATA has only 0 bytes"},
		{"echo; m 100", "\n" + first, ""},

		// Lines that were copied with their prompt, and an answer between them.
		{"dmalloc n0> m 100\n0x500000001000\ndmalloc n0> echo x", first + "x\n", `"0x500000001000" is not a command`},
		{"dmalloc[0]> m 100", first, ""},
		{"dmalloc n12!> m 100", first, ""},
		{"dmalloc> m 100", first, ""},
		{"$ m 100", first, ""},
		{"> m 100", first, ""},
		{"dmalloc n0>\n>\n$ \n> # x", "", ""},

		// What pages and word processors make of blanks, quotes and dashes.
		{"m\u00a0100\nm 100\u00a0 ", first + second, ""},
		{"\u3000m\u2009\u200b100\u202f", first, ""},
		{"\ufeff\ufeffm 100", first, ""},
		{"reg\u00a0w 7\u00a0hello\nreg r 7", "wrote 5 bytes to register 7\nhello\n", ""},
		{"m 100; w _ “a name”; r _ 6", first + "wrote 6 bytes at 0x500000001000\nblanks\n", ""},
		{"m 100; w _ „a name“ 3", first + "wrote 3 bytes at 0x500000001000\n", ""},
		{"m 100; w _ ‘a name’ 3", first + "wrote 3 bytes at 0x500000001000\n", ""},
		{"w 1 “a name; m 100", "", `missing closing quote for "a name; m 100"`},
		{"revive 1 –wipe —yes", "", "node 1 is already alive"},
		{"revive 1 –nosuch", "", `revive has no option "--nosuch"`},
		{"m 8; add _ −5", first + "18446744073709551611\n", ""},

		// Sizes as answers show them.
		{"m 1.5 KiB; m 100 bytes; m 1 byte", first + "0x500000001600\n0x500000001670\n", ""},
		{"m 1 KiB; w _ hello.txt 5 bytes; r _ 5 bytes; w _ 5 bytes", first + "wrote 5 bytes at 0x500000001000\nhello\nwrote 5 bytes at 0x500000001000\n", ""},
		{"m 1 kilo", "", `m does not take "kilo" after "1"`},

		// Lines that end as Windows ends them.
		{"m 100\r\nreg w 7 hello\r\nreg r 7\r\n", first + "wrote 5 bytes to register 7\nhello\n", ""},
		{"m 100\n# one\rm 100\recho x\r", first, "carriage returns"},
		{"# one\r\r\nm 100", first, ""},
		{"\xff\xfem\x00 \x009\x00\r\x00\n\x00", first, ""},
	} {
		t.Run(c.in, func(t *testing.T) {
			t.Chdir(t.TempDir())
			prepareFiles(t)
			_, out, err := runOn(t, stub.New(), Options{In: strings.NewReader(c.in)})
			if out != c.out || !strings.Contains(err, c.says) || c.says == "" && err != "" {
				t.Errorf("printed %q, said %q; want %q and %q", out, err, c.out, c.says)
			}
		})
	}
}

// A file that Windows saved does the same when a shell hands it over to -c.
func TestSplitAtWindowsNewlines(t *testing.T) {
	f := stub.New()
	if _, _, err := runOn(t, f, Options{Commands: []string{"reg w 7 hello\r\nreg w 8 you\r"}}); string(f.RegisterValues[7]) != "hello" || string(f.RegisterValues[8]) != "you" {
		t.Errorf("registers hold %q and %q; said %q", f.RegisterValues[7], f.RegisterValues[8], err)
	}
}

// Where no command takes text, a line does the same in a file as in -c, where each ';' outside quotes ends a command.
func TestLinesAreSplitAsInDashC(t *testing.T) {
	piece := rapid.SampledFrom([]string{"who", "t", "m", "100", "_", ";", " ; ", ";;", ` "a;b"`, ` 'c;"'`, ` it's`, ` a"b`, "f", "node", "\t", " "})
	rapid.Check(t, func(t *rapid.T) {
		line := strings.Join(rapid.SliceOfN(piece, 0, 12).Draw(t, "line"), " ")
		var want, got []string
		for _, part := range Split(line) {
			if c, err := parseNext(part); err != nil {
				return // a quote that is not closed ends the whole line, for it may hold what looks like commands
			} else if c.Verb != nil {
				want = append(want, c.name+" "+strings.TrimSpace(c.rawArgs))
			}
		}
		for c, rest := (Command{more: true}), line; c.more; rest = c.next {
			var err error
			if c, err = parseNext(rest); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			if c.Verb != nil {
				got = append(got, c.name+" "+strings.TrimSpace(c.rawArgs))
			}
		}
		if strings.Join(got, "|") != strings.Join(want, "|") {
			t.Fatalf("%q is %q in a file, and %q in -c", line, got, want)
		}
	})
}

// A person is told of a command that was taken as text; a script is not, and a text that only looks a little like one is none.
func TestSwallowedCommands(t *testing.T) {
	for line, want := range map[string]string{"reg w 3 20; reg r 3": `"reg r 3" was not run`, "echo a; t": `"t" was not run`, "echo a; b; status ": `"status" was not run`,
		"echo a; m": "", "echo well; to be": "", "echo 'a; t'": "", "echo a": "", "m 5; t": "", "echo a; st": ""} {
		for _, typed := range []bool{true, false} {
			var out, errs bytes.Buffer
			o, err := Options{Heap: stub.New(), Out: &out, Err: &errs}.WithDefaults()
			if err != nil {
				t.Fatal(err)
			}
			s := newShell(o, newConsole(&out, &errs, nil, nil))
			if typed {
				s.Ask = func(string) (string, error) { return "", nil }
			}
			s.runLine(t.Context(), line)
			if said := errs.String(); (want != "" && typed) != strings.Contains(said, "was not run") || typed && !strings.Contains(said, want) {
				t.Errorf("%s, typed %v: said %q, want %q", line, typed, said, want)
			}
		}
	}
}

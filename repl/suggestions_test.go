package repl

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"dmalloc/repl/internal/stub"
)

// A word that is no command leads to one that means the same, and never to one that destroys something.
func TestSuggestions(t *testing.T) {
	for word, want := range map[string]string{"ls": "did you mean `t` (list", "LS": "did you mean `t` (", "SELECT": "did you mean `sql` (",
		"get": "did you mean `kv get` (print the value of a key) or `r` (", "put": "did you mean `kv put` (set a key to a JSON value) or `w` (",
		":q": "did you mean `exit` (", `\dt`: "did you mean `t` (", "mallok": "did you mean `malloc` (", "tabel": "did you mean `table` (", "Status": "did you mean `status` (",
		"transaction": "`h transactions` lists", "Lease": "did you mean `lease` (",
		"foo": "`h` lists", "kil1": "`h` lists", "fre": "`h` lists", "rm": "`h` lists", "del": "`h` lists", "corupt": "`h` lists", "x": "`h` lists", "ab": "`h` lists", "xyzzyplugh": "`h` lists"} {
		if _, err := find(word); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %s", word, err, want)
		}
	}
	for word := range foreignCommands {
		for _, to := range equivalentCommands(word) {
			name, sub, isSub := strings.Cut(to, " ")
			if v, err := find(name); err != nil || !v.isNamed(name) || v.Destructive || isSub && !slices.Contains(v.subcommandNames(), sub) {
				t.Errorf("%s leads to %s: %v", word, to, err)
			}
		}
		if v, err := find(word); err == nil {
			t.Errorf("%s is the command %s, and needs no hint", word, v.Name)
		}
	}
	for _, name := range []string{"f", "kill", "disk", "corrupt", "recover", "node", "upgrade"} {
		if v, err := find(name); err != nil || !v.Destructive {
			t.Errorf("%s is not marked as destructive: %v", name, err)
		}
	}
}

// A person is asked whether a shortened word means a command that destroys something; a script is not.
func TestShortenedCommandsAsk(t *testing.T) {
	for _, tt := range []struct {
		line          string
		typed, killed bool
		asks          string
	}{
		{"kil 2", true, false, "kil is short for kill"},
		{"k 2", true, false, "k is short for kill"},
		{"kill 2", true, true, ""},
		{"kil 2 --yes", true, true, ""},
		{"kil 2", false, true, ""},
		{"rev 2 --wipe", true, false, "files are kept in node-ID.lost-N"},
		{"kill 2; corr 2", true, true, "will corrupt the files"},
		{"corrupt 2", true, false, ""}, // refused without a question, because the node is alive
		{"di full 2", true, false, "di is short for disk"},
		{"sta", true, false, ""},
	} {
		f := stub.New()
		var out, errs bytes.Buffer
		o, err := Options{Heap: f, Control: f, Out: &out, Err: &errs}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s := newShell(o, newConsole(&out, &errs, nil, nil))
		if tt.typed {
			s.Ask = func(string) (string, error) { return "no", nil }
		}
		s.runLine(t.Context(), tt.line)
		if said := errs.String(); !strings.Contains(said, tt.asks) || (tt.asks == "") == strings.Contains(said, "nothing was changed") || (f.NodeStates[2] == "dead") != tt.killed {
			t.Errorf("%s, typed %v: said %q; node 2 is %s", tt.line, tt.typed, said, f.NodeStates[2])
		}
	}
}

// The shell asks for confirmation only if the command would then change something.
func TestNoNeedlessConfirmation(t *testing.T) {
	for _, tt := range []struct {
		line          string
		latest, asked bool
	}{
		{"upgrade", false, true},
		{"upgrade", true, false},
		{"snap restore last", false, true},
		{"begin; snap restore last", false, false},
	} {
		f := stub.New()
		var out, errs bytes.Buffer
		o := Options{Heap: f, Control: f, Begin: beginOn(f), Out: &out, Err: &errs}
		if !tt.latest {
			f.Metadata.Settings.Version--
		}
		o, err := o.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s, asked := newShell(o, newConsole(&out, &errs, nil, nil)), false
		s.Ask = func(string) (string, error) { asked = true; return "no", nil }
		for line := range strings.SplitSeq(tt.line, "; ") {
			s.runLine(t.Context(), line)
		}
		if asked != tt.asked {
			t.Errorf("%+v: asked is %v\n%s", tt, asked, errs.String())
		}
	}
}

// Text without its size is not taken for a file that is missing without a word about it.
func TestTextWithoutItsSize(t *testing.T) {
	for in, want := range map[string]string{"w _ hello": "w ADDRESS 5 hello", "w _ hello world": "w ADDRESS 11 hello world", "w _ hello big world; t": "w ADDRESS 15 hello big world",
		`w _ "hello you"`: "w ADDRESS 9 hello you", "w _ " + strings.Repeat("x", 200): "w ADDRESS SIZE TEXT", "w _ /no/such/file": "no such file", "w _ hello.txt": "", "w _ 5 hello": ""} {
		t.Run(in, func(t *testing.T) {
			t.Chdir(t.TempDir())
			prepareFiles(t)
			if _, _, said := runOn(t, stub.New(), Options{In: strings.NewReader("m 100\n" + in)}); !strings.Contains(said, want) || (want == "") != (said == "") {
				t.Errorf("said %q, want %q", said, want)
			}
		})
	}
}

func TestAliases(t *testing.T) {
	const first = "0x500000001000\n"
	for _, c := range []struct{ in, out, says string }{
		{"alias big = m 1k\nbig", "big = m 1k\n" + first, ""},
		{"alias a1 = m; a1 100", "a1 = m; a1 100\n", ""}, // the rest of the line is the alias
		{"alias say = echo one\nsay two; three", "say = echo one\none two; three\n", ""},
		{"alias both = m 100; echo two\nboth; echo three", "both = m 100; echo two\n" + first + "two; echo three\n", ""},
		{"alias loop = m 1; loop\nloop", "loop = m 1; loop\n" + first, `"loop" is not a command`},
		{"alias x1 = m 1\nx1; x1", "x1 = m 1\n" + first + "0x500000001010\n", ""},
		{"alias x1 = m 1\nalias x2 = x1", "x1 = m 1\n", `"x1" is not a command`},
		{"alias x1 = m 1\nunalias x1\nx1", "x1 = m 1\nx1 removed\n", `"x1" is not a command`},
		{"alias x1 = echo a\nalias x1 = echo b\nalias", "x1 = echo a\nx1 = echo b\nname  line\nx1    echo b\n", ""},
		{"alias", "", "no aliases"},
		{"alias x1 = m 1\nh x1", "x1 = m 1\nx1 is an alias: m 1\n", ""},
		{"alias k = t", "", "the command kv begins with it"},
		{"alias t = m 1", "", "refers to the command t"},
		{"alias quit = t", "", "refers to the command exit"},
		{"alias al = t", "", "the command alias begins with it"},
		{"alias 7up = t", "", "invalid alias name"},
		{`alias "a b" = t`, "", "invalid alias name"},
		{"alias xy t", "", "alias WORD = LINE"},
		{"alias xy=t", "", "alias WORD = LINE"},
		{"alias xy =", "", "requires a command"},
		{"unalias xy", "", `alias "xy" does not exist`},
	} {
		t.Run(c.in, func(t *testing.T) {
			_, out, err := runOn(t, stub.New(), Options{In: strings.NewReader(c.in)})
			if out != c.out || !strings.Contains(err, c.says) || c.says == "" && err != "" {
				t.Errorf("printed %q, said %q; want %q and %q", out, err, c.out, c.says)
			}
		})
	}
}

// Tab completes an alias as it does a command.
func TestAliasesAreOffered(t *testing.T) {
	var out bytes.Buffer
	o, err := Options{Heap: stub.New(), Out: &out, Err: &out}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	s, c := newShell(o, newConsole(&out, &out, nil, nil)), &completer{cache: newNameCache(t.Context(), o.Heap)}
	s.aliasesChanged = c.cache.setAliases
	for _, step := range []struct{ line, want string }{{"alias", ""}, {"alias jumbo = m 1MiB", "mbo "}, {"unalias jumbo", ""}} {
		s.runLine(t.Context(), step.line)
		var got string
		for _, rest := range first(c.Do([]rune("m 1; ju"), 7)) {
			got += string(rest)
		}
		if got != step.want {
			t.Errorf("after %s, ju + Tab adds %q; want %q", step.line, got, step.want)
		}
	}
}

func first[A, B any](a A, _ B) A { return a }

package repl

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/stub"
	"dmalloc/repl/internal/userfile"
)

var permuteSeed = flag.Uint64("permute.seed", 1, "the seed of the tests that permute arguments")

// sampleValues has a valid value for each token of a form that a number does not suit.
var sampleValues = map[string]string{
	"ADDRESS": "0x500000001000", "FILE": "sample.json", "SNAPSHOT": "last", "TABLE": "t", "KEYS": "text", "KEY": "alice", "TYPE": "any",
	"JSON": `{"text": "a b"}`, "DOCUMENT": "todo/a", "NAMESPACE": "todo", "ENTRY": "@0", "TARGET": "b", "TOOL": "hash", "PAGER": "live",
	"URL": "http://hq.example:8000", "LABEL": "label", "WORD": "word", "LINE": "nodes", "DURATION": "5s", "TIME": "5s", "LENGTH": "1s",
	"OFFSET": "+2s", "GROUPS": "0|1", "PERCENT": "10%", "SHARE": "10%", "LIE": "old", "LIST": "kill", "JOB": "sum", "MODULE": "words",
	"NAME": "timing", "VALUE": "on", "COMMAND": "nodes",
}

// sample is a valid command made from a form, with every optional part.
type sample struct {
	name    string
	words   []string
	tokens  []token    // of the words
	options [][]string // each a name, or a name and its value
	tail    string
}

func sampleOf(name string, f form) sample {
	value := func(kind string) string {
		if words := (token{text: kind}).words(); words != nil {
			return words[0]
		}
		return cmp.Or(sampleValues[kind], "1")
	}
	s := sample{name: name}
	for _, t := range f.words {
		if t.isTail() {
			s.tail = value(t.text)
		} else {
			s.words, s.tokens = append(s.words, value(t.text)), append(s.tokens, t)
		}
	}
	for _, t := range f.options {
		o := []string{t.text}
		if t.value != "" {
			o = append(o, value(t.value))
		}
		s.options = append(s.options, o)
	}
	return s
}

func (s sample) line(arguments ...string) string {
	return strings.TrimSpace(s.name + " " + strings.Join(arguments, " ") + " " + s.tail)
}

func (s sample) arguments() []string {
	return append(slices.Clone(s.words), slices.Concat(s.options...)...)
}

// outcome runs a line on a new stub, and returns all that it printed and asked for. It fails the test on a panic.
func outcome(t *testing.T, line string) string {
	t.Helper()
	if err := userfile.Save("sample.json", userfile.Options{}, userfile.Bytes([]byte(`{"entries":[]}`))); err != nil {
		t.Fatal(err)
	}
	f := stub.WithTables(stub.New())
	f.EntryIDs = map[string][]string{"todo/a": {"x", "y"}}
	f.Metadata.Tables = append(f.Metadata.Tables, message.Table{Name: "todo", Pager: &message.Pager{}})
	var out bytes.Buffer
	s := newShell(Options{Heap: f, Control: f, Grapher: stub.Draw, Begin: beginOn(f), Output: "json", Timeout: time.Minute, now: steppingClock()}, newConsole(&out, new(bytes.Buffer), nil, nil))
	defer s.closeFeatures()
	s.runLine(t.Context(), "m 100; reg w 1 1")
	if s.failed {
		t.Fatalf("setup: %s", &out)
	}
	out.Reset()
	s.runLine(t.Context(), line)
	if strings.Contains(out.String(), "internal error:") {
		t.Errorf("%s: %s", line, &out)
	}
	f.Mu.Lock()
	defer f.Mu.Unlock()
	asked := append(f.Calls, slices.Sorted(maps.Keys(f.Requests))...)
	return strings.ReplaceAll(out.String(), `["`+line+`"]`, "[LINE]") + fmt.Sprint(asked) // `history` echoes the line
}

// eachVerb runs a subtest for each command, in an empty directory and on a fake clock, because some commands wait.
func eachVerb(t *testing.T, test func(t *testing.T, v Verb, r *rand.Rand)) {
	t.Setenv("EDITOR", "")
	t.Setenv("VISUAL", "")
	for i, v := range verbs() {
		t.Run(fmt.Sprintf("%s/seed=%d", v.Name, *permuteSeed), func(t *testing.T) {
			t.Chdir(memdir.New(t))
			synctest.Test(t, func(t *testing.T) { test(t, v, rand.New(rand.NewPCG(*permuteSeed, uint64(i)))) })
		})
	}
}

// meaning is what the parser made of a line, apart from the order of its options.
func meaning(line string) (string, error) {
	c, err := parse(line)
	if err == nil {
		err = c.check()
	}
	options := format.Map(c.options, func(o option) string { return o.name + "=" + o.value.Text })
	slices.Sort(options)
	return fmt.Sprintf("%q %q %q", format.Map(c.Args, func(w Word) string { return w.Text }), options, c.Tail), err
}

// Options mean the same in any order, at any place before a tail, and as --name=VALUE.
func TestOptionsMayAppearAnywhere(t *testing.T) {
	slow.Skip(t)
	eachVerb(t, func(t *testing.T, v Verb, r *rand.Rand) {
		for _, f := range format.Map(v.Forms, parseForm) {
			s := sampleOf(v.Name, f)
			usual := s.line(s.arguments()...)
			want, err := meaning(usual)
			if err != nil {
				t.Errorf("%s: %v", usual, err)
			}
			if len(s.options) == 0 {
				continue
			}
			result := outcome(t, usual)
			for range 12 {
				parts := slices.Clone(s.words)
				for _, o := range s.options {
					parts = slices.Insert(parts, r.IntN(len(parts)+1), strings.Join(o, []string{" ", "="}[r.IntN(2)]))
				}
				line := s.line(parts...)
				if got, err := meaning(line); got != want || err != nil {
					t.Errorf("%s means %s, %v; want %s", line, got, err, want)
				}
				if got := outcome(t, line); got != result {
					t.Errorf("%s gives %s; want %s", line, got, result)
				}
			}
		}
	})
}

// Quotes around an argument or a value change nothing, or are refused. Only a quoted SIZE becomes something else: a FILE.
func TestQuotesKeepTheMeaning(t *testing.T) {
	slow.Skip(t)
	eachVerb(t, func(t *testing.T, v Verb, _ *rand.Rand) {
		for _, f := range format.Map(v.Forms, parseForm) {
			s := sampleOf(v.Name, f)
			want := outcome(t, s.line(s.arguments()...))
			for i, w := range s.arguments() {
				if strings.HasPrefix(w, "--") || i < len(s.tokens) && s.tokens[i].text == "SIZE" {
					continue
				}
				parts := s.arguments()
				parts[i] = "'" + w + "'"
				line := s.line(parts...)
				got := outcome(t, line)
				if refused := strings.Contains(got, `"code":"invalid_argument"`); got != want && (!refused || w[0] == '{') {
					t.Errorf("%s gives %s; want %s", line, got, want)
				}
			}
		}
	})
}

// mutate shuffles, drops, doubles, quotes or adds words.
func mutate(r *rand.Rand, words, options []string) []string {
	words = slices.Clone(words)
	for range 1 + r.IntN(2) {
		kind, i := r.IntN(6), r.IntN(max(len(words), 1))
		switch {
		case len(words) == 0 || kind == 0:
			extra := append([]string{`""`, "0", "{", "--"}, options...)
			words = slices.Insert(words, i, extra[r.IntN(len(extra))])
		case kind <= 2:
			r.Shuffle(len(words), func(a, b int) { words[a], words[b] = words[b], words[a] })
		case kind == 3:
			words = slices.Delete(words, i, i+1)
		case kind == 4:
			words = slices.Insert(words, i, words[i])
		default:
			words[i] = `"` + words[i] + `"`
		}
	}
	return words
}

// No arrangement of a command's arguments causes a panic in it, in completion or in hints. A line that fits no form gets
// the usage, and does nothing.
func TestPermutedArguments(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	eachVerb(t, func(t *testing.T, v Verb, r *rand.Rand) {
		var seeds [][]string
		var options []string
		for _, f := range format.Map(v.Forms, parseForm) {
			s := sampleOf(v.Name, f)
			seeds = append(seeds, append(s.arguments(), strings.Fields(s.tail)...))
			options = append(options, format.Map(f.options, func(t token) string { return t.text })...)
		}
		for _, e := range v.Examples {
			seeds = append(seeds, strings.Fields(e)[1:])
		}
		tab := completer{cache: newNameCache(t.Context(), stub.New())}
		for _, words := range seeds {
			for range 8 {
				line := v.Name + " " + strings.Join(mutate(r, words, options), " ")
				got := outcome(t, line)
				if _, err := meaning(line); err != nil && (!strings.Contains(got, `"code":"invalid_argument"`) || !strings.HasSuffix(got, "\n[]")) {
					t.Errorf("%s is refused with %v, but gives %s", line, err, got)
				}
				typed := []rune(line[:r.IntN(len(line)+1)] + " ")
				tab.Do(typed, len(typed))
				hintFor(string(typed))
			}
		}
	})
}

// The parser looks an option up before it knows the form, so all forms of a command must agree on its value.
func TestFormsAgreeOnOptions(t *testing.T) {
	for _, v := range verbs() {
		forms := format.Map(v.Forms, parseForm)
		for _, f := range forms {
			for _, o := range f.options {
				if first, _ := findOption(forms, o.text); first.value != o.value {
					t.Errorf("%s %s takes %q in one form and %q in another", v.Name, o.text, first.value, o.value)
				}
			}
		}
	}
}

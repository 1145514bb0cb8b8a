package refusal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"dmalloc/message"
)

// inOrder renders a stored format with arguments in the order of the text.
func inOrder(f format, args []string) string {
	s := f.text[0]
	for i := range f.verbs {
		s += args[i] + f.text[i+1]
	}
	return s
}

// sample returns distinct arguments for f. Those that need not be numbers end with user.
func sample(f format, user string) (args []string) {
	for i, v := range f.verbs {
		if args = append(args, strconv.Itoa(7001+i)); !v.number {
			args[i] += user
		}
	}
	return args
}

func eachRule(f func(message.Code, rule)) {
	for code, rules := range catalog {
		for _, r := range rules {
			f(message.Code(code), r)
		}
	}
}

func TestEveryRuleApplies(t *testing.T) {
	eachRule(func(code message.Code, r rule) {
		if n := len(r.stored.verbs); n > 1 && slices.Contains(r.stored.text[1:n], "") {
			t.Fatalf("%q has adjacent verbs, whose arguments cannot be told apart", r.literals)
		}
		args := sample(r.stored, "")
		stored, want := inOrder(r.stored, args), r.shown.render(args)
		if got := Reword(code, stored); got != want || got == stored {
			t.Errorf("%q becomes %q, want %q", stored, got, want)
		}
		if again := Reword(code, want); again != want { // REFUSAL3
			t.Errorf("%q is reworded again, to %q", want, again)
		}
		for _, a := range args {
			if !strings.Contains(want, a) {
				t.Errorf("%q drops the argument %s of %q", want, a, stored)
			}
		}
	})
}

func TestPlainTextsMatchNoRule(t *testing.T) {
	for _, text := range plainTexts(t) {
		f := parse(text)
		text = inOrder(f, sample(f, ""))
		for _, code := range message.Codes() {
			if got := Reword(code, text); got != text {
				t.Errorf("%q becomes %q", text, got)
			}
		}
	}
}

func TestReword(t *testing.T) {
	const (
		incompatible = `the table t is there with another type: %sit was "int" and cannot become "text"; a newer type may only add fields that may be absent, such as "note":"text?"`
		reworded     = `table t already exists with an incompatible type: %scannot change "int" to "text"; a new type can only add optional fields, such as "note":"text?"`
		unchanged    = ""
	)
	for name, c := range map[string]struct {
		code       message.Code
		text, want string
	}{
		"simple":              {message.AlreadyFree, "0x10 is free already; nothing was done", "0x10 is already free; nothing was changed"},
		"reordered arguments": {message.InvalidArgument, "the memory at 0x10 has no byte 5", "offset 5 is past the end of the mapping at 0x10"},
		"empty argument":      {message.Taken, fmt.Sprintf(incompatible, ""), fmt.Sprintf(reworded, "")},
		"unquoted field name": {message.Taken, fmt.Sprintf(incompatible, "a.b c: "), fmt.Sprintf(reworded, "a.b c: ")},
		"ambiguous":           {message.Taken, fmt.Sprintf(incompatible, "it was late: "), unchanged},
		"stray quote":         {message.Taken, fmt.Sprintf(incompatible, `5" disk: `), unchanged},
		"format in quotes":    {message.InvalidArgument, `invalid name "x is no kind of pager; it is y"`, unchanged},
		"not a number":        {message.InvalidArgument, "REGKEY has no step back", unchanged},
		"other code":          {message.Timeout, "0x10 is free already; nothing was done", unchanged},
		"unknown code":        {200, "0x10 is free already; nothing was done", unchanged},
	} {
		if c.want == unchanged {
			c.want = c.text
		}
		if got := Reword(c.code, c.text); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRewordedTextFitsInAReply(t *testing.T) {
	got := Reword(message.NoSuchJob, "no module is called "+strings.Repeat("é", message.MaxText))
	if len(got) > message.MaxText || !utf8.ValidString(got) || !strings.HasPrefix(got, "job module é") {
		t.Errorf("got %d bytes: %.40q", len(got), got)
	}
}

func TestRewordError(t *testing.T) {
	stored := message.Errorf(message.NoSuchJob, `no module is called "x"`)
	if err := RewordError(stored); message.CodeOf(err) != message.NoSuchJob || err.Error() != `job module "x" does not exist` {
		t.Errorf("got %v", err)
	}
	if stored.Text != `no module is called "x"` {
		t.Errorf("the original error was changed to %q", stored.Text)
	}
	for _, err := range []error{nil, errors.New("other"), message.Errorf(message.NoSuchJob, "other")} {
		if got := RewordError(err); got != err {
			t.Errorf("%v becomes %v", err, got)
		}
	}
}

// REFUSAL2: quoted text is always carried over, and unquoted text is either carried over or prevents the match.
func TestArgumentsSurvive(t *testing.T) {
	tricky := []string{"", `"`, `\`, `\"`, "%s", "; ", "\xff", "é", "1"}
	random := rand.New(rand.NewPCG(1, 2))
	var all []string
	eachRule(func(_ message.Code, r rule) { all = append(all, r.stored.text...) })
	eachRule(func(code message.Code, r rule) {
		for range 100 {
			user := ""
			for range random.IntN(5) {
				from := [][]string{tricky, r.stored.text, all}[random.IntN(3)]
				user += from[random.IntN(len(from))]
			}
			Reword(code, user)
			args := sample(r.stored, message.Quote(user))
			if got, want := Reword(code, inOrder(r.stored, args)), clip(r.shown.render(args)); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			// A refusal has at most one unquoted argument from a user: the path of a field.
			if i := slices.IndexFunc(r.stored.text, func(s string) bool { return strings.HasSuffix(s, "another type: ") }); i >= 0 {
				args[i] = user + ": "
				stored := inOrder(r.stored, args)
				if got := Reword(code, stored); got != stored && got != clip(r.shown.render(args)) {
					t.Errorf("%q becomes %q", stored, got)
				}
			}
		}
	})
}

// Stored texts contain users' text, so Reword must handle any input (REFUSAL3).
func FuzzReword(f *testing.F) {
	for code, rules := range catalog {
		for _, r := range rules {
			f.Add(uint8(code), strings.Join(r.stored.text, "1"))
		}
		if len(rules) > 0 { // a short run never grows an input to the limit
			f.Add(uint8(code), strings.Join(rules[0].stored.text, strings.Repeat("1", message.MaxText)))
		}
	}
	f.Fuzz(func(t *testing.T, code uint8, text string) {
		shown := Reword(message.Code(code), text)
		if shown != text && len(shown) > message.MaxText {
			t.Errorf("%q became %d bytes, which do not fit in a reply", text, len(shown))
		}
		if again := Reword(message.Code(code), shown); again != shown {
			t.Errorf("%q became %q, and then %q", text, shown, again)
		}
	})
}

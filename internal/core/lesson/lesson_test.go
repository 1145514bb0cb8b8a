package lesson

import (
	"reflect"
	"regexp"
	"strings"
	"testing"

	"dmalloc/docs"
)

// page returns a page in which ~~~ stands for a code fence.
func page(text string) string { return strings.ReplaceAll(text, "~~~", "```") }

var sample = page(`# Title

~~~console
dmalloc n0> m 100
0x1
~~~

## 1. First

A [link](x.md) and
*emphasis*.

**Predict:** who wins?

~~~console
dmalloc n0 held> r _ f.bin
dmalloc n1> raft
n1   leads

term 4
~~~
<!-- await: n1 leads term -->
<!-- omit: n2 … idle | n3 -->
<!-- scratch: f.bin -->
<!-- step -->

<!-- untested: a reason -->
~~~python
x = 1
~~~

~~~console
A>>> x
1
dmalloc n0> page p
error: no
~~~
`)

func TestParse(t *testing.T) {
	course, err := Parse(sample)
	if err != nil {
		t.Fatal(err)
	}
	if want := []Command{{Line: "m 100", Shown: "0x1\n"}}; !reflect.DeepEqual(course.Setup, want) {
		t.Errorf("the setup is %+v, want %+v", course.Setup, want)
	}

	want := []Step{
		{Parts: []Part{{Prose: "A link and emphasis."}, {Prose: "Predict: who wins?"}}, Question: true},
		{Parts: []Part{
			{Command: &Command{Line: "r _ f.bin", Scratch: "f.bin"}},
			{Command: &Command{
				Line:    "raft",
				Shown:   "n1   leads\n\nterm 4\n",
				Claims:  []string{"n1 leads term"},
				Omit:    []string{"n2 … idle", "n3"},
				Repeat:  true,
				Scratch: "f.bin",
			}},
		}},
		{Parts: []Part{{Code: "x = 1"}, {Task: &Task{Terminal: "A", Statement: "x", Shown: "1\n"}}}},
		{Parts: []Part{{Command: &Command{Line: "page p", Shown: "error: no\n"}}}},
	}
	l := course.Lessons[0]
	if l.Number != 1 || l.Title != "First" || !l.HasTasks() || !reflect.DeepEqual(l.Steps, want) {
		t.Errorf("got %+v\nwant lesson 1, First, with the steps %+v", l, want)
	}
}

func TestParseRefuses(t *testing.T) {
	const session = "\n~~~console\ndmalloc n0> t\nempty\n~~~\n"
	for section, want := range map[string]string{
		"2. Title\ntext":                                     "does not begin with the lesson's number",
		"1. Title\n<!-- step -->":                            "it is empty",
		"1. Title\n**Predict:** what?":                       "has no answer",
		"1. Title\n~~~console\noutput\n~~~":                  "instead of a prompt",
		"1. Title" + session + "<!-- expect: full -->":       `does not contain "full"`,
		"1. Title" + session + "<!-- expct: empty -->":       "unknown directive expct",
		"1. Title" + session + "text\n<!-- await: empty -->": "a command before it",
	} {
		if _, err := Parse(page("# Page\n## " + section)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", section, err, want)
		}
	}
}

func TestUnmet(t *testing.T) {
	c := Command{Claims: []string{"n1 has … votes, so it leads", "sends"}}
	for output, want := range map[string]string{
		"  n1 has 3 votes, so it\n  leads term 5; sends 7": "",
		"n1 has 3 votes, so it leads":                      "sends",
		"votes, so it leads; n1 has 3; sends":              c.Claims[0],
	} {
		if got := c.Unmet(output); got != want {
			t.Errorf("Unmet(%q) = %q, want %q", output, got, want)
		}
	}
}

func TestShorten(t *testing.T) {
	c := Command{Omit: []string{"n2 … idle"}}
	if got, want := c.Shorten("n1 is idle\nn2  is idle\n               since noon\nn2 leads\n"), "n1 is idle\nn2 leads\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := c.Shorten("above\n\nn2 is idle\n\nbelow\n"), "above\n\nbelow\n"; got != want {
		t.Errorf("without a whole paragraph, got %q, want %q", got, want)
	}
}

// What differs from run to run must not be in a command, or in the text that the shell shows beside real output.
func TestTheManualHasNoNumbersOfOneRun(t *testing.T) {
	course, err := Parse(docs.Lessons)
	if err != nil {
		t.Fatal(err)
	}
	if found := regexp.MustCompile(`raft (step|drop) \d|sends \d`).FindString(docs.Lessons); found != "" {
		t.Errorf("the page has a message number in %q; want all, from or to", found)
	}
	position := regexp.MustCompile(`\b(term|entry|entries|index) \d+`)
	for _, l := range course.Lessons {
		for _, step := range l.Steps {
			for _, p := range step.Parts {
				if found := position.FindString(p.Prose); found != "" {
					t.Errorf("lesson %d says %q, which a student's cluster need not have", l.Number, found)
				}
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(sample)
	f.Add(page("#\n## 1. a\n~~~console\nA>>> \ndmalloc n0> \n~~~\n<!-- expect: … -->\n**Predict:**\n\n~~~"))
	f.Fuzz(func(t *testing.T, text string) {
		PlainText(text, 20)
		course, err := Parse(text)
		if err != nil {
			return
		}
		for i, l := range course.Lessons {
			if l.Number != i+1 || len(l.Steps) == 0 || l.Steps[len(l.Steps)-1].Question {
				t.Fatalf("lesson %d is %+v; want that number, and a last step that is no question", i+1, l)
			}
			for _, step := range l.Steps {
				checkStep(t, step)
			}
		}
	})
}

func checkStep(t *testing.T, step Step) {
	if len(step.Parts) == 0 {
		t.Fatal("a step has no parts")
	}
	afterTask := false
	for _, p := range step.Parts {
		if p == (Part{}) {
			t.Fatalf("a part of %+v is empty", step)
		}
		if p.Command != nil && (afterTask || p.Command.Unmet(p.Command.Shown) != "") {
			t.Fatalf("%+v follows a task in its step, or contradicts its own claims", p.Command)
		}
		afterTask = afterTask || p.Task != nil
	}
}

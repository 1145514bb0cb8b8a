package tablefile

import (
	"errors"
	"strings"
	"testing"
)

func TestLastRowOfTotalsRaisesAQuestion(t *testing.T) {
	s := schema(t, "text", `{"n":"int"}`)
	for _, file := range []string{
		"id,n\na,1\nb,2\nTotal,3\n",
		"Total sales\nid;n\na;1\nb;2\nTotal:;3\n;\n",
		"id\tn\r\na\t1\r\nb\t2\r\nGrand Total\t3\r\n",
		"\"id\",\"n\"\n\"a\",1\n\"b\",2\n\"Summe\",3\n",
	} {
		for _, table := range []*Schema{nil, &s} {
			_, err := load(t, file, table, Options{})
			q, ok := errors.AsType[*Question](err)
			if !ok || len(q.Choices) != 2 {
				t.Errorf("%q: got %v, want a question with two choices", file, err)
				continue
			}
			for i, want := range []int{3, 2} {
				x, err := load(t, file, table, q.Answer(Options{}, q.Choices[i].Value))
				if err != nil || len(x.rows) != want {
					t.Errorf("%q as %s: got %d rows, %v; want %d", file, q.Choices[i].Meaning, len(x.rows), err, want)
				}
			}
		}
	}
}

func TestNoAnswerAboutTotalsSkipsOtherLines(t *testing.T) {
	const want = `remove the line if it holds totals; set the option "comment" to none for data`
	for _, file := range []string{"id,n\nTotalEnergies,1\nb,2\nTotal,3\n", "Summary,n\na,1\nb,2\nSum,3\n"} {
		if got := described(t, file, nil, Options{}); !strings.HasSuffix(got, want) {
			t.Errorf("%q: got %s, want %s", file, got, want)
		}
	}
}

func TestLabelsOfTotalsWithoutAQuestion(t *testing.T) {
	for file, wantNote := range map[string]bool{
		"id,n\nTotal,1\nb,2\n":             false,
		"id,n\nTotal,1\n":                  false,
		"name,does\nabs,drops\nsum,adds\n": false,
		"key,n\na,1\ntotal,1\n":            true,
		"id,n\na,1\n# checked\nTotal,1\n":  true,
	} {
		x, err := load(t, file, nil, Options{})
		if err != nil || strings.Contains(strings.Join(x.Notes, "\n"), "if it is a sum") != wantNote {
			t.Errorf("%q: got %v, %v; want a note: %v", file, x.Notes, err, wantNote)
		}
	}
}

func TestExportEndingInTotalRaisesNoQuestion(t *testing.T) {
	s := schema(t, "item:text", `{"n":"int"}`)
	rows, err := read("item,n\na,1\nb,2\ntotal,3\n", s, Options{})
	if err != nil {
		t.Fatal(err)
	}
	checkRoundTrip(t, "total", s, rows)
	if x, err := load(t, write(t, CSV, s, rows), nil, Options{}); err != nil || len(x.rows) != 3 {
		t.Errorf("into a new table: got %d rows, %v; want 3", len(x.rows), err)
	}
}

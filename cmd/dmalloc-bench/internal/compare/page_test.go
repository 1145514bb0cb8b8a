package compare

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every row has its result in exactly one table (COMPARE3).
func TestEachRowHasOneSection(t *testing.T) {
	listed := strings.Fields(headlineRows())
	for _, s := range slices.Concat(userSections, microSections) {
		listed = append(listed, strings.Fields(s.rows)...)
	}
	var all []string
	for _, r := range Rows(1<<30, 256<<20) {
		all = append(all, r.Name)
	}
	slices.Sort(listed)
	slices.Sort(all)
	if !slices.Equal(listed, all) {
		t.Errorf("the sections list\n%v\nbut the rows are\n%v", listed, all)
	}
}

// The manual has the text that the next run would write, so that a run does not undo an edit.
func TestManualHasTheGeneratedText(t *testing.T) {
	var manual []byte
	for _, name := range []string{"performance.md", DetailsFile} {
		text, err := os.ReadFile("../../../../docs/reference/" + name)
		if err != nil {
			t.Fatal(err)
		}
		manual = append(manual, text...)
	}
	const manualRounds = 3
	want := append(strings.Split(pageIntro, "%s"), legend, fmt.Sprintf(method, manualRounds, strings.Join(Groups, ",")), detailsIntro, fmt.Sprintf(detailedMethod, fewRounds), parametersIntro)
	for _, s := range slices.Concat(userSections, microSections) {
		// A new section appears with the first run that measures one of its rows.
		if slices.ContainsFunc(strings.Fields(s.rows), func(row string) bool { return bytes.Contains(manual, []byte("| `"+row+"` |")) }) {
			want = append(want, "## "+s.title+"\n\n"+s.intro+"\n")
		}
	}
	if bytes.Contains(manual, []byte("| `put-1ms-1` |")) {
		want = append(want, networkIntro)
	}
	for _, text := range want {
		if !bytes.Contains(manual, []byte(text)) {
			t.Errorf("the generated pages in docs do not contain:\n%s", text)
		}
	}
}

// The command that the page names measures every row.
func TestAllPeersSelectEveryRow(t *testing.T) {
	all := Rows(1<<30, 256<<20)
	if got, err := Select(all, nil, Groups); err != nil || len(got) != len(all) {
		t.Errorf("%d of %d rows, %v", len(got), len(all), err)
	}
}

// Targets and verdicts appear in the command's output, and on neither page.
func TestPagesHaveNoTargets(t *testing.T) {
	r := golden()
	var pages, table bytes.Buffer
	if err := errors.Join(r.Page(&pages, ""), r.Details(&pages), r.Table(&table)); err != nil {
		t.Fatal(err)
	}
	target := regexp.MustCompile(`\b(targets?|aims?|met|missed|at least \d+|fixed limit)\b`)
	if found := target.FindString(pages.String()); found != "" || !target.Match(table.Bytes()) {
		t.Errorf("the pages contain %q, or the table has no targets", found)
	}
}

// Twice the rate and half the time point the same way.
func TestOrientation(t *testing.T) {
	for _, c := range []struct {
		unit      Unit
		ours      []Sample
		advantage Ratio
		words     string
	}{
		{PerSecond, []Sample{{Value: 2}, {Value: 4}, {Value: 8}}, Ratio{4, 2, 8}, "{4 2 8} faster"},
		{Seconds, []Sample{{Value: 0.5}, {Value: 0.25}, {Value: 0.125}}, Ratio{4, 2, 8}, "{4 2 8} faster"},
		{PerSecond, []Sample{{Value: 2}, {Value: 0.5}, {Value: 0.25}}, Ratio{0.5, 0.25, 2}, "{2 0.5 4} slower"},
		{Percent, []Sample{{Value: 0.5}, {Value: 2}, {Value: 4}}, Ratio{0.5, 0.25, 2}, "{2 0.5 4} more"},
	} {
		o := Outcome{Row: Row{Unit: c.unit}, Us: c.ours, Them: slices.Repeat([]Sample{{Value: 1}}, 3)}
		factor, word := o.inWords()
		if words := fmt.Sprint(factor, " ", word); o.advantage() != c.advantage || words != c.words {
			t.Errorf("%v in %s: %v, %s", c.ours, c.unit, o.advantage(), words)
		}
	}
}

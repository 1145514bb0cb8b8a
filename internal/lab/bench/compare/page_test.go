package compare

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// Every row has its result in exactly one table (COMPARE3).
func TestEachRowHasOneSection(t *testing.T) {
	listed := strings.Fields(headline)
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
		text, err := os.ReadFile("../../../../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		manual = append(manual, text...)
	}
	want := []string{pageIntro, legend, fmt.Sprintf(method, fewRounds), detailsIntro, parametersIntro}
	for _, s := range slices.Concat(userSections, microSections) {
		want = append(want, "## "+s.title+"\n\n"+s.intro+"\n")
	}
	for _, text := range want {
		if !bytes.Contains(manual, []byte(text)) {
			t.Errorf("the generated pages in docs do not contain:\n%s", text)
		}
	}
}

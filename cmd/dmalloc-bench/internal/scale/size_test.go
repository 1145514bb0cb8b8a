package scale

import (
	"slices"
	"strings"
	"testing"
)

func TestSizeReportShowsGrowthAndFailures(t *testing.T) {
	refused := Writer{Requests: 9, Errors: 2, Error: "timeout"}
	excused := refused
	excused.Excused = true
	r := SizeReport{Results: []SizeResult{{Dataset: Dataset{Keys: 1000},
		Tenth: []Cost{{Step: "load", Seconds: 2, CPU: 1, Read: 1 << 20, Writer: refused}, {Step: "restore", Failed: "no space"}},
		Full:  []Cost{{Step: "load", Seconds: 30, CPU: 9, Read: 10 << 20}, {Step: "restore", Seconds: 4, Writer: excused}, {Step: "export", Failed: "differs"}}}}}
	want := []string{
		"100 keys of 100 B, load: 2 of the writer's 9 requests failed: timeout",
		"100 keys of 100 B, restore: no space",
		"1000 keys of 100 B, export: differs",
	}
	if got := r.Results[0].Failures(); !slices.Equal(got, want) {
		t.Errorf("failures: %q", got)
	}
	var page strings.Builder
	if err := r.Page(&page); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"| load | 30.0 (15.0×) | 9.00 (9.0×) | 10.0 (10.0×) | 0.00 |", "| restore | 4.00 | 0.00 |", "| 2 of 9 |", "| export | failed |", "**Failed:** " + want[2]} {
		if !strings.Contains(page.String(), line) {
			t.Errorf("the page lacks %q:\n%s", line, &page)
		}
	}
}

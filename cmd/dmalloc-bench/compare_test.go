package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
)

// Only the manual's page is split in two. Any other file gets the whole report, and no second file is replaced.
func TestWritePages(t *testing.T) {
	dir := t.TempDir()
	details := filepath.Join(dir, compare.DetailsFile)
	if err := os.WriteFile(details, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	hasDetails := func(file string) bool {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(text), "| `writes-raw` |")
	}
	r := &compare.Report{Outcomes: compare.Plan(compare.Rows(1<<20, 1<<20))}
	for _, name := range []string{"other.md", "performance.md"} {
		file, split := filepath.Join(dir, name), name == "performance.md"
		if err := writePages(file, r); err != nil {
			t.Fatal(err)
		}
		if hasDetails(file) == split || hasDetails(details) != split {
			t.Errorf("%s: the micro-benchmarks are in the wrong file", name)
		}
	}
}

// A page links to the chart beside it, and has the rows that were measured although another one failed.
func TestWriteChart(t *testing.T) {
	rows, err := compare.Select(compare.Rows(1<<20, 1<<20), []string{"writes-etcd", "reads-etcd"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	r := &compare.Report{Outcomes: []compare.Outcome{
		{Row: rows[0], Us: []compare.Sample{{Value: 6}}, Them: []compare.Sample{{Value: 2}}},
		{Row: rows[1], Skipped: "etcd exited"},
	}}
	dir := t.TempDir()
	if err := writePages(filepath.Join(dir, "my run.md"), r); err != nil {
		t.Fatal(err)
	}
	for name, wants := range map[string][]string{
		"my run.md":          {"](my%20run-summary.svg)", "**3.00× faster**", "not measured: etcd exited"},
		"my run-summary.svg": {">3.00× faster<"},
	} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		for _, want := range wants {
			if !strings.Contains(string(text), want) {
				t.Errorf("%s lacks %q (%v)", name, want, err)
			}
		}
	}
}

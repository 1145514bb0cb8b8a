package history

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

func TestHistoryFile(t *testing.T) {
	slow.Skip(t)
	file := filepath.Join(t.TempDir(), "deep", "er", "h")
	p, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range []string{"m 1", "m 1", "", "  t ", strings.Repeat("x", MaxLength+1), "m 1"} {
		p.Add(l)
	}
	if q, err := Load(file); err != nil || strings.Join(q.Lines, "|") != "m 1|t|m 1" {
		t.Errorf("%q, %v", q.Lines, err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	for range 3 * MaxLines {
		p.Add("a")
		p.Add("b")
	}
	if q, err := Load(file); err != nil || len(q.Lines) != MaxLines {
		t.Errorf("%d lines, %v", len(q.Lines), err)
	}
	if data, _ := os.ReadFile(file); bytes.Count(data, []byte("\n")) != MaxLines {
		t.Errorf("the file was not shortened: %d lines", bytes.Count(data, []byte("\n")))
	}
	if _, err := Load(filepath.Dir(file)); err == nil {
		t.Error("a directory cannot keep lines")
	}
}

package csvtext

import (
	"bufio"
	"encoding/csv"
	"slices"
	"strings"
	"testing"
)

// FuzzScanner checks that whatever encoding/csv accepts has the same cells here.
func FuzzScanner(f *testing.F) {
	f.Add("a,\"b\"\"\r\n,c\",\r\n\n\"\",d\r")
	f.Fuzz(func(t *testing.T, file string) {
		r := csv.NewReader(strings.NewReader(file))
		r.FieldsPerRecord = -1
		want, wantErr := r.ReadAll()
		var got [][]string
		s := Scanner{Dialect: Dialect{Delimiter: ',', Quoting: DoubleQuotes}, Limit: len(file), In: bufio.NewReaderSize(strings.NewReader(file), 16)}
		for line, err := s.NextLine(); err == nil; line, err = s.NextLine() {
			if len(line) > 0 && s.Split(line) == nil {
				got = append(got, slices.Clone(s.Cells))
			}
		}
		if wantErr == nil && len(file) < MaxCells && !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

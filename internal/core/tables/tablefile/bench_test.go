package tablefile

import (
	"io"
	"strings"
	"testing"
)

// BenchmarkFile reads and writes a thousand small rows.
func BenchmarkFile(b *testing.B) {
	s := schema(b, "text", `{"balance":"int","owner":"text"}`)
	rows, _ := read("key,balance,owner\n"+strings.Repeat("user0001234,123456,Owner 123456\n", 1000), s, Options{})
	for _, format := range []string{CSV, JSONLines} {
		file := write(b, format, s, rows)
		b.Run("read/"+format, func(b *testing.B) {
			for b.Loop() {
				f, _ := Open(sourceOf(file), Options{})
				if _, err := f.Read(s, func(Row) error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run("write/"+format, func(b *testing.B) {
			w, _ := NewWriter(io.Discard, format, s, false)
			for b.Loop() {
				for _, r := range rows {
					if err := w.Write(r); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

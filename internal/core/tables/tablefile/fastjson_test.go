package tablefile

import (
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	"dmalloc/internal/core/tables"
)

func FuzzFastPathAgrees(f *testing.F) {
	for _, s := range []string{` {"a" : [1, -2.5e3,true,null ,{}],"b\"\\":"é\n"} `, `{"a":1,"\u0061":2}`, `["\ud800"]`, `"\ud83d\ude00"`, "0", "[[]]", `{"a":}`,
		strings.Repeat("[", 40) + strings.Repeat("]", 40), strings.Repeat("[", 70) + strings.Repeat("]", 70)} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		got, err := parseJSON(input)
		want, wantErr := tables.ParseFileJSON(input)
		if !reflect.DeepEqual(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Errorf("got %#v, %v; want %#v, %v", got, err, want, wantErr)
		}
	})
}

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

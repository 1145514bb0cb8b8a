package tanlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

func TestAppendRecordWritesAsTanDoes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		records := drawRecords(t)
		var file []byte
		for _, r := range records {
			file = append(file, AppendRecord(nil, int64(len(file)), r)...)
		}
		if want, _ := encode(records); !bytes.Equal(file, want) {
			t.Fatalf("%d bytes, and tan writes %d", len(file), len(want))
		}
	})
}

// A damaged file yields no records at all, so the caller never acts on the part before the damage.
func TestReadRecords(t *testing.T) {
	whole, ends := encode([][]byte{bytes.Repeat([]byte("a"), 600), bytes.Repeat([]byte("b"), 600), bytes.Repeat([]byte("c"), 2000)})
	fill := bytes.Repeat(FillPattern(), 1024)
	for name, c := range map[string]struct {
		change  func(file []byte)
		records int
		damaged bool
	}{
		"as written":                     {func([]byte) {}, 3, false},
		"a sector of the last unwritten": {func(file []byte) { copy(file[2048:2560], fill) }, 2, false},
		"a bit of the second":            {func(file []byte) { file[ends[1]-5] ^= 1 }, 0, true},
		"a bit of the last":              {func(file []byte) { file[ends[2]-700] ^= 1 }, 0, true},
	} {
		file, path := bytes.Clone(fill), filepath.Join(t.TempDir(), "journal")
		copy(file, whole)
		c.change(file)
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		records, damage := 0, (*DamageError)(nil)
		err := ReadRecords(path, nil, func([]byte) error { records++; return nil })
		if records != c.records || errors.As(err, &damage) != c.damaged || !c.damaged && err != nil {
			t.Errorf("%s: %d records, %v", name, records, err)
		}
	}
}

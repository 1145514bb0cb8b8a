package holder

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"dmalloc/internal/core/leases/prealloc"
	"dmalloc/message"
)

// A run file decodes to exactly what was written, or fails to decode.
func TestRunFile(t *testing.T) {
	dir := t.TempDir()
	x, err := createRunFile(dir, 7, "boot")
	if err != nil {
		t.Fatal(err)
	}
	defer x.close()
	if err := x.recordCompany(3); err != nil {
		t.Fatal(err)
	}
	for n := range uint64(3) {
		if err := x.recordHanded(prealloc.Out{Company: 3, Number: 100 + n%2, Handed: n + 1, Slot: int(n % 2)}); err != nil {
			t.Fatal(err)
		}
	}
	got, err := readRunFile(dir, 7, "boot")
	if want := []prealloc.Row{{Company: 3, Number: 100, Handed: 3}, {Company: 3, Number: 101, Handed: 2}}; err != nil || !slices.Equal(got.rows, want) || !slices.Equal(got.companies, []message.CompanyID{3}) {
		t.Fatalf("%+v %v", got, err)
	}
	if _, err := readRunFile(dir, 7, "another"); err == nil {
		t.Fatal("after a loss of power it was believed")
	}
	b, err := os.ReadFile(runFilePath(dir, 7))
	if err != nil {
		t.Fatal(err)
	}
	for at := range slotsOffset + 2*slotBytes {
		bad := bytes.Clone(b)
		bad[at] ^= 4
		if y, err := decodeRunFile(bad, "boot"); err == nil {
			t.Fatalf("a flipped bit at %d was not seen: %+v", at, y)
		}
	}
	if s := listRunFiles(dir, 8); !slices.Equal(s, []uint64{7}) || len(listRunFiles(dir, 7)) != 0 {
		t.Fatal(s)
	}
	for range 2 { // removing a missing file succeeds
		if err := removeRunFile(dir, 7); err != nil {
			t.Fatal(err)
		}
	}
	if len(listRunFiles(dir, 8)) != 0 {
		t.Fatal("it is still there")
	}
}

func FuzzRunFile(f *testing.F) {
	dir := f.TempDir()
	x, err := createRunFile(dir, 7, "boot")
	if err != nil {
		f.Fatal(err)
	}
	defer x.close()
	_, _ = x.recordCompany(1), x.recordHanded(prealloc.Out{Company: 1, Number: 5, Handed: 9, Slot: 2})
	b, err := os.ReadFile(runFilePath(dir, 7))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		y, err := decodeRunFile(b, "boot")
		if err == nil && (len(y.rows) > prealloc.MaxRuns || len(y.companies) > message.MaxCompany) {
			t.Fatalf("%+v", y)
		}
	})
}

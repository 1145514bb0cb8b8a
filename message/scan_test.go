package message

import (
	"bytes"
	"reflect"
	"testing"
)

func TestScanRows(t *testing.T) {
	row := Row{Key: []byte("k"), Version: 300, Kind: 2, Size: 3, Deadline: 9, Value: []byte("abc")}
	for mode, want := range map[ScanMode]string{
		ScanPlain:  "\x01k\xac\x02\x02\x03", // released clients parse this
		ScanKeys:   "\x01k\xac\x02\x02\x03\x09",
		ScanValues: "\x01k\xac\x02\x02\x03\x09\x03abc",
	} {
		b := AppendScanRow(nil, mode, &row)
		if string(b) != want {
			t.Errorf("mode %d encodes %q, want %q", mode, b, want)
		}
		for n := 1; n < len(b); n++ {
			if _, err := ParseScanRows(mode, b[:n]); err == nil {
				t.Errorf("mode %d accepts the truncated row %q", mode, b[:n])
			}
		}
	}
	if got, err := ParseScanRows(ScanValues, AppendScanRow(nil, ScanValues, &row)); err != nil || !reflect.DeepEqual(got, []Row{row}) {
		t.Errorf("%+v, %v", got, err)
	}
	if ScanLength(ScanPlain, true) != 1 || ScanLength(ScanPlain, false) != 0 {
		t.Error("released clients compare the length of a plain reply with 1")
	}
}

func TestKeyAfter(t *testing.T) {
	if got := KeyAfter([]byte("a")); string(got) != "a\x00" {
		t.Errorf("%q follows a", got)
	}
	longest := append([]byte("a"), bytes.Repeat([]byte{0xff}, MaxKey-1)...)
	if got := KeyAfter(longest); string(got) != "b" || longest[0] != 'a' {
		t.Errorf("%q follows the longest key", got)
	}
}

func FuzzScanReplies(f *testing.F) {
	f.Add(AppendScanRow(nil, ScanValues, &Row{Key: []byte("k"), Size: 1, Value: []byte("v")}))
	f.Add(AppendTally(nil, Tally{Count: 7, Digest: make([]byte, 32), Next: []byte("k")}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if rows, err := ParseScanRows(ScanValues, b); err == nil {
			var again []byte
			for i := range rows {
				again = AppendScanRow(again, ScanValues, &rows[i])
			}
			if got, err := ParseScanRows(ScanValues, again); err != nil || !reflect.DeepEqual(got, rows) {
				t.Errorf("%+v became %+v, %v", rows, got, err)
			}
		}
		if tally, err := ParseTally(b); err == nil {
			if got, err := ParseTally(AppendTally(nil, tally)); err != nil || !reflect.DeepEqual(got, tally) {
				t.Errorf("%+v became %+v, %v", tally, got, err)
			}
		}
	})
}

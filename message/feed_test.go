package message

import (
	"bytes"
	"math"
	"reflect"
	"testing"
)

func feedRows() []FeedRow {
	return []FeedRow{
		{Key: []byte("k"), Index: 7, Version: 7, Before: 0, Edit: []byte("an edit")},
		{Key: bytes.Repeat([]byte{0xff}, MaxKey), Index: math.MaxUint64, Version: 0, Before: math.MaxUint64},
		{Key: []byte{0}, Index: 8, Version: 9, Before: 7},
	}
}

func TestFeedRows(t *testing.T) {
	var b []byte
	for _, r := range feedRows() {
		b = AppendFeedRow(b, &r)
	}
	got, err := ParseFeedRows(b)
	if err != nil || !reflect.DeepEqual(got, feedRows()) {
		t.Errorf("%+v %v", got, err)
	}
	whole := map[int]bool{0: true}
	for n, i := 0, 0; i < len(feedRows()); i++ {
		n += len(AppendFeedRow(nil, &feedRows()[i]))
		whole[n] = true
	}
	for n := range b {
		if _, err := ParseFeedRows(b[:n]); (err == nil) != whole[n] {
			t.Errorf("cut off after %d bytes: %v", n, err)
		}
	}
}

// Rows that decode are unchanged by encoding and decoding them again.
func FuzzFeedRows(f *testing.F) {
	var b []byte
	for _, r := range feedRows() {
		b = AppendFeedRow(b, &r)
		f.Add(b)
	}
	f.Add([]byte{1, 'k', 0x80})
	f.Fuzz(func(t *testing.T, b []byte) {
		all, err := ParseFeedRows(b)
		if err != nil {
			return
		}
		var again []byte
		for i := range all {
			again = AppendFeedRow(again, &all[i])
		}
		if got, err := ParseFeedRows(again); err != nil || !reflect.DeepEqual(got, all) {
			t.Errorf("%x is %+v, then %+v %v", b, all, got, err)
		}
	})
}

package message

import (
	"encoding/binary"
	"reflect"
	"testing"
	"time"
)

func TestParseTTL(t *testing.T) {
	for text, want := range map[string]time.Duration{"1ms": time.Millisecond, "1.5s": 1500 * time.Millisecond, "1h30m": 90 * time.Minute, "7d": 168 * time.Hour, "3650d": MaxTTL,
		"1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour, "1d-1h": 0, "1d5": 0, "1h1d": 0, "3650d1s": 0, "999999d": 0,
		"": 0, "0": 0, "0s": 0, "0d": 0, "-5s": 0, "-1d": 0, "30": 0, "1us": 0, "d": 0, "3651d": 0, "65535d": 0, "999999999h": 0, "soon": 0} {
		if got, err := ParseTTL(text); got != want || (want == 0) != (CodeOf(err) == InvalidArgument) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

func FuzzParseTTL(f *testing.F) {
	f.Add("1h30m")
	f.Add("7d")
	f.Fuzz(func(t *testing.T, text string) {
		if ttl, err := ParseTTL(text); err == nil {
			if ms, err := TTLMillis(ttl); err != nil || ms == 0 {
				t.Errorf("%q is accepted, but is %d ms: %v", text, ms, err)
			}
		}
	})
}

// Programs that predate causes read the same rows as before.
func TestFeedRowCause(t *testing.T) {
	plain := AppendFeedRow(nil, &FeedRow{Key: []byte("k"), Index: 9, Before: 3})
	for _, cause := range []Cause{CauseRequest, CauseExpired, CauseMoved} {
		row := FeedRow{Key: []byte("k"), Index: 9, Before: 3, Cause: cause}
		b := AppendFeedRow(nil, &row)
		if got, err := ParseFeedRows(b); err != nil || !reflect.DeepEqual(got, []FeedRow{row}) {
			t.Errorf("cause %d: got %+v, %v", cause, got, err)
		}
		rest := b[len(plain)-1:]
		if length, n := binary.Uvarint(rest); length != 0 || n != len(rest) {
			t.Errorf("cause %d: the edit's length is encoded as %x", cause, rest)
		}
	}
}

func TestBatchTime(t *testing.T) {
	for _, row := range []struct {
		format    int
		now, want uint64
		version   byte
	}{{5, 1e12, 0, Version}, {6, 0, 0, versionWithFormat}, {6, 1e12, 1e12, versionWithTime}} {
		b := (&Batch{Format: row.format, Now: row.now}).AppendHead(nil, 0)
		if got, err := DecodeBatch(b); err != nil || got.Now != row.want || b[0] != row.version {
			t.Errorf("%+v: version %d, decoded as %+v, %v", row, b[0], got, err)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"-1.5s": -1500 * time.Millisecond, "+2m": 2 * time.Minute, "1d12h": 36 * time.Hour,
		"106751d": 106751 * 24 * time.Hour, "106751d24h": 0, "106752d": 0, "-1d": 0, "5": 0, "": 0} {
		if got, err := ParseDuration(text); got != want || (want == 0) != (CodeOf(err) == InvalidArgument) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

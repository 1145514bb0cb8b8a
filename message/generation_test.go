package message

import (
	"errors"
	"math"
	"strconv"
	"testing"
)

func TestTermText(t *testing.T) {
	for term, want := range map[uint64]string{0: "0", 7: "7", 1<<32 - 1: "4294967295", 4294967298: "1:2", 12<<32 + 345: "12:345"} {
		if got := TermText(term); got != want {
			t.Errorf("TermText(%d) = %q, want %q", term, got, want)
		}
	}
}

func TestParseIndexAcceptsBothForms(t *testing.T) {
	for index, want := range map[uint64]string{0: "0", 812: "812", 1<<40 - 1: "1099511627775", 1 << 40: "1:0", 1099511627793: "1:17",
		math.MaxUint64: "16777215:1099511627775"} {
		if got := IndexText(index); got != want {
			t.Errorf("IndexText(%d) = %q, want %q", index, got, want)
		}
		for _, text := range []string{want, strconv.FormatUint(index, 10)} {
			if got, err := ParseIndex(text); got != index || err != nil {
				t.Errorf("ParseIndex(%q) = %d, %v, want %d", text, got, err, index)
			}
		}
	}
}

func TestParseIndexRejects(t *testing.T) {
	for want, texts := range map[error][]string{
		strconv.ErrSyntax: {"", ":", "1:", ":2", "1:2:3", "-1:2", "1:+2", "1: 2", "1.2", "0x1:2"},
		strconv.ErrRange:  {"16777216:1", "0:1099511627776", "18446744073709551616"},
	} {
		for _, text := range texts {
			if got, err := ParseIndex(text); !errors.Is(err, want) {
				t.Errorf("ParseIndex(%q) = %d, %v, want %v", text, got, err, want)
			}
		}
	}
}

func FuzzParseIndex(f *testing.F) {
	for _, s := range []string{"812", "1:17", "0:0", "1:", ":1", "1:2:3", "18446744073709551615", "16777216:1", "1:1099511627776"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		n, err := ParseIndex(s)
		if err != nil {
			if !errors.Is(err, strconv.ErrSyntax) && !errors.Is(err, strconv.ErrRange) {
				t.Errorf("ParseIndex(%q) returned %v", s, err)
			}
			return
		}
		if back, err := ParseIndex(IndexText(n)); back != n || err != nil {
			t.Errorf("%q is %d, which prints as %q and parses as %d, %v", s, n, IndexText(n), back, err)
		}
	})
}

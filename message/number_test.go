package message

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"testing"
)

func TestParseNumber(t *testing.T) {
	for in, want := range map[string]uint64{"0": 0, "000": 0, "8": 8, "08": 8, "010": 10, "0099": 99, "0x10": 16, "0X1f": 31, "0x010": 16, "0o17": 15, "0b101": 5,
		"1_000": 1000, "0_8": 8, "0x5000_0000_1000": HeapBase + PageSize, "18446744073709551615": math.MaxUint64, "00018446744073709551615": math.MaxUint64} {
		if got, err := ParseNumber(in); err != nil || got != want {
			t.Errorf("ParseNumber(%q) = %d, %v; want %d", in, got, err, want)
		}
	}
	for in, want := range map[string]error{"": strconv.ErrSyntax, "+1": strconv.ErrSyntax, "-1": strconv.ErrSyntax, "_": strconv.ErrSyntax, "_1": strconv.ErrSyntax, "0_": strconv.ErrSyntax,
		"0__1": strconv.ErrSyntax, "00x1": strconv.ErrSyntax, "0x": strconv.ErrSyntax, "0b2": strconv.ErrSyntax, "1,000": strconv.ErrSyntax, "1e3": strconv.ErrSyntax, " 1": strconv.ErrSyntax,
		"18446744073709551616": strconv.ErrRange, "0x10000000000000000": strconv.ErrRange} {
		if got, err := ParseNumber(in); !errors.Is(err, want) {
			t.Errorf("ParseNumber(%q) = %d, %v; want %v", in, got, err, want)
		}
	}
}

func TestParseWord(t *testing.T) {
	for in, want := range map[string]uint64{"010": 10, "+08": 8, "-5": math.MaxUint64 - 4, "-010": math.MaxUint64 - 9, "-0x1": math.MaxUint64, "-0": 0,
		"-9223372036854775808": 1 << 63, "18446744073709551615": math.MaxUint64} {
		if got, err := ParseWord(in); err != nil || got != want {
			t.Errorf("ParseWord(%q) = %d, %v; want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "-", "+", "--1", "+-1", "-9223372036854775809", "x"} {
		if got, err := ParseWord(in); err == nil {
			t.Errorf("ParseWord(%q) = %d", in, got)
		}
	}
}

// The error for a number with thousands separators suggests the plain form.
func TestThousandsSeparatorsAreRejected(t *testing.T) {
	for in, want := range map[string]string{"1,000": "write 1000", "1.000.000": "write 1000000", "12'345": "write 12345", "12’345": "write 12345",
		"1,00": "expected a number of bytes", "1234,567": "expected a number of bytes", "1.5": "expected a number of bytes", ",000": "expected a number of bytes", "1,,000": "expected a number of bytes", "1,000,": "expected a number of bytes"} {
		if _, err := ParseSize(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseSize(%q): %v; want %q", in, err, want)
		}
	}
}

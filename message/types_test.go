package message

import (
	"errors"
	"fmt"
	"testing"
)

func TestParseSize(t *testing.T) {
	for in, want := range map[string]uint64{"100": 100, "4k": 4096, "4K": 4096, "1MiB": 1 << 20, "1mb": 1 << 20, "2GiB": 2 << 30, "1T": 1 << 40, "7b": 7, "0": 0, "010": 10, "08k": 8192, "0x10": 16, "0x1b": 27, "0b": 0, "1_000": 1000, "4 KiB": 4096, "1 byte": 1, "100 bytes": 100, "1.5 MiB": 3 << 19, "2.25KiB": 2304, "0.5GiB": 1 << 29,
		"18446744073709551615": 1<<64 - 1} {
		if got, err := ParseSize(in); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %d, %v; want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "-1", "1e30", "x", "1.5k", "4kk", "4i", "0x", "0x10k", "_1", "1_", "1_k", "1__0", "18446744073709551616", "16777216T", " 1", "1 ", "1  k", "1. MiB", ".5 MiB", "1.3 MiB", "1.0000000 KiB", "1.5", "1.5 bytes", "1ib", "9999999999999999999999"} {
		if got, err := ParseSize(in); CodeOf(err) != InvalidArgument {
			t.Errorf("ParseSize(%q) = %d, %v; want invalid_argument", in, got, err)
		}
	}
	for n, want := range map[uint64]string{0: "0", 100: "100", 4096: "4KiB", 1 << 20: "1MiB", 3 << 30: "3GiB", 4097: "4097"} {
		if got := FormatSize(n); got != want {
			t.Errorf("FormatSize(%d) = %s; want %s", n, got, want)
		}
	}
}

// SizeText is exact, and RoughSize is close.
func TestSizeText(t *testing.T) {
	for n, want := range map[uint64][2]string{0: {"0 bytes", "0 bytes"}, 1: {"1 byte", "1 byte"}, 100: {"100 bytes", "100 bytes"}, 4096: {"4 KiB", "4 KiB"},
		4097: {"4097 bytes", "4097 bytes"}, 1536: {"1.5 KiB", "1.5 KiB"}, 3 << 19: {"1.5 MiB", "1.5 MiB"}, 10_000_000: {"10000000 bytes", "9765 KiB"},
		70 << 20: {"70 MiB", "70 MiB"}, 70<<20 + 5: {"73400325 bytes", "70 MiB"}, 1<<40 + 1<<30: {"1025 GiB", "1025 GiB"}, 1<<64 - 1: {"18446744073709551615 bytes", "16777215 TiB"},
		1<<64 - 512: {"18014398509481983.5 KiB", "16777215 TiB"}, 18440774463709551616: {"18008568812216359 KiB", "16771786 TiB"}} {
		if got := SizeText(n); got != want[0] {
			t.Errorf("SizeText(%d) = %s; want %s", n, got, want[0])
		}
		if got := RoughSize(n); got != want[1] {
			t.Errorf("RoughSize(%d) = %s; want %s", n, got, want[1])
		}
	}
}

func TestParseAddr(t *testing.T) {
	for in, want := range map[string]Addr{"0x500000001000": HeapBase + PageSize, "0X5": 5, "87960930226176": HeapBase + PageSize, "0": 0, "010": 10, "1_000": 1000, "0x5000_0000_1000": HeapBase + PageSize} {
		if got, err := ParseAddr(in); err != nil || got != want {
			t.Errorf("ParseAddr(%q) = %v, %v; want %v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "0x", "-1", "abc", "0xg", "_1", "+1", "0x1__0", "0x10000000000000000"} {
		if _, err := ParseAddr(in); CodeOf(err) != InvalidArgument {
			t.Errorf("ParseAddr(%q): %v; want invalid_argument", in, err)
		}
	}
}

func TestCompanyAddressWindows(t *testing.T) {
	if c, ok := Addr(HeapBase).Company(); !ok || c != 1 {
		t.Errorf("first window belongs to %v, %v", c, ok)
	}
	if CompanyID(1).Limit() != 0x501000000000 {
		t.Errorf("limit of company 1 is %v", CompanyID(1).Limit())
	}
	if _, ok := Addr(HeapBase - 1).Company(); ok {
		t.Error("below the heap lies a window")
	}
	if _, ok := CompanyID(MaxCompany).Limit().Company(); ok {
		t.Error("above the heap lies a window")
	}
}

func TestEveryCodeHasANameAndStatus(t *testing.T) {
	names := map[string]bool{}
	for c := Done; c < codeEnd; c++ {
		if names[c.String()] || codes[c].name == "" || codes[c].status == 0 {
			t.Errorf("code %d has no row of its own", c)
		}
		names[c.String()] = true
	}
}

func TestErrorCodes(t *testing.T) {
	err := fmt.Errorf("while testing: %w", Errorf(AlreadyFree, "%v is already free", Addr(HeapBase)))
	if CodeOf(err) != AlreadyFree || !errors.Is(err, &Error{Code: AlreadyFree}) || errors.Is(err, &Error{Code: Timeout}) {
		t.Errorf("class of %v is %v", err, CodeOf(err))
	}
	if CodeOf(errors.New("x")) != Internal || CodeOf(nil) != Done {
		t.Error("errors without a class")
	}
}

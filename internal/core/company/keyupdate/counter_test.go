package keyupdate

import (
	"bytes"
	"math"
	"math/big"
	"strconv"
	"testing"

	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// asPut returns what a put of n stores in a table that has this form of counter.
func asPut(t *testing.T, form message.CounterForm, n int64) []byte {
	name, value := "int", any(n)
	switch form {
	case message.CounterText:
		name, value = "text", strconv.FormatInt(n, 10)
	case message.CounterBytes:
		name, value = "bytes", strconv.AppendInt(nil, n, 10)
	}
	kind, err := tables.ParseType([]byte(name))
	if err != nil {
		t.Fatal(err)
	}
	b, err := kind.Encode(value)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// KEYUPDATE2. An increment and a put of the sum must store the same bytes.
func FuzzAdd(f *testing.F) {
	for _, n := range []int64{0, 23, 255, 65535, 1<<24 - 1, 1<<32 - 1, math.MaxInt64 - 1, math.MaxInt64} {
		f.Add(n, int64(1), []byte("007"))
		f.Add(^n, int64(-1), []byte{0x1b, 0xff, 0, 0, 0, 0, 0, 0, 0}) // an unsigned integer beyond int64
		f.Add(n, int64(math.MinInt64), []byte{0xf9, 0x3e, 0})         // 1.5
		f.Add(^n, n, []byte{})
	}
	f.Fuzz(func(t *testing.T, n, delta int64, other []byte) {
		want := new(big.Int).Add(big.NewInt(n), big.NewInt(delta))
		for form := message.CounterInt; form <= message.CounterBytes; form++ {
			value, sum, err := Add(form, asPut(t, form, n), true, delta)
			if !want.IsInt64() && message.CodeOf(err) != message.OutOfBounds ||
				want.IsInt64() && (err != nil || sum != want.Int64() || !bytes.Equal(value, asPut(t, form, sum)) || len(value) > maxCounter) {
				t.Errorf("form %d: %d + %d is %d, stored as %x: %v", form, n, delta, sum, value, err)
			}
			if _, sum, err := Add(form, other, true, 0); err == nil && !bytes.Equal(other, asPut(t, form, sum)) {
				t.Errorf("form %d: %x is taken for %d", form, other, sum)
			}
		}
	})
}

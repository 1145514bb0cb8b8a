package tables

import (
	"encoding/json"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// decimal is an exact number: digits × 10^exponent. The digits have no leading or trailing zeros, so equal numbers are
// equal structs. Unlike math/big it takes linear time, whatever the exponent.
type decimal struct {
	negative bool
	digits   string // empty for zero
	exponent int64
}

// parseDecimal reads a number in JSON's syntax.
func parseDecimal(s string) (d decimal) {
	s, d.negative = strings.CutPrefix(s, "-")
	if i := strings.IndexAny(s, "eE"); i >= 0 {
		// An exponent that exceeds 48 bits is clamped, so the error is ignored. That is far beyond any number that can be stored,
		// and leaves space for the addition below.
		d.exponent, _ = strconv.ParseInt(s[i+1:], 10, 48)
		s = s[:i]
	}

	integer, fraction, _ := strings.Cut(s, ".")
	all := strings.TrimLeft(integer+fraction, "0")
	d.digits = strings.TrimRight(all, "0")
	if d.digits == "" {
		return decimal{}
	}
	// Each trailing zero that was removed raises the exponent by one, and each digit of the fraction lowers it by one.
	d.exponent += int64(len(all) - len(d.digits) - len(fraction))
	return d
}

// shortest is the decimal that JSON shows for f.
func shortest(f float64) decimal { return parseDecimal(strconv.FormatFloat(f, 'e', -1, 64)) }

// decimalOf converts a number that was given in decimal digits, or as an integer.
func decimalOf(v any) (decimal, bool) {
	switch v := v.(type) {
	case json.Number:
		return parseDecimal(string(v)), true
	case int64:
		return parseDecimal(strconv.FormatInt(v, 10)), true
	case uint64:
		return parseDecimal(strconv.FormatUint(v, 10)), true
	case big.Int: // the CBOR decoder returns this, not a pointer, for a Go value that exceeds 64 bits
		return parseDecimal(v.String()), true
	}
	return decimal{}, false
}

func (d decimal) sign() string {
	if d.negative {
		return "-"
	}
	return ""
}

// float returns the nearest float64, and whether that reads back as d. So 0.1 is exact, although no binary fraction equals it.
func (d decimal) float() (f float64, exact bool) {
	exponent := d.exponent + int64(len(d.digits)) // for 0.DIGITS
	f, err := strconv.ParseFloat(d.sign()+"0."+d.digits+"e"+strconv.FormatInt(exponent, 10), 64)
	return f, err == nil && shortest(f) == d
}

// integer returns d as an int64 or, if it is too large for that, as a uint64. It returns false if d has a fraction or fits
// neither.
func (d decimal) integer() (any, bool) {
	const maxDigits = 20 // of a uint64
	if d.exponent < 0 || int64(len(d.digits))+d.exponent > maxDigits {
		return nil, false
	}
	s := "0" + d.digits + strings.Repeat("0", int(d.exponent)) // the leading 0 is for zero, which has no digits
	if n, err := strconv.ParseInt(d.sign()+s, 10, 64); err == nil {
		return n, true
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return n, err == nil && !d.negative
}

// asInt64 returns v if it is an integer of 64 bits that was written without a fraction or an exponent.
func asInt64(v any) (int64, bool) {
	switch v := v.(type) {
	case json.Number:
		n, err := strconv.ParseInt(string(v), 10, 64)
		return n, err == nil
	case int64:
		return v, true
	case uint64:
		return int64(v), v <= math.MaxInt64
	}
	return 0, false
}

// fitFloat converts a number for the type float, which has one zero and, like JSON, neither NaN nor infinities. Adding 0 to a
// float turns -0 into 0.
//
// why matters only if ok is false. It is then the reason why the number cannot be stored, or empty if v is not a number at all.
func fitFloat(v any) (f float64, why string, ok bool) {
	if f, ok := v.(float64); ok {
		finite := !math.IsNaN(f) && !math.IsInf(f, 0)
		return f + 0, "JSON cannot represent NaN or infinity; store it as text", finite // the reason applies only if it is not finite
	}

	d, ok := decimalOf(v)
	if !ok {
		return 0, "", false
	}
	switch f, exact := d.float(); {
	case exact:
		return f + 0, "", true
	case math.IsInf(f, 0):
		return 0, "it is out of range for a 64-bit float; store it as a quoted string, with the type text or any", false
	default:
		why := "a 64-bit float would round it to " + string(mustJSON(f+0)) +
			"; use that number instead, or store it as a quoted string, with the type text or any"
		return 0, why, false
	}
}

// fitNumber converts a number for the type any. JSON has one kind of number, so the value alone chooses the encoding
// (TABLE4): int64, else float64, else uint64. The order is fixed, because content keys depend on it. why and ok are as in
// fitFloat.
func fitNumber(v any) (x any, why string, ok bool) {
	if n, ok := asInt64(v); ok {
		return n, "", true
	}
	if f, ok := v.(float64); ok && math.Abs(f) < 1<<63 && f == math.Trunc(f) {
		return int64(f), "", true
	}

	// A whole number may also be written with a fraction or an exponent, such as 1.0 or 1e3. n becomes an int64, which is used at
	// once, or a uint64, which is the last resort after float64.
	var n any
	var isInteger bool
	if d, ok := decimalOf(v); ok {
		n, isInteger = d.integer()
	}
	if _, signed := n.(int64); signed {
		return n, "", true
	}

	f, why, ok := fitFloat(v)
	if !ok && isInteger { // only a uint64 holds it exactly
		return n, "", true
	}
	return f, why, ok
}

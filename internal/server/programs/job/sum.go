package job

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"math"
	"math/big"
	"strconv"
	"strings"

	"dmalloc/message"
)

const (
	maxNumber      = 64 // bytes of a number in text
	fractionDigits = 18 // decimal places that are kept exactly
	maxExactDigits = 15 // digits that any JSON parser preserves; a longer sum is returned as a string
)

// accumulator adds numbers. Integers and decimal fractions are added exactly, with arbitrary precision.
type accumulator struct {
	exact        big.Int // in units of 10^-fractionDigits
	float        float64 // the sum of f64 values
	compensation float64 // accumulated rounding error of float (Neumaier summation)
	floats       bool    // the numbers are f64 values
	numbers      uint64  // how many were added
	scratch      big.Int
}

// sum is the built-in job that adds the numbers stored at the addresses.
func sum(ctx context.Context, t *task) (any, error) {
	args := struct {
		WordType string `json:"as"`
	}{}
	if err := t.arguments(&args); err != nil {
		return nil, err
	}
	switch args.WordType {
	case "", "text", "u64", "i64", "f64":
	default:
		return nil, message.Errorf(message.InvalidArgument, "unknown number format %s; set \"as\" to text, u64, i64 or f64", message.Quote(args.WordType))
	}

	all := &accumulator{floats: args.WordType == "f64"}
	buf := make([]byte, chunkSize)
	for i, a := range t.request.Addresses {
		wordType := args.WordType
		if wordType == "" { // by default, a register holds text, and the heap holds unsigned integers
			wordType = "text"
			if a.Heap {
				wordType = "u64"
			}
		}

		// Split the data into numbers, which may cross the boundaries of its chunks.
		var err error
		if wordType == "text" {
			w := wordSplitter{emit: all.addText}
			if err = t.readChunks(ctx, i, buf, w.write); err == nil {
				err = t.annotate(i, w.end())
			}
		} else {
			c := uint64Splitter{emit: func(b []byte) { all.addWord(wordType, binary.LittleEndian.Uint64(b)) }}
			if err = t.readChunks(ctx, i, buf, c.write); err == nil {
				err = t.annotate(i, c.end())
			}
		}
		if err != nil {
			return nil, err
		}
	}

	return struct {
		Sum     json.RawMessage `json:"sum"`
		Numbers uint64          `json:"numbers"`
	}{all.json(), all.numbers}, nil
}

// addWord adds an 8-byte word of the given type.
func (t *accumulator) addWord(wordType string, w uint64) {
	t.numbers++
	switch wordType {
	case "f64":
		t.addFloat(math.Float64frombits(w))
		return
	case "i64":
		t.scratch.SetInt64(int64(w))
	default:
		t.scratch.SetUint64(w)
	}
	t.scratch.Mul(&t.scratch, unit)
	t.exact.Add(&t.exact, &t.scratch)
}

// unit is the number 1 in the fixed-point representation of accumulator.exact.
var unit = new(big.Int).Exp(big.NewInt(10), big.NewInt(fractionDigits), nil)

// addFloat adds f with Neumaier summation: it collects the low-order bits that each addition rounds away in t.compensation.
func (t *accumulator) addFloat(f float64) {
	s := t.float + f
	if math.Abs(t.float) >= math.Abs(f) {
		t.compensation += t.float - s + f
	} else {
		t.compensation += f - s + t.float
	}
	t.float = s
}

// addText adds a decimal number such as -12 or 0.25.
func (t *accumulator) addText(word []byte) error {
	whole, fraction, _ := strings.Cut(string(word), ".")
	unsigned := strings.TrimLeft(whole, "+-")
	signs := len(whole) - len(unsigned)
	digits := unsigned + fraction
	onlyDigits := digits != "" && strings.Trim(digits, "0123456789") == ""
	ok := signs <= 1 && onlyDigits && len(fraction) <= fractionDigits
	if ok {
		_, ok = t.scratch.SetString(digits+strings.Repeat("0", fractionDigits-len(fraction)), 10) // the digits in fixed point
	}
	if !ok {
		return message.Errorf(message.InvalidArgument, "%s is not a decimal number with at most %d digits after the point", message.Quote(string(word)), fractionDigits)
	}

	if strings.HasPrefix(whole, "-") {
		t.scratch.Neg(&t.scratch)
	}
	t.exact.Add(&t.exact, &t.scratch)
	t.numbers++
	return nil
}

// json returns the sum as a JSON number if any parser can represent it exactly, and otherwise as a string.
func (t *accumulator) json() json.RawMessage {
	if t.floats {
		f := t.float + t.compensation
		if math.IsNaN(t.compensation) || math.IsInf(t.float, 0) {
			f = t.float // compensation is meaningless once the sum is infinite
		}
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return json.RawMessage(strconv.Quote(strconv.FormatFloat(f, 'g', -1, 64)))
		}
		b, _ := json.Marshal(f) // a finite number always encodes
		return b
	}

	// Format the fixed-point sum: pad it to at least one digit before the point, insert the point, and trim trailing zeros.
	digits := new(big.Int).Abs(&t.exact).String()
	if n := fractionDigits + 1 - len(digits); n > 0 {
		digits = strings.Repeat("0", n) + digits
	}
	point := len(digits) - fractionDigits
	s := digits[:point] + "." + digits[point:]
	s = strings.TrimRight(s, "0")
	s = strings.TrimSuffix(s, ".")

	significant := len(strings.TrimLeft(strings.Replace(s, ".", "", 1), "0"))
	if t.exact.Sign() < 0 {
		s = "-" + s
	}
	if significant > maxExactDigits {
		s = strconv.Quote(s)
	}
	return json.RawMessage(s)
}

// wordSplitter splits a sequence of chunks into words at white space.
type wordSplitter struct {
	emit    func(word []byte) error
	partial []byte
}

func (w *wordSplitter) write(p []byte) error {
	for _, c := range p {
		if isSpace(c) {
			if err := w.end(); err != nil {
				return err
			}
			continue
		}
		if len(w.partial) == maxNumber {
			return message.Errorf(message.InvalidArgument, "%s… is not a number: it is longer than %d characters", message.Quote(string(w.partial)), maxNumber)
		}
		w.partial = append(w.partial, c)
	}
	return nil
}

// end emits the pending word, if there is one.
func (w *wordSplitter) end() error {
	if len(w.partial) == 0 {
		return nil
	}
	word := w.partial
	w.partial = w.partial[:0]
	return w.emit(word)
}

// uint64Splitter splits a sequence of chunks into 8-byte words.
type uint64Splitter struct {
	emit    func(b []byte)
	partial []byte
}

func (c *uint64Splitter) write(p []byte) error {
	if len(c.partial) > 0 {
		n := min(8-len(c.partial), len(p))
		c.partial = append(c.partial, p[:n]...)
		p = p[n:]
		if len(c.partial) < 8 {
			return nil
		}
		c.emit(c.partial)
		c.partial = c.partial[:0]
	}
	for ; len(p) >= 8; p = p[8:] {
		c.emit(p)
	}
	c.partial = append(c.partial, p...)
	return nil
}

func (c *uint64Splitter) end() error {
	if len(c.partial) > 0 {
		return message.Errorf(message.InvalidArgument, "the size is not a multiple of 8 bytes, the size of one number (%d bytes are left over)", len(c.partial))
	}
	return nil
}

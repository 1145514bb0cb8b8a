package job

import "fmt"

// parser reads WebAssembly's binary format. After the first error, it stays at the end of the input and returns zeros. Callers
// can therefore check err once, after a loop of bounded length.
type parser struct {
	b   []byte
	at  int
	err error
}

func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf("at byte %d: "+format, append([]any{p.at}, args...)...)
	}
	p.at = len(p.b)
}

func (p *parser) left() int { return len(p.b) - p.at }

func (p *parser) byte() byte {
	if p.at >= len(p.b) {
		p.fail("unexpected end of input")
		return 0
	}
	p.at++
	return p.b[p.at-1]
}

// take returns the next n bytes without copying them.
func (p *parser) take(n uint32) []byte {
	if uint64(n) > uint64(p.left()) {
		p.fail("%d bytes are declared, but only %d remain", n, p.left())
		return nil
	}
	p.at += int(n)
	return p.b[p.at-int(n) : p.at]
}

// u32 reads an unsigned LEB128 number: 7 bits per byte, lowest first, with the top bit set in all bytes but the last.
func (p *parser) u32() uint32 {
	var v uint64
	for shift := 0; shift < 35; shift += 7 {
		c := p.byte()
		v |= uint64(c&0x7f) << shift
		if c < 0x80 {
			if v > 1<<32-1 {
				break
			}
			return uint32(v)
		}
	}
	p.fail("a number does not fit in 32 bits")
	return 0
}

// skipLEB skips a signed or unsigned LEB128 number of at most limit bytes.
func (p *parser) skipLEB(limit int) {
	for range limit {
		if p.byte() < 0x80 {
			return
		}
	}
	p.fail("a number is too long")
}

// count reads the length of a vector whose elements take at least size bytes each. It fails if the length exceeds limit or cannot
// fit into the remaining input, so the result is safe to allocate by (JOB5).
func (p *parser) count(noun string, size, limit int) int {
	n := p.u32()
	switch {
	case p.err != nil:
		return 0
	case uint64(n)*uint64(size) > uint64(p.left()):
		p.fail("%d %s are declared, but only %d bytes remain", n, noun, p.left())
		return 0
	case uint64(n) > uint64(limit):
		p.fail("it has %d %s, but the limit is %d", n, noun, limit)
		return 0
	}
	return int(n)
}

// name reads a string of at most limit bytes.
func (p *parser) name(limit int) string {
	return string(p.take(uint32(p.count("name bytes", 1, limit))))
}

// appendU32 appends an unsigned LEB128 number.
func appendU32(b []byte, v uint32) []byte {
	for ; v >= 0x80; v >>= 7 {
		b = append(b, byte(v)|0x80)
	}
	return append(b, byte(v))
}

// appendS64 appends a signed LEB128 number, which is the encoding of constants.
func appendS64(b []byte, v int64) []byte {
	for v < -0x40 || v >= 0x40 {
		b = append(b, byte(v)|0x80)
		v >>= 7
	}
	return append(b, byte(v)&0x7f)
}

package job

// The engine cannot preempt a module reliably. While a module runs without yielding, Go's garbage collector waits for it, and so
// does the whole node. We therefore add fuel metering to the module's code, at the start of each function and each loop:
//
//	fuel -= cost of the function; if fuel < 0 { yield() }
//
// We also add an unconditional yield before each bulk instruction, whose cost depends on its operands. fuel is a global and yield
// is a function. Both are appended after the module's own, so that no existing index changes:
//
//	yield() { fuel = fuelPerYield; memory.grow(yieldPages) }
//
// memory.grow is the only way to call into Go without an import. It calls memory.Reallocate, which stops the job if its context
// is done.
//
// The engine has a similar feature, WithCloseOnContextDone, but that calls into Go on every loop iteration (measured: 28 ns
// instead of 1 ns), and checks only loops. A module with f() { g(); g() }, g() { h(); h() }, and so on, 40 levels deep, would run
// for a day.
const (
	fuelPerYield = 20_000 // a few hundred microseconds of work
	yieldPages   = 40_000 // more than any job's limit, but below 65536 when added to the job's current pages
)

// fuelCost returns the fuel that each check in a function consumes. We cannot know which parts of the body will run, so it
// charges for all of it: one unit per 32 bytes of code, which take about 10 ns.
func fuelCost(body []byte) int64 { return 1 + int64(len(body))/32 }

// fuelCheck returns the code of a fuel check. The code leaves the stack and the locals unchanged.
func (s *rewriter) fuelCheck(weight int64) []byte {
	g := appendU32(nil, s.fuel)
	c := append([]byte{0x23}, g...)                  // global.get fuel
	c = appendS64(append(c, 0x41), weight)           // i32.const weight
	c = append(append(c, 0x6b, 0x24), g...)          // i32.sub, global.set fuel
	c = append(append(c, 0x23), g...)                // global.get fuel
	c = append(c, 0x41, 0, 0x48, 0x04, 0x40)         // i32.const 0, i32.lt_s, if
	return append(append(c, s.yieldCall()...), 0x0b) // end
}

func (s *rewriter) yieldCall() []byte { return appendU32([]byte{0x10}, s.yield) }

// yieldBody returns the code section's entry for the yield function.
func (s *rewriter) yieldBody() []byte {
	b := appendS64([]byte{0, 0x41}, fuelPerYield) // no locals, i32.const fuelPerYield
	b = appendU32(append(b, 0x24), s.fuel)        // global.set fuel
	b = appendS64(append(b, 0x41), yieldPages)    // i32.const yieldPages
	b = append(b, 0x40, 0, 0x1a, 0x0b)            // memory.grow, drop, end
	return append(appendU32(nil, uint32(len(b))), b...)
}

// smallLeaf is the size in bytes up to which a function without calls, loops or bulk instructions needs no fuel check. Such a
// function returns quickly, and its caller has a check.
const smallLeaf = 128

// instrument appends a function body to out, with fuel checks and yields inserted.
func (s *rewriter) instrument(out []byte, body []byte) []byte {
	p := &parser{b: body}
	locals := uint64(0)
	for range p.count("groups of locals", 2, maxLocals) {
		locals += uint64(p.u32())
		p.byte()
	}
	if locals > maxLocals {
		p.fail("a function has %d locals, but the limit is %d", locals, maxLocals)
	}
	if s.locals += locals; s.locals > maxAllLocals {
		p.fail("the functions have more than %d locals in total", maxAllLocals)
	}
	head := p.at
	insertions, calls, blocks := scanInstructions(p, s.fuel)
	s.compileCost += blocks * blocks
	if p.err != nil {
		s.p.fail("function %d: %v", s.bodies, p.err)
		return out
	}
	if !calls && len(insertions) == 0 && len(body) <= smallLeaf {
		return append(appendU32(out, uint32(len(body))), body...)
	}
	check, yield := s.fuelCheck(fuelCost(body)), s.yieldCall()
	size := len(body) + len(check)
	for _, c := range insertions {
		size += len(c.code(check, yield))
	}
	out = appendU32(out, uint32(size))
	out = append(append(out, body[:head]...), check...)
	for _, c := range insertions {
		out = append(append(out, body[head:c.at]...), c.code(check, yield)...)
		head = c.at
	}
	return append(out, body[head:]...)
}

// insertion is an offset in a function body that needs a yield (before a bulk instruction) or a fuel check (at a loop).
type insertion struct {
	at   int
	bulk bool
}

func (c insertion) code(check, yield []byte) []byte {
	if c.bulk {
		return yield
	}
	return check
}

// scanInstructions parses a function's code. It returns the insertion points, whether the function makes calls, and an estimate
// of its basic blocks. It rejects global.set with an index of fuel or higher: the module defines no such global, and could
// otherwise refill its fuel and never yield.
func scanInstructions(p *parser, fuel uint32) (insertions []insertion, calls bool, blocks uint64) {
	depth := 1
	for depth > 0 && p.err == nil {
		at := p.at
		op := p.byte()
		blocks += basicBlocks(op)
		switch op {
		case 0x02, 0x03, 0x04: // block, loop, if
			if depth++; depth > maxDepth {
				p.fail("blocks are nested more than %d deep", maxDepth)
			}
		case 0x0b: // end
			depth--
		case 0x10, 0x11: // call, call_indirect
			calls = true
		case 0x24: // global.set
			if q := (parser{b: p.b, at: p.at}); q.u32() >= fuel {
				p.fail("global.set refers to an undefined global")
			}
		case 0xfc:
			if isBulk(p.b[p.at:]) {
				insertions = append(insertions, insertion{at, true})
			}
		}
		skipImmediates(p, op)
		if op == 0x03 {
			insertions = append(insertions, insertion{p.at, false})
		}
	}
	if p.left() > 0 {
		p.fail("%d unexpected bytes after the end of the code", p.left())
	}
	return insertions, calls, blocks
}

// basicBlocks estimates how many basic blocks an instruction adds, for predicting the compile time.
func basicBlocks(op byte) uint64 {
	switch op {
	case 0x02: // block
		return 1
	case 0x04, 0x0d, 0x0e: // if, br_if, br_table
		return 2
	case 0x03: // loop, and the check in it
		return 5
	}
	return 0
}

// isBulk reports whether b, the code after a 0xfc prefix, is an instruction whose cost depends on its operands.
func isBulk(b []byte) bool {
	q := parser{b: b}
	sub := q.u32()
	return sub >= 8 && sub != 9 && sub != 13 && sub != 16
}

// skipImmediates skips the immediate operands of an opcode. It rejects unknown opcodes, because misparsing could hide a loop.
func skipImmediates(p *parser, op byte) {
	switch {
	case op == 0x00, op == 0x01, op == 0x05, op == 0x0b, op == 0x0f, op == 0x1a, op == 0x1b, op == 0xd1:
	case op >= 0x02 && op <= 0x04: // block type
		p.skipLEB(5)
	case op == 0x0c, op == 0x0d, op == 0x10, op >= 0x20 && op <= 0x26, op == 0xd2: // an index
		p.u32()
	case op == 0x0e: // br_table
		for range p.count("labels", 1, len(p.b)) {
			p.u32()
		}
		p.u32()
	case op == 0x11: // call_indirect
		p.u32()
		p.u32()
	case op == 0x1c: // typed select
		p.take(uint32(p.count("types", 1, 1)))
	case op >= 0x28 && op <= 0x3e: // loads and stores
		p.u32()
		p.u32()
	case op == 0x3f, op == 0x40, op == 0xd0:
		p.byte()
	case op == 0x41:
		p.skipLEB(5)
	case op == 0x42:
		p.skipLEB(10)
	case op == 0x43:
		p.take(4)
	case op == 0x44:
		p.take(8)
	case op >= 0x45 && op <= 0xc4: // arithmetic
	case op == 0xfc:
		skipBulkImmediates(p)
	case op == 0xfd:
		skipVectorImmediates(p)
	default:
		p.fail("unsupported instruction %#02x", op)
	}
}

func skipBulkImmediates(p *parser) {
	switch sub := p.u32(); sub {
	case 0, 1, 2, 3, 4, 5, 6, 7: // saturating conversions
	case 8, 10, 12, 14: // memory.init, memory.copy, table.init, table.copy
		p.u32()
		p.u32()
	case 9, 11, 13, 15, 16, 17: // data.drop, memory.fill, elem.drop, table.grow, table.size, table.fill
		p.u32()
	default:
		p.fail("unsupported instruction 0xfc %d", sub)
	}
}

func skipVectorImmediates(p *parser) {
	switch sub := p.u32(); {
	case sub <= 11, sub == 92, sub == 93: // loads and stores
		p.u32()
		p.u32()
	case sub == 12, sub == 13: // v128.const, i8x16.shuffle
		p.take(16)
	case sub >= 21 && sub <= 34: // extract or replace a SIMD lane
		p.byte()
	case sub >= 84 && sub <= 91: // load or store a SIMD lane
		p.u32()
		p.u32()
		p.byte()
	case sub > 255:
		p.fail("unsupported instruction 0xfd %d", sub)
	}
}

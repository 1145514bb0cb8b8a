package job

// The engine cannot preempt a module reliably. While a module runs without yielding, Go's garbage collector waits for it, and so
// does the whole node. We therefore add fuel metering to the module's code: it counts its work down from a budget, the fuel, and
// yields to Go when that is used up. This check is inserted at the start of each function and each loop:
//
//	fuel -= cost of the function; if fuel < 0 { yield() }
//
// We also add an unconditional yield before each bulk instruction, such as memory.copy, whose cost depends on its operands. fuel
// is a global and yield is a function. Both are appended after the module's own, so that no existing index changes:
//
//	yield() { fuel = fuelPerYield; memory.grow(yieldPages) }
//
// memory.grow is the only way to call into Go without an import. It calls memory.Reallocate, which stops the job if its context
// is done. yieldPages is so large that the memory never really grows.
//
// The engine has a similar feature, WithCloseOnContextDone, but that calls into Go on every loop iteration (measured: 28 ns
// instead of 1 ns), and checks only loops. A module with f() { g(); g() }, g() { h(); h() }, and so on, 40 levels deep, would run
// for a day.
const (
	fuelPerYield = 20_000 // a few hundred microseconds of work
	yieldPages   = 40_000 // more than any job's limit, but small enough that the total stays below WebAssembly's 65536 pages
)

// Opcodes of WebAssembly's binary format.
const (
	opUnreachable  = 0x00
	opNop          = 0x01
	opBlock        = 0x02
	opLoop         = 0x03
	opIf           = 0x04
	opElse         = 0x05
	opEnd          = 0x0b
	opBr           = 0x0c
	opBrIf         = 0x0d
	opBrTable      = 0x0e
	opReturn       = 0x0f
	opCall         = 0x10
	opCallIndirect = 0x11
	opDrop         = 0x1a
	opSelect       = 0x1b
	opSelectTyped  = 0x1c
	opLocalGet     = 0x20
	opGlobalGet    = 0x23
	opGlobalSet    = 0x24
	opTableSet     = 0x26
	opI32Load      = 0x28
	opI64Store32   = 0x3e
	opMemorySize   = 0x3f
	opMemoryGrow   = 0x40
	opI32Const     = 0x41
	opI64Const     = 0x42
	opF32Const     = 0x43
	opF64Const     = 0x44
	opI32Eqz       = 0x45
	opI32LtS       = 0x48
	opI32Sub       = 0x6b
	opI64Extend32S = 0xc4
	opRefNull      = 0xd0
	opRefIsNull    = 0xd1
	opRefFunc      = 0xd2
	opBulkPrefix   = 0xfc // bulk memory, tables and saturating conversions
	opVectorPrefix = 0xfd // SIMD

	emptyBlockType = 0x40 // the type of a block without parameters or results
)

// fuelCost returns the fuel that each check in a function consumes. We cannot know which parts of the body will run, so it
// charges for all of it: one unit per 32 bytes of code, which take about 10 ns.
func fuelCost(body []byte) int64 { return 1 + int64(len(body))/32 }

// fuelCheck returns the code of a fuel check that consumes weight units. The code leaves the stack and the locals unchanged.
// s.fuel and s.yield are the indexes of the added global and function.
func (s *rewriter) fuelCheck(weight int64) []byte {
	fuel := appendU32(nil, s.fuel)

	// fuel -= weight
	c := append([]byte{opGlobalGet}, fuel...)
	c = append(c, opI32Const)
	c = appendS64(c, weight)
	c = append(c, opI32Sub, opGlobalSet)
	c = append(c, fuel...)

	// if fuel < 0 { yield() }
	c = append(c, opGlobalGet)
	c = append(c, fuel...)
	c = append(c, opI32Const, 0, opI32LtS, opIf, emptyBlockType)
	c = append(c, s.yieldCall()...)
	return append(c, opEnd)
}

func (s *rewriter) yieldCall() []byte { return appendU32([]byte{opCall}, s.yield) }

// yieldBody returns the code section's entry for the yield function.
func (s *rewriter) yieldBody() []byte {
	const noLocals = 0

	// fuel = fuelPerYield
	b := appendS64([]byte{noLocals, opI32Const}, fuelPerYield)
	b = append(b, opGlobalSet)
	b = appendU32(b, s.fuel)

	// memory.grow(yieldPages) on memory 0, without using the result
	b = append(b, opI32Const)
	b = appendS64(b, yieldPages)
	b = append(b, opMemoryGrow, 0, opDrop, opEnd)

	size := appendU32(nil, uint32(len(b)))
	return append(size, b...)
}

// smallLeaf is the size in bytes up to which a function without calls, loops or bulk instructions needs no fuel check. Such a
// function returns quickly, and its caller has a check.
const smallLeaf = 128

// instrument appends a function body to out, with fuel checks and yields inserted.
func (s *rewriter) instrument(out []byte, body []byte) []byte {
	// The body starts with its local variables, in groups of one type.
	p := &parser{b: body}
	locals := uint64(0)
	for range p.count("groups of locals", 2, maxLocals) { // each takes at least 2 bytes
		locals += uint64(p.u32())
		p.byte() // their type
	}
	if locals > maxLocals {
		p.fail("a function has %d locals, but the limit is %d", locals, maxLocals)
	}
	s.locals += locals
	if s.locals > maxAllLocals {
		p.fail("the functions have more than %d locals in total", maxAllLocals)
	}

	head := p.at // the end of the local declarations; later, the end of what has been copied to out
	insertions, calls, blocks := scanInstructions(p, s.fuel)
	s.compileCost += blocks * blocks // see rewriter.compileCost
	if p.err != nil {
		s.p.fail("function %d: %v", s.bodies, p.err)
		return out
	}
	if !calls && len(insertions) == 0 && len(body) <= smallLeaf {
		return append(appendU32(out, uint32(len(body))), body...)
	}

	// Write the new size, the declarations, a check at the start, and then the code with the insertions.
	check := s.fuelCheck(fuelCost(body))
	yield := s.yieldCall()
	size := len(body) + len(check)
	for _, c := range insertions {
		size += len(c.code(check, yield))
	}

	out = appendU32(out, uint32(size))
	out = append(out, body[:head]...)
	out = append(out, check...)
	for _, c := range insertions {
		out = append(out, body[head:c.at]...)
		out = append(out, c.code(check, yield)...)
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
// of its basic blocks. fuel is the index of the added fuel global, which follows the module's own globals. The function rejects
// a global.set with that index or a higher one, because the module could otherwise refill its fuel and never yield.
func scanInstructions(p *parser, fuel uint32) (insertions []insertion, calls bool, blocks uint64) {
	depth := 1
	for depth > 0 && p.err == nil {
		at := p.at
		op := p.byte()
		blocks += basicBlocks(op)
		switch op {
		case opBlock, opLoop, opIf:
			depth++
			if depth > maxDepth {
				p.fail("blocks are nested more than %d deep", maxDepth)
			}
		case opEnd:
			depth--
		case opCall, opCallIndirect:
			calls = true
		case opGlobalSet:
			peek := parser{b: p.b, at: p.at}
			if peek.u32() >= fuel {
				p.fail("global.set refers to an undefined global")
			}
		case opBulkPrefix:
			if isBulk(p.b[p.at:]) {
				insertions = append(insertions, insertion{at: at, bulk: true})
			}
		}

		skipImmediates(p, op)
		if op == opLoop {
			insertions = append(insertions, insertion{at: p.at}) // after the loop's header, so that it runs in every iteration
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
	case opBlock:
		return 1
	case opIf, opBrIf, opBrTable:
		return 2
	case opLoop: // including its fuel check
		return 5
	}
	return 0
}

// isBulk reports whether b, the code after a 0xfc prefix, is an instruction whose cost depends on its operands.
func isBulk(b []byte) bool {
	const memoryInit, dataDrop, elemDrop, tableSize = 8, 9, 13, 16 // the saturating conversions precede memory.init
	q := parser{b: b}
	sub := q.u32()
	return sub >= memoryInit && sub != dataDrop && sub != elemDrop && sub != tableSize
}

// skipImmediates skips the immediate operands of an opcode, which are the bytes that follow it in the code. An empty case is an
// opcode without any. The function rejects unknown opcodes, because misparsing could hide a loop.
func skipImmediates(p *parser, op byte) {
	switch {
	case op == opUnreachable, op == opNop, op == opElse, op == opEnd, op == opReturn:
	case op == opDrop, op == opSelect, op == opRefIsNull:
	case op >= opBlock && op <= opIf:
		p.skipLEB(5) // block type
	case op == opBr, op == opBrIf, op == opCall, op == opRefFunc, op >= opLocalGet && op <= opTableSet:
		p.u32() // an index
	case op == opBrTable:
		for range p.count("labels", 1, len(p.b)) {
			p.u32()
		}
		p.u32() // default label
	case op == opCallIndirect:
		p.u32() // type
		p.u32() // table
	case op == opSelectTyped:
		p.take(uint32(p.count("types", 1, 1)))

	case op >= opI32Load && op <= opI64Store32: // loads and stores
		p.u32() // alignment
		p.u32() // offset
	case op == opMemorySize, op == opMemoryGrow, op == opRefNull:
		p.byte()

	case op == opI32Const:
		p.skipLEB(5)
	case op == opI64Const:
		p.skipLEB(10)
	case op == opF32Const:
		p.take(4)
	case op == opF64Const:
		p.take(8)
	case op >= opI32Eqz && op <= opI64Extend32S: // arithmetic

	case op == opBulkPrefix:
		skipBulkImmediates(p)
	case op == opVectorPrefix:
		skipVectorImmediates(p)
	default:
		p.fail("unsupported instruction %#02x", op)
	}
}

// skipBulkImmediates skips the rest of an instruction after opBulkPrefix: the number that selects it, and its immediates.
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

// skipVectorImmediates does the same after opVectorPrefix. The instructions that match no case have no immediates.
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

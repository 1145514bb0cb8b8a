package job

import (
	"bytes"
	"unicode/utf8"

	"dmalloc/message"
)

// Limits on a module. The engine allocates according to the sizes that a module declares, and compilation cannot be canceled, so
// everything that makes either expensive is bounded here.
const (
	maxTypes       = 16 << 10
	maxImports     = 1 << 10
	maxFunctions   = 100_000
	maxTables      = 16
	maxElements    = 1 << 20 // in all tables together, and in all segments together
	maxGlobals     = 64 << 10
	maxExports     = 64 << 10
	maxSegments    = 128 << 10 // Go's linker emits up to 100,000
	maxParams      = 1000
	maxLocals      = 20_000      // per function
	maxAllLocals   = 2_000_000   // in all functions together
	maxBody        = 1 << 20     // bytes per function
	maxDepth       = 10_000      // nested blocks
	maxCompileCost = 500_000_000 // about 6 s of compilation; cmd/vet (14 MB) costs 150,000,000
	maxNames       = 1 << 20     // bytes of function names kept for stack traces
)

// rewriter parses an untrusted module and writes the version that the engine compiles. That version has fuel checks (see
// instrument.go), a maximum size for every table, and no custom sections except the function names.
type rewriter struct {
	p               parser // for the current section
	out             []byte
	memoryLimit     uint64 // bytes
	locals          uint64
	compileCost     uint64 // sum of each function's basic blocks, squared; compile time grows with it
	bodies          int
	segmentElements int // elements in all element segments
	names           []byte
	memories        int // defined by the module
	types, imported int
	functions       int    // defined by the module, not imported
	fuel, yield     uint32 // indexes of the added global and function
}

// prepared is a rewritten module, ready for the engine.
type prepared struct {
	code      []byte
	hasMemory bool // the original module defines a memory
	interpret bool // compiling would take too long, so the interpreter runs it
}

// prepare checks a module's structure and limits, and rewrites it. Type checking and cross-references are left to the engine.
func prepare(module []byte, memory uint64) (*prepared, error) {
	if len(module) > message.MaxJobModule {
		return nil, invalidModule("it is %d bytes, but the limit is %d", len(module), message.MaxJobModule)
	}
	magic := []byte("\x00asm\x01\x00\x00\x00")
	if !bytes.HasPrefix(module, magic) {
		return nil, invalidModule("it is not a WebAssembly module (version 1)")
	}
	s := &rewriter{memoryLimit: memory, out: make([]byte, 0, len(module)+len(module)/16)}
	s.out = append(s.out, magic...)
	last := 0
	for p := (parser{b: module, at: len(magic)}); p.left() > 0; {
		id := p.byte()
		content := p.take(p.u32())
		if p.err != nil {
			return nil, invalidModule("%v", p.err)
		}
		if id != 0 {
			order := sectionOrder(id)
			if order == 0 || order <= last {
				return nil, invalidModule("section %d is unknown or out of order", id)
			}
			s.addMissingSections(last, order)
			last = order
		}
		if err := s.section(id, content); err != nil {
			return nil, invalidModule("section %d: %v", id, err)
		}
	}
	if s.bodies == 0 {
		return nil, invalidModule("it contains no code")
	}
	s.emit(0, s.names)
	return &prepared{code: s.out, hasMemory: s.memories > 0, interpret: s.compileCost > maxCompileCost}, nil
}

func invalidModule(format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, "invalid module: "+format, args...)
}

// sectionOrder returns a section's rank in the order that the format requires, in which the data count section (12) precedes the
// code section (10). It returns 0 for a custom section, and -1 for an unknown one.
func sectionOrder(id byte) int {
	return bytes.IndexByte([]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 10, 11}, id)
}

func (s *rewriter) emit(id byte, content []byte) {
	if id != 0 || len(content) > 0 {
		s.out = append(appendU32(append(s.out, id), uint32(len(content))), content...)
	}
}

// addMissingSections emits a memory section (5) and a global section (6) if the module skips them. The inserted code needs both.
func (s *rewriter) addMissingSections(last, next int) {
	if last < 5 && next > 5 {
		s.emit(5, []byte{1, 0, 0})
	}
	if last < 6 && next > 6 {
		s.emit(6, s.addFuel(0, nil))
	}
}

// section parses one section and emits its rewritten form.
func (s *rewriter) section(id byte, content []byte) error {
	s.p = parser{b: content}
	switch id {
	case 0:
		s.customSection()
		return nil // ignore errors, because custom sections only improve stack traces
	case 1:
		content = s.typeSection()
	case 2:
		s.importSection()
	case 3:
		content = s.functionSection()
	case 4:
		content = s.tableSection()
	case 5:
		content = s.memorySection()
	case 6:
		content = s.globalSection()
	case 7:
		for range s.p.count("exports", 3, maxExports) {
			s.p.name(message.MaxText)
			s.p.byte()
			s.p.u32()
		}
	case 8, 12:
		s.p.u32()
	case 9:
		s.elementSection()
	case 10:
		content = s.codeSection()
	case 11:
		s.dataSection()
	}
	if s.p.left() > 0 {
		s.p.fail("%d unexpected bytes after the end of the section", s.p.left())
	}
	s.emit(id, content)
	return s.p.err
}

// extendVector returns the vector of n items that was just parsed, with one item appended. Its first item is at offset from.
func (s *rewriter) extendVector(n, from int, item ...byte) []byte {
	return append(append(appendU32(make([]byte, 0, len(s.p.b)+len(item)+8), uint32(n+1)), s.p.b[from:s.p.at]...), item...)
}

func (s *rewriter) typeSection() []byte {
	s.types = s.p.count("types", 3, maxTypes)
	from := s.p.at
	for range s.types {
		if kind := s.p.byte(); kind != 0x60 {
			s.p.fail("a type starts with %#02x instead of 0x60", kind)
		}
		s.p.take(uint32(s.p.count("parameters", 1, maxParams)))
		s.p.take(uint32(s.p.count("results", 1, maxParams)))
	}
	return s.extendVector(s.types, from, 0x60, 0, 0)
}

func (s *rewriter) importSection() {
	s.imported = s.p.count("imports", 4, maxImports)
	for range s.imported {
		module, name := s.p.name(message.MaxText), s.p.name(message.MaxText)
		if kind := s.p.byte(); kind != 0 && s.p.err == nil {
			s.p.fail("import %s.%s is not a function; only functions can be imported", message.Quote(module), message.Quote(name))
		}
		s.p.u32()
	}
}

func (s *rewriter) functionSection() []byte {
	s.functions = s.p.count("functions", 1, maxFunctions)
	s.yield = uint32(s.imported + s.functions)
	from := s.p.at
	for range s.functions {
		s.p.u32()
	}
	return s.extendVector(s.functions, from, appendU32(nil, uint32(s.types))...)
}

// tableSection rewrites the section to give every table a maximum size, because each element costs the node 8 bytes.
func (s *rewriter) tableSection() []byte {
	n := s.p.count("tables", 3, maxTables)
	out := appendU32(nil, uint32(n))
	var total uint64
	for range n {
		kind, limits := s.p.byte(), s.p.byte()
		initial, limit := s.p.u32(), uint32(maxElements/n)
		if limits == 1 {
			limit = min(limit, s.p.u32())
		} else if limits != 0 {
			s.p.fail("invalid table limits flag %#02x", limits)
		}
		total += uint64(initial)
		out = append(out, kind, 1)
		out = appendU32(appendU32(out, initial), max(initial, limit))
	}
	if total > maxElements {
		s.p.fail("the tables have %d elements, but the limit is %d", total, maxElements)
	}
	return out
}

// memorySection rewrites the section without the memory's maximum. The engine would reject a yield's memory.grow against that
// maximum without calling Reallocate, which enforces the job's limit anyway.
func (s *rewriter) memorySection() []byte {
	if s.memories = s.p.count("memories", 2, 1); s.memories == 0 {
		return []byte{1, 0, 0}
	}
	limits := s.p.byte()
	initial := s.p.u32()
	if limits == 1 {
		s.p.u32()
	} else if limits != 0 {
		s.p.fail("invalid memory limits flag %#02x; shared and 64-bit memories are not supported", limits)
	}
	if uint64(initial)*wasmPage > s.memoryLimit {
		s.p.fail("the initial memory is %d bytes, but the limit for a job is %s", uint64(initial)*wasmPage, message.SizeText(s.memoryLimit))
	}
	return appendU32([]byte{1, 0}, initial)
}

func (s *rewriter) globalSection() []byte {
	n := s.p.count("globals", 4, maxGlobals)
	from := s.p.at
	for range n {
		s.p.byte()
		s.p.byte()
		s.skipConstExpr()
	}
	return s.addFuel(n, s.p.b[from:s.p.at])
}

// addFuel returns a global section with the n given globals and the fuel global. Fuel starts at 0, so the first check yields.
func (s *rewriter) addFuel(n int, globals []byte) []byte {
	s.fuel = uint32(n)
	b := append(appendU32(nil, uint32(n+1)), globals...)
	return append(b, 0x7f, 1, 0x41, 0, 0x0b)
}

// skipConstExpr skips a constant expression, which must be one instruction followed by end.
func (s *rewriter) skipConstExpr() {
	op := s.p.byte()
	switch op {
	case 0x41, 0x42, 0x43, 0x44, 0x23, 0xd0, 0xd2, 0xfd:
		skipImmediates(&s.p, op)
	default:
		s.p.fail("instruction %#02x is not allowed in a constant expression", op)
	}
	if end := s.p.byte(); end != 0x0b {
		s.p.fail("a constant expression must be a single instruction")
	}
}

// elementSection checks the element segments, which initialize tables. The low three bits of a segment's flags give its layout.
func (s *rewriter) elementSection() {
	for range s.p.count("segments", 2, maxSegments) {
		flags := s.p.u32()
		if flags > 7 {
			s.p.fail("unknown segment kind %d", flags)
		}
		active, explicit, expressions := flags&1 == 0, flags&2 != 0, flags&4 != 0
		if active && explicit {
			s.p.u32() // table index
		}
		if active {
			s.skipConstExpr()
		}
		if !active || explicit {
			s.p.byte() // element type
		}
		n := s.p.count("elements", 1, maxElements)
		if s.segmentElements += n; s.segmentElements > maxElements {
			s.p.fail("the segments have more than %d elements", maxElements)
		}
		for range n {
			if expressions {
				s.skipConstExpr()
			} else {
				s.p.u32()
			}
		}
	}
}

func (s *rewriter) codeSection() []byte {
	n := s.p.count("functions", 3, maxFunctions)
	if n != s.functions {
		s.p.fail("the module has %d function bodies but %d function declarations", n, s.functions)
		return nil
	}
	out := appendU32(make([]byte, 0, len(s.p.b)+len(s.p.b)/4), uint32(n+1))
	for ; s.bodies < n && s.p.err == nil; s.bodies++ {
		out = s.instrument(out, s.p.take(uint32(s.p.count("bytes in a function body", 1, maxBody))))
	}
	return append(out, s.yieldBody()...)
}

func (s *rewriter) dataSection() {
	for range s.p.count("segments", 2, maxSegments) {
		switch kind := s.p.u32(); kind {
		case 0:
			s.skipConstExpr()
		case 1:
		case 2:
			s.p.u32()
			s.skipConstExpr()
		default:
			s.p.fail("unknown segment kind %d", kind)
		}
		s.p.take(s.p.u32())
	}
}

// customSection keeps the function names from the "name" section, for stack traces. It drops them if they are malformed.
func (s *rewriter) customSection() {
	if s.p.name(message.MaxText) != "name" || s.names != nil {
		return
	}
	for s.p.left() > 0 {
		id := s.p.byte()
		content := s.p.take(s.p.u32())
		if id != 1 {
			continue
		}
		q := parser{b: content}
		for range q.count("names", 2, maxFunctions) {
			q.u32()
			if !utf8.ValidString(q.name(message.MaxText)) {
				q.fail("a name is not valid UTF-8")
			}
		}
		if q.err == nil && q.left() == 0 && len(content) <= maxNames {
			s.names = append(appendU32([]byte("\x04name\x01"), uint32(len(content))), content...)
		}
	}
}

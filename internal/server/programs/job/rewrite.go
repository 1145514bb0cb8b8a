package job

import (
	"bytes"
	"unicode/utf8"

	"dmalloc/message"
)

// This file checks an untrusted module against the limits below, and rewrites it so that it yields regularly (instrument.go). A
// module is a sequence of sections. Most are vectors: a count, followed by that many items. The rewriter appends one item to
// four of them: the type, the declaration and the body of the function yield, and the global fuel.
//
// In the calls of p.count, the first number is the fewest bytes that an item takes, and the second is the most items allowed.
// p.fail does not end the calling function. After the first failure, the parser returns only zeros, so its error is checked once,
// at the end of a section.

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

// The IDs of a module's sections.
const (
	sectionCustom = iota
	sectionType
	sectionImport
	sectionFunction
	sectionTable
	sectionMemory
	sectionGlobal
	sectionExport
	sectionStart
	sectionElement
	sectionCode
	sectionData
	sectionDataCount
)

// Other constants of the binary format.
const (
	typeFunction   = 0x60 // starts a function type
	importFunction = 0    // the kind of an imported function
	limitsMin      = 0    // a table or memory with only an initial size
	limitsMinMax   = 1    // one that also has a maximum size
	globalMutable  = 1
	functionNames  = 1 // the ID of that subsection of the "name" section
)

// rewriter parses an untrusted module and writes the version that the engine compiles. That version has fuel checks (see
// instrument.go), a maximum size for every table, and no custom sections except the function names.
type rewriter struct {
	p           parser // reads the current section
	out         []byte // the rewritten module so far
	memoryLimit uint64 // a job's limit, in bytes

	// Running totals.
	locals          uint64 // in all functions so far
	compileCost     uint64 // the sum, over the functions, of the square of their basic blocks; compile time grows with it
	bodies          int    // function bodies parsed so far
	segmentElements int    // elements in all element segments

	// What each section leaves for later ones. The numbers do not include what the rewriter adds.
	names       []byte // the contents of the "name" section to emit
	memories    int    // the number of memories: 0 or 1
	types       int    // the number of function types
	imported    int    // the number of imported functions
	functions   int    // the number of functions that the module defines; their indexes follow those of the imported ones
	fuel, yield uint32 // the indexes of the added global and function
}

// prepared is a rewritten module, ready for the engine.
type prepared struct {
	code      []byte
	hasMemory bool // the original module defines a memory
	interpret bool // compiling would take too long, so the interpreter runs it
}

// prepare checks a module's structure and limits, and rewrites it. memory is a job's memory limit in bytes. Type checking and
// cross-references are left to the engine.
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
	last := 0 // the rank of the last section that was not a custom one
	p := parser{b: module, at: len(magic)}
	for p.left() > 0 {
		id := p.byte()
		content := p.take(p.u32())
		if p.err != nil {
			return nil, invalidModule("%v", p.err)
		}
		if id != sectionCustom { // a custom section may appear anywhere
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
	s.emit(sectionCustom, s.names) // the function names that customSection has kept
	return &prepared{code: s.out, hasMemory: s.memories > 0, interpret: s.compileCost > maxCompileCost}, nil
}

func invalidModule(format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, "invalid module: "+format, args...)
}

// sectionOrder returns a section's rank in the order that the format requires, in which the data count section precedes the code
// section. Up to the element section, the rank equals the ID. It returns 0 for a custom section, and -1 for an unknown one.
func sectionOrder(id byte) int {
	order := []byte{
		sectionCustom, sectionType, sectionImport, sectionFunction, sectionTable, sectionMemory, sectionGlobal,
		sectionExport, sectionStart, sectionElement, sectionDataCount, sectionCode, sectionData,
	}
	return bytes.IndexByte(order, id)
}

// emit appends a section to the output. It omits an empty custom section.
func (s *rewriter) emit(id byte, content []byte) {
	if id == sectionCustom && len(content) == 0 {
		return
	}
	s.out = append(s.out, id)
	s.out = appendU32(s.out, uint32(len(content)))
	s.out = append(s.out, content...)
}

// addMissingSections emits a memory section and a global section if the module skips them. The inserted code needs both. last and
// next are the ranks of the surrounding sections.
func (s *rewriter) addMissingSections(last, next int) {
	if last < sectionMemory && next > sectionMemory {
		s.emit(sectionMemory, emptyMemorySection())
	}
	if last < sectionGlobal && next > sectionGlobal {
		s.emit(sectionGlobal, s.addFuel(0, nil))
	}
}

// emptyMemorySection returns a section that defines one memory of 0 pages.
func emptyMemorySection() []byte {
	return []byte{1, limitsMin, 0}
}

// section parses one section and emits its rewritten form.
func (s *rewriter) section(id byte, content []byte) error {
	s.p = parser{b: content}
	switch id {
	case sectionCustom:
		s.customSection()
		return nil // ignore errors, because custom sections only improve stack traces
	case sectionType:
		content = s.typeSection()
	case sectionImport:
		s.importSection()
	case sectionFunction:
		content = s.functionSection()
	case sectionTable:
		content = s.tableSection()
	case sectionMemory:
		content = s.memorySection()
	case sectionGlobal:
		content = s.globalSection()
	case sectionExport:
		for range s.p.count("exports", 3, maxExports) {
			s.p.name(message.MaxText)
			s.p.byte() // kind
			s.p.u32()  // index
		}
	case sectionStart, sectionDataCount:
		s.p.u32()
	case sectionElement:
		s.elementSection()
	case sectionCode:
		content = s.codeSection()
	case sectionData:
		s.dataSection()
	}

	if s.p.left() > 0 {
		s.p.fail("%d unexpected bytes after the end of the section", s.p.left())
	}
	s.emit(id, content)
	return s.p.err
}

// extendVector returns the vector of n items that was just parsed, with one more item appended, whose bytes are in item. The
// vector's first item is at offset from in the section.
func (s *rewriter) extendVector(n, from int, item ...byte) []byte {
	out := make([]byte, 0, len(s.p.b)+len(item)+8)
	out = appendU32(out, uint32(n+1))
	out = append(out, s.p.b[from:s.p.at]...)
	return append(out, item...)
}

// typeSection appends the type of the yield function, which has no parameters and no results.
func (s *rewriter) typeSection() []byte {
	s.types = s.p.count("types", 3, maxTypes)
	from := s.p.at
	for range s.types {
		if kind := s.p.byte(); kind != typeFunction {
			s.p.fail("a type starts with %#02x instead of 0x60", kind)
		}
		s.p.take(uint32(s.p.count("parameters", 1, maxParams)))
		s.p.take(uint32(s.p.count("results", 1, maxParams)))
	}
	return s.extendVector(s.types, from, typeFunction, 0, 0) // 0 parameters, 0 results
}

// importSection checks that the module imports only functions, and counts them.
func (s *rewriter) importSection() {
	s.imported = s.p.count("imports", 4, maxImports)
	for range s.imported {
		module := s.p.name(message.MaxText)
		name := s.p.name(message.MaxText)
		if kind := s.p.byte(); kind != importFunction && s.p.err == nil {
			s.p.fail("import %s.%s is not a function; only functions can be imported", message.Quote(module), message.Quote(name))
		}
		s.p.u32() // type index
	}
}

// functionSection appends the declaration of the yield function.
func (s *rewriter) functionSection() []byte {
	s.functions = s.p.count("functions", 1, maxFunctions)
	s.yield = uint32(s.imported + s.functions)
	from := s.p.at
	for range s.functions {
		s.p.u32()
	}
	yieldType := uint32(s.types) // the index of the type that typeSection has appended
	return s.extendVector(s.functions, from, appendU32(nil, yieldType)...)
}

// tableSection rewrites the section to give every table a maximum size, because each element costs the node 8 bytes.
func (s *rewriter) tableSection() []byte {
	n := s.p.count("tables", 3, maxTables)
	out := appendU32(nil, uint32(n))
	var total uint64
	for range n {
		kind := s.p.byte()
		limits := s.p.byte()
		initial := s.p.u32()
		limit := uint32(maxElements / n) // each table gets an equal share
		if limits == limitsMinMax {
			limit = min(limit, s.p.u32())
		} else if limits != limitsMin {
			s.p.fail("invalid table limits flag %#02x", limits)
		}

		total += uint64(initial)
		out = append(out, kind, limitsMinMax)
		out = appendU32(out, initial)
		out = appendU32(out, max(initial, limit))
	}
	if total > maxElements {
		s.p.fail("the tables have %d elements, but the limit is %d", total, maxElements)
	}
	return out
}

// memorySection rewrites the section without the memory's maximum. A yield is a memory.grow that must reach memory.Reallocate,
// and the engine would reject it earlier if it exceeded a declared maximum. Reallocate enforces the job's limit anyway.
func (s *rewriter) memorySection() []byte {
	s.memories = s.p.count("memories", 2, 1)
	if s.memories == 0 {
		return emptyMemorySection()
	}

	limits := s.p.byte()
	initial := s.p.u32()
	if limits == limitsMinMax {
		s.p.u32()
	} else if limits != limitsMin {
		s.p.fail("invalid memory limits flag %#02x; shared and 64-bit memories are not supported", limits)
	}
	if uint64(initial)*wasmPage > s.memoryLimit {
		s.p.fail("the initial memory is %d bytes, but the limit for a job is %s", uint64(initial)*wasmPage, message.SizeText(s.memoryLimit))
	}
	return appendU32([]byte{1, limitsMin}, initial) // one memory, with only an initial size
}

// globalSection appends the fuel global.
func (s *rewriter) globalSection() []byte {
	n := s.p.count("globals", 4, maxGlobals)
	from := s.p.at
	for range n {
		s.p.byte() // type
		s.p.byte() // mutability
		s.skipConstExpr()
	}
	return s.addFuel(n, s.p.b[from:s.p.at])
}

// addFuel returns a global section with the n given globals and the fuel global. Fuel starts at 0, so the first check yields.
func (s *rewriter) addFuel(n int, globals []byte) []byte {
	s.fuel = uint32(n)
	b := append(appendU32(nil, uint32(n+1)), globals...)
	return append(b, i32, globalMutable, opI32Const, 0, opEnd)
}

// skipConstExpr skips a constant expression, which must be one instruction followed by end.
func (s *rewriter) skipConstExpr() {
	op := s.p.byte()
	switch op {
	case opI32Const, opI64Const, opF32Const, opF64Const, opGlobalGet, opRefNull, opRefFunc, opVectorPrefix:
		skipImmediates(&s.p, op)
	default:
		s.p.fail("instruction %#02x is not allowed in a constant expression", op)
	}
	if end := s.p.byte(); end != opEnd {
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

		active := flags&1 == 0
		explicit := flags&2 != 0
		expressions := flags&4 != 0
		if active && explicit {
			s.p.u32() // table index
		}
		if active {
			s.skipConstExpr() // the offset in the table
		}
		if !active || explicit {
			s.p.byte() // element type
		}

		n := s.p.count("elements", 1, maxElements)
		s.segmentElements += n
		if s.segmentElements > maxElements {
			s.p.fail("the segments have more than %d elements", maxElements)
		}
		for range n {
			if expressions {
				s.skipConstExpr()
			} else {
				s.p.u32() // a function index
			}
		}
	}
}

// codeSection instruments each function body, and appends the body of the yield function.
func (s *rewriter) codeSection() []byte {
	n := s.p.count("functions", 3, maxFunctions)
	if n != s.functions {
		s.p.fail("the module has %d function bodies but %d function declarations", n, s.functions)
		return nil
	}

	out := appendU32(make([]byte, 0, len(s.p.b)+len(s.p.b)/4), uint32(n+1))
	for ; s.bodies < n && s.p.err == nil; s.bodies++ {
		size := s.p.count("bytes in a function body", 1, maxBody)
		body := s.p.take(uint32(size))
		out = s.instrument(out, body)
	}
	return append(out, s.yieldBody()...)
}

// dataSection checks the data segments, which initialize the memory.
func (s *rewriter) dataSection() {
	for range s.p.count("segments", 2, maxSegments) {
		switch kind := s.p.u32(); kind {
		case 0: // active, in memory 0
			s.skipConstExpr()
		case 1: // passive
		case 2: // active, with a memory index
			s.p.u32()
			s.skipConstExpr()
		default:
			s.p.fail("unknown segment kind %d", kind)
		}
		s.p.take(s.p.u32()) // the segment's bytes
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
		if id != functionNames {
			continue
		}

		q := parser{b: content}
		for range q.count("names", 2, maxFunctions) {
			q.u32() // the function's index
			if !utf8.ValidString(q.name(message.MaxText)) {
				q.fail("a name is not valid UTF-8")
			}
		}
		if q.err == nil && q.left() == 0 && len(content) <= maxNames {
			header := []byte("\x04name\x01") // the section's name with its length, and the subsection's ID
			s.names = append(appendU32(header, uint32(len(content))), content...)
		}
	}
}

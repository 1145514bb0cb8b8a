package job

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

// fill is a memory.fill of 1024 pages.
var fill = cat(con32(0), con32(1), con32(1024*wasmPage-1), []byte{0xfc, 11, 0})

// hostile returns modules that must fail with a clear reason, in time, and without affecting other jobs.
func hostile() []struct {
	name     string
	module   asm
	code     message.Code
	wantText string
} {
	grow := cat(con32(1), []byte{0x40, 0})
	return []struct {
		name     string
		module   asm
		code     message.Code
		wantText string
	}{
		{"trap", asm{bodies: [][]byte{unreachable}}, message.JobFailed, "unreachable"},
		{"division by zero", asm{bodies: [][]byte{cat(con32(1), con32(0), []byte{0x6d}, drop)}}, message.JobFailed, "divide by zero"},
		{"outside of memory", asm{bodies: [][]byte{cat(con32(-1), []byte{0x28, 2, 0}, drop)}}, message.JobFailed, "out of bounds"},
		{"endless loop", asm{bodies: [][]byte{cat(loop, continueLoop, end)}}, message.JobFailed, "time limit"},
		{"endless calls without a loop", asm{bodies: calls(40)}, message.JobFailed, "time limit"},
		{"endless fills without a loop", asm{pages: 1024, bodies: fills(20, 4)}, message.JobFailed, "time limit"},
		{"start function that loops", asm{bodies: [][]byte{nil, cat(loop, continueLoop, end)}, start: firstOwnFunc + 1}, message.JobFailed, "time limit"},
		{"endless memory.grow", asm{bodies: [][]byte{cat(loop, grow, con32(-1), []byte{0x47, 0x0d, 0}, end, unreachable)}}, message.JobFailed, "memory limit of 64 MiB"},
		{"endless table.grow", asm{tables: vec([]byte{0x70, 0, 0}), bodies: [][]byte{
			cat(loop, []byte{0xd0, 0x70}, con32(100_000), []byte{0xfc, 15, 0}, con32(-1), []byte{0x47, 0x0d, 0}, end, unreachable)}}, message.JobFailed, "unreachable"},
		{"read to outside of memory", asm{bodies: [][]byte{cat(con32(0), con64(0), con32(65530), con32(100), callf(fRead), drop)}}, message.JobFailed, "100 bytes at 65530"},
		{"read of a huge length", asm{bodies: [][]byte{cat(con32(0), con64(0), con32(0), con32(-1), callf(fRead), drop)}}, message.JobFailed, "4294967295 bytes"},
		{"write from outside of memory", asm{bodies: [][]byte{cat(con32(0), con64(0), con32(-8), con32(100), callf(fWrite), drop)}}, message.JobFailed, "outside"},
		{"arguments to outside of memory", asm{bodies: [][]byte{cat(con32(65535), callf(fArgsRead), drop)}}, message.JobFailed, "args_read"},
		{"result from outside of memory", asm{bodies: [][]byte{callResult(65530, 100)}}, message.JobFailed, "result"},
		{"too large a result", asm{pages: 16, bodies: [][]byte{callResult(0, message.MaxJobResult+1)}}, message.JobFailed, "512 KiB"},
		{"too large a result in JSON", asm{pages: 16, bodies: [][]byte{callResult(0, message.MaxJobResult/2)}}, message.JobFailed, "512 KiB"},
		{"result of a negative length", asm{bodies: [][]byte{callResult(0, -1)}}, message.JobFailed, "512 KiB"},
	}
}

// calls returns a chain of functions in which each calls the next one twice, for 2^n calls.
func calls(n int) (bodies [][]byte) {
	for i := range n {
		bodies = append(bodies, cat(callf(firstOwnFunc+i+1), callf(firstOwnFunc+i+1)))
	}
	return append(bodies, nil)
}

// fills is like calls, but the last function executes row bulk instructions.
func fills(depth, row int) [][]byte {
	bodies := calls(depth)
	for range row {
		bodies[depth] = cat(bodies[depth], fill)
	}
	return bodies
}

func TestHostile(t *testing.T) {
	r, short := newRunner(t, Config{Time: MaxTime}), newRunner(t, Config{Time: 100 * time.Millisecond})
	before := runtime.NumGoroutine()
	for _, c := range hostile() {
		t.Run(c.name, func(t *testing.T) {
			r := r
			if c.wantText == "time limit" {
				r = short
			}
			_, _, err := r.Run(t.Context(), request("bad", "{}", reg(1)), moduleOf(c.module.bytes()), newStore(map[message.JobAddress]string{reg(1): "x"}))
			wantError(t, err, c.code, "job bad: ", c.wantText)
			if r.Running() != 0 {
				t.Errorf("%d jobs run", r.Running())
			}
		})
	}
	// A valid module still runs, and the others have left no goroutines behind.
	good := asm{bodies: [][]byte{callResult(0, 2)}, data: "42"}.bytes()
	if result, _, err := r.Run(t.Context(), request("good", ""), moduleOf(good), nil); err != nil || string(result) != "42" {
		t.Errorf("%s, %v", result, err)
	}
	awaitGoroutines(t, before)
}

// Infinite recursion overflows the stack before it reaches the time limit.
func TestRecursion(t *testing.T) {
	r := newRunner(t, Config{Time: MaxTime})
	_, _, err := r.Run(t.Context(), request("bad", ""), moduleOf(asm{bodies: [][]byte{callf(firstOwnFunc)}}.bytes()), nil)
	wantError(t, err, message.JobFailed, "stack overflow")
}

// A table keeps its own maximum.
func TestTableMaximum(t *testing.T) {
	grow := cat([]byte{0xd0, 0x70}, con32(6), []byte{0xfc, 15, 0}, con32(-1), []byte{0x46, 0x04, 0x40}, callResult(0, 1), end)
	m := asm{tables: vec([]byte{0x70, 1, 0, 5}), bodies: [][]byte{grow}, data: "1"}.bytes()
	if result, _, err := newRunner(t, Config{}).Run(t.Context(), request("x", ""), moduleOf(m), nil); err != nil || string(result) != "1" {
		t.Errorf("%s, %v", result, err)
	}
}

// A module that would take minutes to compile is interpreted. One with a realistic number of branches is compiled.
func TestCostlyModuleIsInterpreted(t *testing.T) {
	branch := cat(con32(0), []byte{0x04, 0x40, 0x01}, end)
	for n, costly := range map[int]bool{1000: false, 100_000: true} {
		m := asm{bodies: [][]byte{[]byte(strings.Repeat(string(branch), n))}}.bytes()
		ready, err := prepare(m, DefaultMemory)
		if err != nil || ready.interpret != costly {
			t.Fatalf("%d branches: %v", n, err)
		}
		if _, _, err := newRunner(t, Config{}).Run(t.Context(), request("x", ""), moduleOf(m), nil); err != nil {
			t.Errorf("%d branches: %v", n, err)
		}
	}
}

// awaitGoroutines waits until the number of goroutines has dropped back to before. The goroutines that watch a context exit
// asynchronously.
func awaitGoroutines(t *testing.T, before int) {
	t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for runtime.NumGoroutine() > before {
		if time.Now().After(deadline) {
			buf := make([]byte, 1<<20)
			t.Fatalf("%d goroutines instead of %d:\n%s", runtime.NumGoroutine(), before, buf[:runtime.Stack(buf, true)])
		}
		runtime.Gosched()
	}
}

// The caller's timeout and cancellation have other error codes than the job's time limit.
func TestCallerTimeoutAndCancel(t *testing.T) {
	r := newRunner(t, Config{})
	module := moduleOf(asm{bodies: [][]byte{cat(loop, continueLoop, end)}}.bytes())
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, _, err := r.Run(ctx, request("bad", ""), module, nil)
	wantError(t, err, message.Timeout)
	ctx, cancel = context.WithCancel(t.Context())
	time.AfterFunc(50*time.Millisecond, cancel)
	_, _, err = r.Run(ctx, request("bad", ""), module, nil)
	wantError(t, err, message.Canceled)
}

func TestCheck(t *testing.T) {
	nop := [][]byte{nil}
	imp := func(module, name string, kind byte, rest ...byte) [][]byte {
		return [][]byte{cat(str(module), str(name), []byte{kind}, rest)}
	}
	long := func(n int) []byte { return []byte(strings.Repeat("\x01", n)) }
	for _, c := range []struct {
		name     string
		module   []byte
		wantText string // empty if the module is valid
	}{
		{"good", asm{bodies: nop}.bytes(), ""},
		{"good, with _start", asm{entry: "_start", bodies: nop}.bytes(), ""},
		{"good, with a large maximum", asm{bodies: nop, maxPages: 65536}.bytes(), ""},
		{"good, malformed names", asm{bodies: nop, custom: section(0, cat(str("name"), []byte{1, 255, 255}))}.bytes(), ""},
		{"good, names", asm{bodies: nop, custom: section(0, cat(str("name"), section(1, vec(cat(u(firstOwnFunc), str("mine"))))))}.bytes(), ""},
		{"empty", nil, "not a WebAssembly module"},
		{"text", []byte("#!/bin/sh\n"), "not a WebAssembly module"},
		{"too large", make([]byte, message.MaxJobModule+1), "the limit is 16777216"},
		{"cut", asm{bodies: nop}.bytes()[:40], "bytes are declared"},
		{"no entry", asm{entry: "main", bodies: nop}.bytes(), "named run or _start"},
		{"unknown module", asm{bodies: nop, imports: imp("env", "abort", 0, 0)}.bytes(), `"env"."abort"`},
		{"unknown function", asm{bodies: nop, imports: imp("dmalloc", "format", 0, 0)}.bytes(), `"format"`},
		{"another signature", asm{bodies: nop, imports: imp("dmalloc", "kind", 0, 0)}.bytes(), "(i32) -> (i32)"},
		{"a memory", asm{noMemory: true, bodies: nop, imports: imp("env", "memory", 2, 0, 1)}.bytes(), "not a function"},
		{"no memory", asm{noMemory: true, bodies: nop}.bytes(), "defines no memory"},
		{"too much memory", asm{bodies: nop, pages: 1025}.bytes(), "64 MiB"},
		{"far too much memory", asm{bodies: nop, pages: 1 << 31}.bytes(), "64 MiB"},
		{"too large tables", asm{bodies: nop, tables: vec([]byte{0x70, 0, 0x80, 0x80, 0x41})}.bytes(), "1048576"},
		{"too many locals", asm{bodies: nop, locals: [][]byte{cat(u(1), u(50_000), []byte{0x7f})}}.bytes(), "locals"},
		{"a global that it does not have", asm{bodies: [][]byte{cat(con32(1<<30), []byte{0x24, 0})}}.bytes(), "global"},
		{"a type error", asm{bodies: [][]byte{con32(1)}}.bytes(), "invalid module"},
		{"a stack that is empty", asm{bodies: [][]byte{drop}}.bytes(), "invalid module"},
		{"an unknown instruction", asm{bodies: [][]byte{{0xff}}}.bytes(), "0xff"},
		{"a tail call", asm{bodies: [][]byte{{0x12, 0}}}.bytes(), "0x12"},
		{"a section twice", cat(asm{bodies: nop}.bytes(), section(10, u(0))), "out of order"},
		{"an unknown section", cat(asm{bodies: nop}.bytes(), section(77, u(0))), "section 77"},
		{"many types", cat([]byte("\x00asm\x01\x00\x00\x00"), section(1, u(1<<31))), "declared"},
		{"too deep", asm{bodies: [][]byte{cat([]byte(strings.Repeat("\x02\x40", maxDepth+1)), []byte(strings.Repeat("\x0b", maxDepth+1)))}}.bytes(), "deep"},
		{"a long function", asm{bodies: [][]byte{long(maxBody)}}.bytes(), "the limit is 1048576"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := Check(c.module)
			if c.wantText != "" {
				wantError(t, err, message.InvalidArgument, c.wantText)
				_, _, err := newRunner(t, Config{}).Run(t.Context(), request("x", ""), moduleOf(c.module), nil)
				wantError(t, err, message.InvalidArgument, c.wantText)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}

// The stack trace of a trap shows the module's function names.
func TestTraceHasNames(t *testing.T) {
	names := section(0, cat(str("name"), section(1, vec(cat(u(firstOwnFunc+1), str("divide"))))))
	m := asm{bodies: [][]byte{callf(firstOwnFunc + 1), unreachable}, custom: names}.bytes()
	_, _, err := newRunner(t, Config{}).Run(t.Context(), request("x", ""), moduleOf(m), nil)
	wantError(t, err, message.JobFailed, "divide")
}

func FuzzCheck(f *testing.F) {
	for _, c := range hostile() {
		f.Add(c.module.bytes())
	}
	f.Add(asm{bodies: [][]byte{nil}, tables: vec([]byte{0x70, 0, 3}), data: "abc", locals: [][]byte{cat(u(1), u(5), []byte{0x7f})}}.bytes())
	f.Fuzz(func(t *testing.T, module []byte) {
		if err := Check(module); err != nil && message.CodeOf(err) != message.InvalidArgument {
			t.Fatalf("%v", err)
		}
	})
}

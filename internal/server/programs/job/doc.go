// Package job runs computations next to their data. A job is sent to the node that holds most of its addresses, and only the
// result crosses the network.
//
//	{"job":"sum","addresses":[1,2,3]}
//	      |
//	    Place ─▶ the node that holds most ─▶ Runner ─┬─ waits for one of Config.Jobs slots
//	                                                 ├─ built-in: count, grep, sha256, sum
//	                                                 └─ module: WebAssembly, compiled once, cached by its hash
//	                                                       │ functions of module dmalloc, or WASI
//	                                                       ▼
//	                                                     Data: the given addresses, and nothing else
//
// Package dispatch implements Data with the node's client, fetches modules, and reports how many of the bytes were local.
//
//	JOB1  A job can access only its addresses, by their index in the request. It has no files, sockets, environment, real clock
//	    or real randomness, and cannot see other jobs. The same job on the same data returns the same result.
//	JOB2  Whatever its code does, a job ends soon after its time limit expires, its caller cancels, or its Runner closes. Its
//	    code yields to the rest of the node every few hundred microseconds. One instruction that fills or copies all of its
//	    memory runs to completion first.
//	JOB3  A failing job affects nothing else. It returns JobFailed with the reason, but errors from Data keep their codes.
//	JOB4  When Run returns, the job's memory has been returned to the operating system, and none of its goroutines remain.
//	    Compiled modules stay in a bounded cache until Close.
//	JOB5  Every size that a module declares is checked against a limit before memory is allocated for it.
//
// # Modules
//
// A module is WebAssembly 2.0, with SIMD but without threads, tail calls or multiple memories. It exports either run, with no
// parameters or results, or _start. If it also exports _initialize, that is called before run. It may import these functions from
// module "dmalloc":
//
//	addresses() -> i32                     number of addresses; i below is an index from 0
//	kind(i) -> i32                         0 for a register, 1 for a heap address
//	address(i) -> i64                      the register number or heap address
//	size(i) -> i64                         size in bytes, or -1 if never written or not allocated
//	read(i, offset i64, ptr, len) -> i32   bytes read; fewer than len only at the end of the data
//	write(i, offset i64, ptr, len) -> i32  len; a register requires offset 0, and its whole value is replaced
//	args_size() -> i32                     size of the JSON arguments in bytes
//	args_read(ptr) -> i32                  copies the arguments to ptr
//	result(ptr, len)                       sets the result: JSON, or text, which becomes a JSON string
//
// Parameters without a type are i32. A negative return value is a negated message.Code, such as -5 (out of bounds) for an invalid
// index, or -24 for a register that was never written. A buffer outside the module's memory ends the job. If a job fails, the
// writes that have already returned stay in effect.
//
// A read returns one state of its bytes. One of more than 4 MiB fails with Conflict if they keep changing. A write of up to 4 MiB
// is atomic.
//
// A WASI preview 1 program gets the job's name as its only argument, and the JSON arguments on standard input ({} if there are
// none). It writes its result to standard output. A nonzero exit code is a failure, and the error then includes the program's
// standard error. The program can also import the functions of dmalloc. In Go:
//
//	//go:wasmimport dmalloc size
//	func size(i int32) int64
//
//	GOOS=wasip1 GOARCH=wasm go build -o lines.wasm ./internal/server/programs/job/testdata/lines
//
// testdata/lines is a complete example.
//
// # How a module is run
//
//	rewrite.go      checks its structure against the limits (JOB5)
//	instrument.go   inserts fuel checks and yields into its code (JOB2)
//	engine.go       has wazero validate, compile and instantiate it, and explains failures
//	host.go         implements the functions above
//	memory.go       provides its linear memory, and handles its yields
//	cache.go        caches compiled modules
//
// wazero's compiler is the default, because jobs usually read much data. Its interpreter is used on machines that the compiler
// does not support, and for modules with so many branches that compiling would take too long. Measured on two shared cores, with
// the interpreter's figures in parentheses: a job costs 30 µs, and a loop iteration 1 ns (75 ns). A compiled Go program of 3 MB
// runs in 10 ms (15 ms), and compiling it takes 1.2 s (0.2 s) on each node. No engine is created before the first module, so a
// node without jobs pays nothing.
//
// # Goroutines
//
// Run executes the job on the caller's goroutine. The only other goroutines compile modules, and Close waits for them.
//
// # Limitations
//
// A module's call stack does not count toward its memory limit. The engine lets it grow to about 100 MB on Go's heap before it
// reports an overflow. Neither does the node's copy of the bytes of one read or write. Compilation cannot be canceled, and does not
// count toward a job's time limit. The limits in rewrite.go keep it short, and only one module is compiled at a time. A user who
// may add modules can still keep a node busy.
//
// Next: package message, which defines the request and its result, and package dispatch, which serves them.
package job

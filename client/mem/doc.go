// Package mem maps shared memory of a dmalloc cluster into a Go program, on Linux. The memory has the same address in all
// programs on all nodes, C programs too. Loads, stores and sync/atomic work as they do between goroutines.
//
//	r, err := mem.Open(ctx, "counters", 64<<10)
//	c, err := mem.At[Counters](r, 0)
//	err = c.Acquire(ctx, mem.Write)
//	atomic.AddUint64(&c.Get().Hits, 1)
//	err = c.Release(ctx)
//
// A node of the cluster must run on the same machine, as the same user. `dmalloc run --node N` chooses among several.
//
//	MEM1  If Region.Explicit returns nil, Acquire and Release are optional. Acquire is faster than a page fault, because a goroutine
//	      that waits in a fault keeps its processor, and delays the garbage collector.
//	MEM2  Otherwise bytes are accessible only between the two, for at most one second, and a Region has one Acquire at a time.
//	MEM3  A lost page makes Acquire fail with message.Lost, and an access raise SIGBUS: see runtime/debug.SetPanicOnFault.
//	MEM4  The garbage collector does not scan shared memory, so At refuses types with pointers. A Ptr can be stored there.
package mem

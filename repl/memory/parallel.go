package memory

import (
	"sync"

	"dmalloc/repl"
)

// parallelParts is how many parts of a transfer between a file and the heap are in flight. With one, the cluster would be idle
// during file I/O, and while the last reply of each part is pending.
const parallelParts = 2

// inParallel divides size bytes into parts, and calls do for each with its offset and a buffer of its length. The calls run
// concurrently, and inParallel waits for all that it has started. After a failure it starts no more. It returns the error of the
// failed part with the lowest offset, so all parts before that one have been transferred.
func inParallel(size uint64, do func(at uint64, p []byte) error) error {
	var (
		mu       sync.Mutex // guards what follows
		next     uint64     // the offset of the first part that has not been claimed
		failed   error
		failedAt uint64 // the offset of the failed part
	)

	// claim returns the next part. n is 0 if there is none, or if a part has failed.
	claim := func() (at, n uint64) {
		mu.Lock()
		defer mu.Unlock()
		if failed != nil {
			return size, 0
		}
		at = next
		n = min(size-next, partSize)
		next += n
		return at, n
	}
	record := func(at uint64, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil && (failed == nil || at < failedAt) {
			failed = err
			failedAt = at
		}
	}

	var workers sync.WaitGroup
	parts := (size + partSize - 1) / partSize
	for range min(parallelParts, parts) {
		workers.Go(func() {
			p := make([]byte, min(size, partSize))
			for {
				at, n := claim()
				if n == 0 {
					return
				}
				err := repl.CatchPanic(func() error { return do(at, p[:n]) })
				record(at, err)
			}
		})
	}
	workers.Wait()
	return failed
}

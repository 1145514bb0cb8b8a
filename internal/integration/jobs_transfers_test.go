package integration_test

import (
	"bytes"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// writingJob returns a WebAssembly module that writes the first size bytes of its memory, "x" and zeros, at an offset from its
// address. It traps if that fails. Both numbers must be below 1<<27.
func writingJob(offset, size uint64) []byte {
	section := func(id byte, content string) string { return string([]byte{id, byte(len(content))}) + content }
	number := func(n uint64) string {
		return string([]byte{byte(n) | 0x80, byte(n>>7) | 0x80, byte(n>>14) | 0x80, byte(n >> 21)})
	}
	// (if (i32.lt_s (call $write (i32.const 0) (i64.const offset) (i32.const 0) (i32.const size)) (i32.const 0)) (unreachable))
	body := "\x00\x41\x00\x42" + number(offset) + "\x41\x00\x41" + number(size) + "\x10\x00\x41\x00\x48\x04\x40\x00\x0b\x0b"
	return []byte("\x00asm\x01\x00\x00\x00" +
		section(1, "\x02\x60\x04\x7f\x7e\x7f\x7f\x01\x7f\x60\x00\x00") + // types
		section(2, "\x01\x07dmalloc\x05write\x00\x00") + // imports
		section(3, "\x01\x01") + // functions
		section(5, "\x01\x00\x40") + // memory: 4 MiB
		section(7, "\x01\x03run\x00\x01") + // exports
		section(10, "\x01"+string(rune(len(body)))+body) + // code
		section(11, "\x01\x00\x41\x00\x0b\x01x")) // data
}

func runWritingJob(t *testing.T, c *testcluster.Cluster, a message.Addr, offset, size uint64) error {
	testcluster.Must[message.Job](t)(c.Heap().AddJob(t.Context(), "writes", writingJob(offset, size)))
	q := message.JobRequest{Job: "writes", Addresses: []message.JobAddress{{Heap: true, Number: uint64(a)}}}
	_, err := c.Heap().RunJob(t.Context(), q)
	return err
}

// JOB1
func TestJobCannotWriteToTheNextAllocation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Smoke(t, 1, testcluster.Companies(1))
		own := testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), 8192)).Address
		other := testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), 8192)).Address
		for at, permitted := range map[message.Addr]bool{own + 8191: true, other: false} {
			err := runWritingJob(t, c, own, uint64(at-own), 1)
			got := []byte{0}
			if err := c.Heap().ReadAt(t.Context(), got, at); err != nil {
				t.Fatal(err)
			}
			if (err == nil) != permitted || bytes.Equal(got, []byte("x")) != permitted {
				t.Errorf("offset %d holds %q after the job returned %v", at-own, got, err)
			}
		}
	})
}

func TestJobWritesAtomically(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Smoke(t, 1, testcluster.Companies(1))
		a := testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), message.MaxAtomic)).Address
		before := testcluster.Must[uint64](t)(c.Heap().WriteAt(t.Context(), []byte("a"), a))
		if err := runWritingJob(t, c, a, 0, message.MaxAtomic); err != nil {
			t.Fatal(err)
		}
		after := testcluster.Must[uint64](t)(c.Heap().WriteAt(t.Context(), []byte("b"), a))
		if entries := after - before - 1; entries != 1 {
			t.Errorf("the write took %d log entries", entries)
		}
	})
}

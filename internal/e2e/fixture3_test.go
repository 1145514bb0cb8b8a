package e2e

import "testing"

// The files testdata/kept/format-3.tar.gz and format-4.tar.gz are the directories of clusters that those releases made with
//
//	dmalloc up -n 3 --memory 6MiB --data DIR        (format 4 with --runs 16)
//	m 100; w _ 11 hello world; m 64; f _; m 3M; w 0x501000001000 ./FILE; w 0x5010001ffffe 4 span; reg w 1 a register
//	reg w 18446744073709551615 the last one; add 0x500000001010 41; m 33; w _ 6 second; m 33; m 33
//
// and opened once more for `add 0x500000001010 1`. FILE begins with "dmalloc keeps".

// expectFormat3Data reads everything that the released cluster of format 3 or 4 stored.
func expectFormat3Data(t *testing.T, l *live) {
	t.Helper()
	expectEarlyAllocations(t, l, "0x500000001070")
	expectBytes(t, l, "0x500000001010", "\x2a") // 42
	expectEarlyRegisters(t, l)
}

// expectEarlyAllocations reads the allocations of the commands above. second is the address of the first one with 33 bytes.
func expectEarlyAllocations(t *testing.T, l *live, second string) {
	t.Helper()
	expectBytes(t, l, "0x500000001000", "hello world")
	expectBytes(t, l, "0x501000001000", "dmalloc keeps")
	expectBytes(t, l, "0x5010001ffffe", "span")
	expectBytes(t, l, second, "second")

	all, large := l.allocations(), false
	for _, a := range all {
		large = large || a.Size == 3<<20
	}
	if len(all) != 5 || !large {
		t.Errorf("the allocations are %+v, want five, of which one has 3 MiB", all)
	}
}

func expectEarlyRegisters(t *testing.T, l *live) {
	t.Helper()
	heap := l.dial(0)
	expectRegister(t, heap, 1, "a register")
	expectRegister(t, heap, 1<<64-1, "the last one")
}

package holder

import (
	"testing"
	"time"

	"dmalloc/message"
)

func TestDedupTable(t *testing.T) {
	d := dedupTable{entries: map[requestID]dedupEntry{}}
	write := func(seq uint64) *message.Message {
		m := message.New(message.WRITE)
		m.Seq = seq
		return m
	}
	is := func(seq uint64, at time.Duration, want writeState) {
		t.Helper()
		if got := d.begin(write(seq), at); got != want {
			t.Errorf("write %d at %v: %d, want %d", seq, at, got, want)
		}
	}
	is(1, 0, writeNew)
	is(1, 0, writeLogged) // it was not absorbed, so it went to the log
	is(2, 0, writeNew)
	d.markAbsorbed(write(2))
	is(2, dedupRetention, writeAbsorbed)
	is(0, 0, writeLogged) // a write without a sequence number cannot be deduplicated
	is(2, dedupRetention+1, writeNew)
	for seq := uint64(10); len(d.entries) < maxDedupEntries; seq++ {
		d.begin(write(seq), dedupRetention+1)
	}
	is(1, dedupRetention+1, dedupFull)
	is(2, dedupRetention+1, writeLogged)
}

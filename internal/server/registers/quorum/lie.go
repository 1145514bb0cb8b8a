package quorum

import (
	"fmt"
	"sync"
	"sync/atomic"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/message"
)

// maxOldBytes limits the memory for the overwritten values that a liar remembers. When it is asked for an old value that it has
// not remembered, the liar claims that the register was never written.
const maxOldBytes = 16 << 20

// liar is the state of the injected fault `lie`, which makes a replica give false replies. A liar still stores writes correctly,
// so it is an honest replica again once the fault is healed.
type liar struct {
	lie   atomic.Uint32 // a faults.Lie
	turns atomic.Uint64 // counts the reads under faults.Split, which rotates through its replies

	mu    sync.Mutex                         // guards the fields below
	old   map[message.RegisterID]disk.Record // the values from before the fault began
	bytes int                                // the approximate memory that old takes
}

// Lie injects a Byzantine fault of the given kind into the Server. The zero value removes the fault.
func (k *Server) Lie(mode faults.Lie) {
	l := &k.liar
	previous := l.lie.Swap(uint32(mode))
	if previous == uint32(mode) {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.old = map[message.RegisterID]disk.Record{}
	l.bytes = 0
}

func (l *liar) mode() faults.Lie { return faults.Lie(l.lie.Load()) }

// nextLie returns how to answer the next read: faults.Old for the value from before the fault began, faults.Other for a forged
// value with a higher tag, or 0 for the truth. Under faults.Split, it returns these three in turn.
func (l *liar) nextLie() faults.Lie {
	if l.mode() == faults.Split {
		rotation := [...]faults.Lie{faults.Other, faults.Old, 0}
		turn := l.turns.Add(1)
		return rotation[turn%3]
	}
	return l.mode()
}

// rememberOld saves a register's value before its first overwrite since the fault began.
func (k *Server) rememberOld(id message.RegisterID) {
	l := &k.liar
	if l.mode() == 0 {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.old[id]; known || l.bytes > maxOldBytes {
		return
	}
	l.old[id], _, _ = k.store.Get(id, message.MaxData) // an unreadable value is reported as never written
	l.bytes += indexBytesPerRegister + l.old[id].Size
}

// falseValue returns the record that a liar reports for a register.
func (k *Server) falseValue(lie faults.Lie, id message.RegisterID) disk.Record {
	if lie == faults.Other {
		tag, _, _ := k.store.Tag(id)
		tag.TS++
		value := fmt.Appendf(nil, "a lie of node %s", k.cfg.Self.Node)
		return disk.Record{Tag: tag, Size: len(value), Value: value}
	}

	k.liar.mu.Lock()
	defer k.liar.mu.Unlock()
	return k.liar.old[id]
}

// falseRecord is falseValue for a signed register. A forged value carries the signatures of the real one.
func (k *Server) falseRecord(lie faults.Lie, id message.RegisterID) signed.Record {
	x := k.falseValue(lie, id)
	if lie == faults.Old {
		r, _ := signed.ParseRecord(x.Value) // an empty value yields the zero record
		return r
	}

	r, _ := k.readRecord(id)
	r.Tag = x.Tag
	r.Value = x.Value
	return r
}

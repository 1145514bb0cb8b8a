package quorum

import (
	"fmt"
	"sync"
	"sync/atomic"

	"dmalloc/internal/core/fault"
	"dmalloc/internal/core/signed"
	"dmalloc/internal/server/quorum/disk"
	"dmalloc/message"
)

// mostOld is how many bytes of overwritten values a liar remembers. Of other registers it says that they were never written.
const maxOldBytes = 16 << 20

// liar is the fault lie. A liar still stores the truth, so that it is an honest replica again when it is healed.
type liar struct {
	lie   atomic.Uint32 // a fault.Lie
	turns atomic.Uint64

	mu    sync.Mutex // guards what follows
	old   map[message.RegisterID]disk.Record
	bytes int
}

// Lie has the Keeper lie from now on, or with 0 tell the truth.
func (k *Keeper) Lie(how fault.Lie) {
	if l := &k.liar; l.lie.Swap(uint32(how)) != uint32(how) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.old, l.bytes = map[message.RegisterID]disk.Record{}, 0
	}
}

func (l *liar) mode() fault.Lie { return fault.Lie(l.lie.Load()) }

// now is how the next reader is answered: fault.Old, fault.Other, or 0 for the truth.
func (l *liar) nextLie() fault.Lie {
	if l.mode() == fault.Split {
		return [...]fault.Lie{fault.Other, fault.Old, 0}[l.turns.Add(1)%3]
	}
	return l.mode()
}

// rememberOld keeps the value of a register that is about to be overwritten, if it is the first since the lie began.
func (k *Keeper) rememberOld(id message.RegisterID) {
	l := &k.liar
	if l.mode() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.old[id]; known || l.bytes > maxOldBytes {
		return
	}
	l.old[id], _, _ = k.store.Get(id, message.MaxData) // what cannot be read is denied
	l.bytes += indexBytesPerRegister + l.old[id].Size
}

// falseValue is what a liar shows of a register.
func (k *Keeper) falseValue(lie fault.Lie, id message.RegisterID) disk.Record {
	if lie == fault.Other {
		tag, _, _ := k.store.Tag(id)
		tag.TS++
		value := fmt.Appendf(nil, "a lie of node %s", k.cfg.Self.Node)
		return disk.Record{Tag: tag, Size: len(value), Value: value}
	}
	k.liar.mu.Lock()
	defer k.liar.mu.Unlock()
	return k.liar.old[id]
}

// falseRecord is the same of a signed register. A value that is made up comes with the signatures of the true one.
func (k *Keeper) falseRecord(lie fault.Lie, id message.RegisterID) signed.Record {
	x := k.falseValue(lie, id)
	if lie == fault.Old {
		r, _ := signed.ParseRecord(x.Value) // no bytes are no record
		return r
	}
	r, _ := k.readRecord(id)
	r.Tag, r.Value = x.Tag, x.Value
	return r
}

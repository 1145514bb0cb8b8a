package company

import (
	"encoding/binary"
	"strings"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file implements serials, by which a handle (message.Handle) tells its allocation from a later one at the same address.
//
// A request that allocates gets one serial, which all its blocks share. They have different addresses, so that is enough. A record
// from before format 10 stores no serial, and is called unstamped.
//
//	SERIAL1  No two allocations at one address ever have the same serial. A serial is at least the index of its log entry, and
//	         indexes keep growing across a restore or a recovery.
//	SERIAL2  Once a serial has been issued, every new allocation gets one, whatever the format of its entry. Within a
//	         generation, an unstamped record is therefore older than all stamped ones.
//	SERIAL3  A request with a check of a serial reaches the allocation that has this serial, or changes and reveals nothing.
//	SERIAL4  Heap snapshots keep serials, so a handle is valid after a restore if the snapshot has its allocation.

// issueSerial returns the serial for the allocations of the request that is being applied, or 0 if they get none.
func (c *Company) issueSerial(e *entry) uint64 {
	if e.serial == 0 && (e.rules.serials || c.lastSerial != 0) {
		// The handles of unstamped records have the other two numbers as their serials.
		c.lastSerial = max(c.lastSerial+1, e.index, c.lastRun+1, message.UnstampedSerial(e.index)+1)
		e.serial = c.lastSerial
	}
	return e.serial
}

// handleOf returns the handle of an allocation whose home is here.
func (c *Company) handleOf(r record) message.Handle {
	h := message.Handle{Address: c.addr(r.at), Size: r.size, Serial: r.serial}
	if r.serial == 0 {
		h.Serial = message.UnstampedSerial(c.index)
	}
	if r.isHome {
		h.Txn = c.linkAt(r.at).txn
	}
	return h
}

// hasSerial reports whether the extent that starts at a is the one with this serial. A new block may start anywhere in its
// reservation.
func (c *Company) hasSerial(a message.Addr, serial uint64) bool {
	r, ok := c.recordContaining(a)
	switch {
	case ok && r.state == message.Reserved && r.serial == serial:
		return true
	case !ok || c.addr(r.at) != a:
		return false
	case r.serial == 0: // SERIAL2
		return r.state != message.Tabled && message.GenerationOf(serial) == message.GenerationOf(c.index)
	}
	return r.serial == serial
}

// checkSerial returns the refusal of a request whose handle is stale, or nil (SERIAL3).
func (c *Company) checkSerial(m *message.Message, check message.NameCheck) *Result {
	if c.hasSerial(check.Address, check.Serial) {
		return nil
	}

	// If nothing has taken the address, the operation itself refuses, in the same words as for a bare address.
	switch m.Op {
	case message.READ, message.WRITE, message.CAS, message.ADD, message.DUMP, message.FREE:
		if _, taken := c.recordContaining(m.Address); !taken && !isPageFill(m) {
			return nil
		}
	}

	code := message.NotAllocated
	if m.Op == message.FREE {
		code = message.AlreadyFree
	}
	r := refuse(code, "the allocation that was at %s no longer exists, and another one may have its address; nothing was changed; run `t` to list the allocations", check.Address) // REFUSAL5
	r.Index = c.index
	return &r
}

// Clients decode heap snapshots themselves, and the previous release reads only the versions that have no serials. A heap
// snapshot therefore stores each serial as an entry in its list of ended tags, which it has no other use for, and which such a
// client ignores. The entry's text is serialPrefix, with which no name begins, and then the serial.
const serialPrefix = "\x00"

// moveSerialsToTags prepares a copy of a snapshot for that encoding.
func (s *Snapshot) moveSerialsToTags() {
	s.lastSerial = 0
	ordered.Ascend(s.records, func(r record) bool {
		if r.serial != 0 {
			s.serialTags++
			s.tags.last = max(s.tags.last, serialTag(r).ID) // no ID in the list may be higher
		}
		return true
	})
}

// serialTag returns the entry for the serial of r. The list is ordered by ID, which must not be 0.
func serialTag(r record) nameTag {
	return nameTag{At: r.at, ID: uint64(r.at) + 1, Name: string(binary.AppendUvarint([]byte(serialPrefix), r.serial))}
}

// loadSerialTag gives a record the serial in x, and reports whether x is such an entry.
func (c *Company) loadSerialTag(r *reader, x nameTag) bool {
	encoded, ok := strings.CutPrefix(x.Name, serialPrefix)
	if !ok {
		return false
	}

	rec, exists := c.recordAt(x.At)
	rec.serial, _ = binary.Uvarint([]byte(encoded))
	if !exists || rec.serial == 0 || serialTag(rec) != x {
		r.fail("the serial for %s is invalid, or has no record", c.addr(x.At))
		return true
	}
	c.records.ReplaceOrInsert(rec)
	c.lastSerial = max(c.lastSerial, rec.serial)
	return true
}

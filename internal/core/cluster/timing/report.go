package timing

import (
	"encoding/binary"
	"time"
)

// Timeouts are the election timeouts that the measurements require. The configured timeout applies if it is longer.
type Timeouts struct {
	Usual   time.Duration // for the usual round trips and syncs
	Current time.Duration // also for the syncs that are overdue
}

// Report is what one node tells another.
type Report struct {
	Sent        time.Duration // by the sender's clock
	Echo        time.Duration // the field Sent of the last report that the sender got from the receiver, or 0
	Held        time.Duration // how long ago the sender got that report; the receiver subtracts it from the round trip
	Sync        time.Duration // the sender's usual sync time
	CurrentSync time.Duration // longer than Sync while a sync is overdue
	Timeouts    Timeouts
	Subscribes  bool // the sender needs the receiver's reports
}

// reportTag is the first byte of a report. Reports travel in TEST messages, and it distinguishes them from other data in those.
const reportTag = 'T'

// Encode returns the report's wire format: reportTag, and then the fields in little-endian order.
func (r Report) Encode() []byte {
	b, _ := binary.Append([]byte{reportTag}, binary.LittleEndian, r) // it fails only for a type of variable size
	return b
}

// Decode reverses Encode. It ignores further bytes, which later versions may add.
func Decode(b []byte) (r Report, ok bool) {
	if len(b) == 0 || b[0] != reportTag {
		return r, false
	}
	_, err := binary.Decode(b[1:], binary.LittleEndian, &r)
	for _, d := range []*time.Duration{&r.Sync, &r.CurrentSync, &r.Timeouts.Usual, &r.Timeouts.Current} {
		*d = max(0, min(*d, MaxTimeout))
	}
	return r, err == nil
}

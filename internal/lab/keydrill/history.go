package keydrill

import (
	"fmt"
	"math"
	"time"
)

// Checks that a finding can come from.
const (
	CheckLock   = "lock"   // KEYDRILL1
	CheckExpiry = "expiry" // KEYDRILL2 and KEYDRILL3
	CheckTorn   = "torn"   // KEYDRILL4
	CheckWatch  = "watch"  // KEYDRILL5
	CheckStuck  = "stuck"  // a request failed although no fault was active
	CheckDefect = "defect" // a request failed in a way that no fault explains
)

// Finding is one broken guarantee.
type Finding struct{ Check, Text string }

// maxFindings bounds the findings of one checker. More would repeat the same cause.
const maxFindings = 5

type findings []Finding

func (f *findings) add(check, format string, args ...any) {
	if len(*f) < maxFindings {
		*f = append(*f, Finding{check, fmt.Sprintf(format, args...)})
	}
}

// Never is a time after the end of every drill. All times are measured from Config.Begin, by the drill's monotonic clock.
const Never = time.Duration(math.MaxInt64)

// span is the time from a call to its return.
type span struct{ start, end time.Duration }

// at formats a time for a finding.
func at(d time.Duration) string { return fmt.Sprintf("%.3fs", d.Seconds()) }

// Skew is a period in which the clock of one node may have been wrong.
type Skew struct {
	From, To time.Duration
	By       time.Duration // negative if the clock was slow
}

// clockTolerance covers deadlines that are rounded to milliseconds, and hosts whose clocks differ without a fault.
const clockTolerance = 100 * time.Millisecond

type skews []Skew

// during returns how far a deadline that was set and judged within a period may be from the true time. One node may have set it
// and another judged it, so all offsets add up, whatever their signs.
func (all skews) during(from, to time.Duration) time.Duration {
	sum := clockTolerance
	for _, s := range all {
		if s.From <= to && from <= s.To {
			sum += s.By.Abs()
		}
	}
	return sum
}

// put is one write of a key under e/, with everything that its client did until the key's next write. Each key has one client,
// which works sequentially and never uses the key again after a change whose outcome is unknown.
type put struct {
	key     string
	value   int64         // unique in the drill
	ttl     time.Duration // 0: none
	call    span
	version uint64 // 0 if the write was not acknowledged
	reads   []read
	removal time.Duration // when the client began to remove the key, or Never
}

// read is a get, or a conditional write that shows whether the key still had its version.
type read struct {
	call  span
	value int64         // 0: the key was gone
	left  time.Duration // the time to live that a get reported; 0 for none, and unknownTTL for a conditional write
}

const unknownTTL = -1

// mayExpireBy reports whether the put's deadline can have passed at a time.
func (p *put) mayExpireBy(t time.Duration, clocks skews) bool {
	return p.ttl > 0 && p.call.start+p.ttl-clocks.during(p.call.start, t) <= t
}

// mustExpireBy reports whether the deadline of an acknowledged put has certainly passed at a time.
func (p *put) mustExpireBy(t span, clocks skews) bool {
	return p.ttl > 0 && p.version != 0 && p.call.end+p.ttl+clocks.during(p.call.start, t.end) < t.start
}

func (p *put) String() string {
	life := "no TTL"
	if p.ttl > 0 {
		life = "a TTL of " + p.ttl.String()
	}
	return fmt.Sprintf("key %s (written from %s to %s with %s)", p.key, at(p.call.start), at(p.call.end), life)
}

// outcome is the result of a lock holder's increment.
type outcome int

const (
	notSent   outcome = iota
	committed         // and acknowledged
	fenced            // refused because the lock was lost
	unknown
)

// tenure is one holder's time with the lock.
type tenure struct {
	token    uint64
	acquire  span
	deadline time.Duration // the earliest at which the lock may expire: the start of the acquisition or last renewal, plus its TTL
	release  time.Duration // when the holder began to release the lock, or Never
	frozen   bool          // the holder waited past its deadline before it wrote
	renewed  bool

	counter int64 // as the holder read it
	write   span  // of counter+1
	outcome outcome
}

// event is what a watcher was told about one key.
type event struct {
	at      time.Duration
	key     string
	gone    bool
	value   int64
	version uint64 // of a put
}

// row is a key in a listing, in an export or in a watcher's copy of the table.
type row struct {
	value   int64
	expires bool
}

package company

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"testing"

	"dmalloc/message"
)

// manualTimers run out only when a test says so.
type manualTimers struct {
	running map[string]string // by key: how the timer was started
	expired []string
}

func (m *manualTimers) Start(key []byte, ttlMS uint64) {
	m.running[string(key)] = fmt.Sprintf("for %d", ttlMS)
}

func (m *manualTimers) StartUntil(key []byte, deadline uint64) {
	m.running[string(key)] = fmt.Sprintf("until %d", deadline-noon)
}

func (m *manualTimers) Stop(key []byte)      { delete(m.running, string(key)) }
func (m *manualTimers) LeftMS([]byte) uint64 { return 77 }

func (m *manualTimers) Expired() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, key := range m.expired {
			if !yield([]byte(key)) {
				return
			}
		}
	}
}

// lockDriver is a company whose locks have manual timers.
type lockDriver struct {
	*Company
	t      *testing.T
	timers *manualTimers
}

func newLockDriver(t *testing.T) *lockDriver {
	d := &lockDriver{Company: New(Config{ID: message.LockCompany, Capacity: 1 << 20}), t: t}
	d.newTimers()
	return d
}

// newTimers does what an owner does after it has loaded a snapshot.
func (d *lockDriver) newTimers() {
	d.timers = &manualTimers{running: map[string]string{}}
	d.TimeLocks(d.timers)
}

func (d *lockDriver) apply(format int, now uint64, m *message.Message) Result {
	return d.Apply(d.index+1, &message.Batch{Format: format, Now: now, Messages: []*message.Message{m}}).Results[0]
}

// change applies items in an entry with the given format and time, and expects the code want.
func (d *lockDriver) change(format int, now uint64, want message.Code, items ...message.Item) {
	d.t.Helper()
	m := message.New(message.CHANGE)
	for i := range items {
		m.Data = message.AppendItem(m.Data, &items[i])
	}
	if r := d.apply(format, now, m); r.Code != want {
		d.t.Fatalf("format %d: got %s (%s), want %s", format, r.Code, r.Text, want)
	}
}

func (d *lockDriver) wantTimers(want ...string) {
	d.t.Helper()
	if got := slices.Sorted(maps.Values(d.timers.running)); !slices.Equal(got, want) {
		d.t.Errorf("the timers run %q, want %q", got, want)
	}
}

const (
	someLock = message.LockTable + "\x01nightly"
	// lastWallClockFormat is the last data format in which locks have wall-clock deadlines.
	lastWallClockFormat = 9
)

// EXPIRY5, also for a lock that was held when the format rose.
func TestNoWallClockEndsALock(t *testing.T) {
	for _, format := range []int{lastWallClockFormat, message.LatestFormat} {
		d := newLockDriver(t)
		d.change(format, noon, message.Done, versionCheck(someLock, 0), expiring(someLock, 500))

		for _, now := range []uint64{noon + 60_000, message.LastDeadline} {
			d.change(message.LatestFormat, now, message.Conflict, versionCheck(someLock, 0), expiring(someLock, 500))
			if a := d.ReadAt(getOf(someLock), now); a == nil || a.GetReply().LeftMS != 77 {
				t.Errorf("format %d: the lock is read as %v, want the time that its timer has left", format, a)
			}
			if reaps := d.Reaps(now, 1); len(reaps) > 0 || d.NextDeadline() != 0 || d.rangeHasOverdue(nil, []byte("\xff\xff"), now) {
				t.Errorf("format %d: the lock counts as overdue: %v", format, reaps)
			}
		}

		d.timers.expired = []string{someLock}
		if r := d.apply(message.LatestFormat, 0, d.Reaps(1, 1)[0]); r.Value != 1 {
			t.Errorf("format %d: REAP has not removed the lock: %+v", format, r)
		}
		d.wantTimers()
	}
}

func TestOlderEntriesEndALockAtItsDeadline(t *testing.T) {
	d := newLockDriver(t)
	take := []message.Item{versionCheck(someLock, 0), expiring(someLock, 500)}
	d.change(lastWallClockFormat, noon, message.Done, take...)
	d.change(lastWallClockFormat, noon+499, message.Conflict, take...)
	d.change(lastWallClockFormat, noon+500, message.Done, take...)

	// A leader that has not learned of the upgrade finds no deadline in a lock that was renewed since.
	d.change(message.LatestFormat, noon+500, message.Done, extension(someLock, 500))
	d.change(lastWallClockFormat, noon+60_000, message.Conflict, take...)
}

// EXPIRY6: all entries have the same time and TTL, as when the wall clock stands still or is set back.
func TestRenewalDefeatsAnEarlierReap(t *testing.T) {
	d := newLockDriver(t)
	d.change(message.LatestFormat, noon, message.Done, expiring(someLock, 500))
	d.timers.expired = []string{someLock}

	for range 2 * timedMark / oneRenewal { // the counter wraps around
		reap := d.Reaps(noon, 1)[0]
		d.change(message.LatestFormat, noon, message.Done, extension(someLock, 500))
		if r := d.apply(message.LatestFormat, 0, reap); r.Code != message.Done || r.Value != 0 {
			t.Fatalf("a REAP from before the renewal has the result %+v", r)
		}
	}
	d.newTimers()
	d.wantTimers("for 500")
}

func TestTimersFollowTheLocks(t *testing.T) {
	d := newLockDriver(t)
	d.change(lastWallClockFormat, noon, message.Done, expiring(someLock, 500), expiring("a table.key", 900))
	d.wantTimers("for 500")
	d.newTimers()
	d.wantTimers("until 500")

	const day = 24 * 3600 * 1000
	d.change(message.LatestFormat, noon, message.Done, extension(someLock, day))
	d.wantTimers("for 86400000")
	d.newTimers()
	d.wantTimers("for 86400000")
	if next := d.NextDeadline(); next != noon+900 {
		t.Errorf("the next deadline is %d, want that of the ordinary key", next)
	}

	d.change(message.LatestFormat, noon, message.Done, message.Item{Kind: message.DropKey, Key: []byte(someLock)})
	d.wantTimers()
}

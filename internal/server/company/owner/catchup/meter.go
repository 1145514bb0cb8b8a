package catchup

import (
	"fmt"
	"io"
	"sync"
	"time"

	"dmalloc/message"
)

// Stage is a kind of long work.
type Stage string

const (
	Checking  Stage = "checking files" // of all companies
	Syncing   Stage = "syncing files"
	Saving    Stage = "saving a snapshot"
	Receiving Stage = "receiving a snapshot"
	Loading   Stage = "loading a snapshot"
	Applying  Stage = "applying the log"
	Moving    Stage = "moving registers"
)

// reportInterval is the time between reports. Shorter work is never reported.
const reportInterval = time.Second

// Meter describes the long work of a node. Its methods are safe for concurrent use, and do nothing on a nil Meter.
type Meter struct {
	// Report, if not nil, receives a description about once a second while work advances. It must not block.
	Report func(text string)

	mu       sync.Mutex
	advanced time.Time // the last call of Advance
	reported time.Time // the last report, or else the start of the work
	text     string    // of that report
	keptBusy int       // calls of KeepBusy that have not been released
}

// Advance records progress. amount is the number of entries left for Applying, of items done for Moving and Syncing, and
// otherwise of bytes done.
func (m *Meter) Advance(stage Stage, company message.CompanyID, amount uint64) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.beginIfIdle(now)
	m.advanced = now
	if now.Sub(m.reported) < reportInterval {
		return
	}

	m.reported = now
	switch stage {
	case Checking:
		m.text = fmt.Sprintf("%s (%s)", stage, message.RoughSize(amount))
	case Applying:
		m.text = fmt.Sprintf("%s of company %s (%d entries left)", stage, company, amount)
	case Moving, Syncing:
		m.text = fmt.Sprintf("%s (%d done)", stage, amount)
	default:
		m.text = fmt.Sprintf("%s of company %s (%s)", stage, company, message.RoughSize(amount))
	}
	if m.Report != nil {
		m.Report(m.text)
	}
}

// KeepBusy keeps the meter busy until release is called, for work that has steps without measurable progress.
func (m *Meter) KeepBusy() (release func()) {
	if m == nil {
		return func() {}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.beginIfIdle(time.Now())
	m.keptBusy++
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.keptBusy--
		m.advanced = time.Now()
	}
}

// beginIfIdle records the start of new work, unless work is in progress. m.mu is held.
func (m *Meter) beginIfIdle(now time.Time) {
	if !m.busy(now) {
		m.reported = now
		m.text = ""
	}
}

// busy reports whether work is in progress: KeepBusy is in effect, or there was progress recently. m.mu is held.
func (m *Meter) busy(now time.Time) bool {
	return m.keptBusy > 0 || now.Sub(m.advanced) < 2*reportInterval
}

// State reports whether work is in progress, and describes it. text is empty during the first second.
func (m *Meter) State() (text string, busy bool) {
	if m == nil {
		return "", false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.busy(time.Now()) {
		return "", false
	}
	return m.text, true
}

// quietBytes is how many bytes a Stream transfers before it reports progress. A company with little data saves small snapshots
// all the time, and those are not long work.
const quietBytes = 8 << 20

// Stream counts the bytes of a snapshot that is read from R or written to W, and reports them as progress.
type Stream struct {
	R       io.Reader
	W       io.Writer
	Meter   *Meter
	Stage   Stage
	Company message.CompanyID
	Stop    <-chan struct{} // once it is closed, reads and writes fail with Stopped; may be nil
	Stopped error
	Bytes   uint64
}

func (s *Stream) Read(p []byte) (int, error)  { return s.transfer(s.R.Read, p) }
func (s *Stream) Write(p []byte) (int, error) { return s.transfer(s.W.Write, p) }

func (s *Stream) transfer(f func([]byte) (int, error), p []byte) (int, error) {
	select {
	case <-s.Stop:
		return 0, s.Stopped
	default:
	}

	n, err := f(p)
	s.Bytes += uint64(n)
	if s.Bytes > quietBytes {
		s.Meter.Advance(s.Stage, s.Company, s.Bytes)
	}
	return n, err
}

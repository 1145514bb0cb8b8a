package listing

import (
	"context"
	"sync"
	"time"

	"dmalloc/message"
)

// Outage is the result of a survey.
type Outage struct {
	Companies map[message.CompanyID]error // those that cannot serve, and why
	Nodes     []message.NodeID            // those that did not answer
}

// surveyPause separates the surveys of a listing that is waiting for an election.
const surveyPause = 250 * time.Millisecond

// surveyor runs one survey at a time, and keeps the last result.
type surveyor struct {
	ctx  context.Context // outlives the request that starts a survey, whose deadline may be short
	task sync.WaitGroup

	mu      sync.Mutex // guards what follows
	running bool
	ended   time.Time
	outage  Outage
}

// Survey calls find in the background, unless a survey is running or has just ended.
func (l *Listing) Survey(find func(context.Context) Outage) {
	s := l.surveyor
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running || time.Since(s.ended) < surveyPause {
		return
	}

	s.running = true
	s.task.Go(func() {
		found := find(s.ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running = false
		s.ended = time.Now()
		if len(found.Companies) > 0 { // a survey that finds no outage does not erase an earlier one
			s.outage = found
		}
	})
}

// Adopt records the result of a survey that the caller has made itself. Like Survey, it ignores one in which all companies can serve.
func (l *Listing) Adopt(found Outage) {
	if l == nil || len(found.Companies) == 0 {
		return
	}
	l.surveyor.mu.Lock()
	defer l.surveyor.mu.Unlock()
	l.surveyor.outage = found
}

// Outage returns the last outage that a survey has found, or the zero value. The caller must not modify it.
func (l *Listing) Outage() Outage {
	if l == nil {
		return Outage{}
	}
	l.surveyor.mu.Lock()
	defer l.surveyor.mu.Unlock()
	return l.surveyor.outage
}

// Down reports whether a survey has found that a company cannot serve, or its last read failed as unavailable.
func (l *Listing) Down(c message.CompanyID) (down bool) {
	l.update(func(*Gaps) { down = l.failed[c] }) // update is used here and below only for its lock and its check for nil
	return down || l.Outage().Companies[c] != nil
}

// NoteRead records whether a read found its company available. Unlike the result of a survey, a failure does not stop later
// reads from trying the company, because this read may have had little time.
func (l *Listing) NoteRead(c message.CompanyID, ok bool) {
	l.update(func(*Gaps) { l.failed[c] = !ok })
}

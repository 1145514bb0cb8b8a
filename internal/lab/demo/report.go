package demo

import (
	"maps"
	"slices"
	"time"

	"dmalloc/message"
)

// maxExamples is how many findings of one kind a Report describes.
const maxExamples = 5

// Report is what a demo has done and found so far.
type Report struct {
	Elapsed     time.Duration
	LongestWait time.Duration // for one request, which may still be unanswered

	// These count the requests that were acknowledged.
	Allocations int
	Writes      int
	Reads       int
	Frees       int

	Blocks    int                 // how many blocks the demo has now
	Companies []message.CompanyID // where those are

	Finished bool // every slot has ended
	Checked  int  // the blocks that Stop has expected to hold the demo's data, and has got an answer about
	Intact   int  // those of them that did

	Lost      Findings // acknowledged changes that were undone
	Disturbed Findings // blocks that another client has overwritten, freed or renamed
	Restored  bool     // a restore has changed some of the demo's blocks
	LastError error    // of the last request that failed; Stop resets it
}

// Findings counts events of one kind, and describes the first few.
type Findings struct {
	Count    int
	Examples []string
}

func (f *Findings) add(example string) {
	f.Count++
	if len(f.Examples) < maxExamples {
		f.Examples = append(f.Examples, example)
	}
}

// Report returns the results so far.
func (d *Demo) Report() Report {
	d.mu.Lock()
	defer d.mu.Unlock()

	r := d.totals
	r.Finished = isClosed(d.finished)
	r.Blocks = len(d.blocks)
	r.Companies = slices.Compact(slices.Sorted(maps.Values(d.blocks)))
	if !r.Finished {
		r.Elapsed = time.Since(d.began)
	}
	for _, since := range d.waiting {
		r.LongestWait = max(r.LongestWait, time.Since(since))
	}
	return r
}

// note changes the totals.
func (d *Demo) note(change func(*Report)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(&d.totals)
	d.totals.Elapsed = time.Since(d.began)
}

// noteValue records whether a slot has a block.
func (d *Demo) noteValue(s *slot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.value == absent {
		delete(d.blocks, s.name)
	} else {
		d.blocks[s.name] = s.company
	}
}

// timed makes a request for a slot, and measures how long it waits.
func (d *Demo) timed(s *slot, request func() error) error {
	began := time.Now()
	d.mu.Lock()
	d.waiting[s.name] = began
	d.mu.Unlock()

	err := request()

	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.waiting, s.name)
	d.totals.LongestWait = max(d.totals.LongestWait, time.Since(began))
	return err
}

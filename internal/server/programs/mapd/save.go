//go:build linux

package mapd

import (
	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// This file saves pages to the Raft log of the memory's company, which makes them durable. The node does not do that itself, but
// sends a Flush message to the memory's home. A program may ask for its pages to be saved later (ctlsock.Later). Such requests
// are merged into one unsaved range, from m.unsavedFirst to m.unsavedEnd, which the next tick flushes.

// flush is a pending request for the home to save pages to the log.
type flush struct {
	first, n int
	drop     bool // also remove the pages from this node
	discard  bool // do not save the pages, but make them blank (coherence.Discard)
	then     func(error)
	reached  int // the result of a discard: it is complete before this page
}

// flush registers f, and sends it now or when the next epoch begins.
func (m *memory) flush(f *flush) {
	if m.Sparse && !f.discard {
		f.then(message.Errorf(message.Unsupported, "cannot save the memory at %s: the memory of --threads is never saved", m.Address))
		return
	}

	m.serial++
	m.flushes[m.serial] = f
	if m.holder.Begun() { // otherwise begun sends it
		m.sendFlush(m.serial, f)
	}
}

func (m *memory) sendFlush(id uint64, f *flush) {
	first := min(f.first, m.count()-1) // the memory may have shrunk
	kind := coherence.Flush
	if f.discard {
		kind = coherence.Discard
	}
	m.holder.SendToHome(coherence.Message{
		Kind:  kind,
		First: first,
		Pages: min(f.n, m.count()-first),
		Write: f.drop, // in a Flush, this asks to invalidate the sender's copies
		Stamp: id,     // the home's reply carries it back
	})
}

// flushed completes a flush that the home has answered.
func (m *memory) flushed(reply coherence.Message) {
	id := reply.Stamp
	lost := reply.Write // the home had to skip lost pages
	f := m.flushes[id]
	delete(m.flushes, id)
	switch {
	case f == nil: // it has already been completed
	case lost:
		f.then(message.Errorf(message.Lost, "the memory at %s has lost pages, so it was only partly saved; run `map accept %[1]s` to continue with their older contents", m.Address))
	default:
		f.reached = reply.First
		f.then(nil)
	}
}

// sync answers Sync. By default, it saves the request's pages and waits for that. With Later, it only adds them to the unsaved
// range, unless they are so far from it that the range would include many other pages. With Deferred, it saves the unsaved range
// instead of the request's pages.
func (r request) sync(flags uint64) error {
	m := r.m
	return r.await(nil, func(done func(error)) {
		none := m.unsavedFirst == m.unsavedEnd
		near := r.first < m.unsavedEnd+coherence.MaxRun && m.unsavedFirst < r.first+r.n+coherence.MaxRun
		switch {
		case flags&ctlsock.Deferred != 0 && none:
			done(nil)
		case flags&ctlsock.Deferred != 0:
			m.flushUnsaved(done)
		case flags&ctlsock.Later != 0 && (none || near):
			if none {
				m.unsavedFirst, m.unsavedEnd = r.first, r.first
			}
			m.unsavedFirst = min(m.unsavedFirst, r.first)
			m.unsavedEnd = max(m.unsavedEnd, r.first+r.n)
			m.deferrals++ // tells a flush in progress that the range has new changes
			done(nil)
		default:
			m.flush(&flush{first: r.first, n: r.n, then: done})
		}
	})
}

// saveDeferred starts to save the unsaved range, unless that is empty or already being saved. Each tick calls it.
func (m *memory) saveDeferred() {
	if m.unsavedFirst != m.unsavedEnd && !m.saving {
		m.saving = true
		m.flushUnsaved(func(error) { m.saving = false })
	}
}

// flushUnsaved saves the range of the requests with Later. The range is cleared unless another such request arrives meanwhile.
func (m *memory) flushUnsaved(then func(error)) {
	deferrals := m.deferrals
	m.flush(&flush{first: m.unsavedFirst, n: m.unsavedEnd - m.unsavedFirst, then: func(err error) {
		if m.deferrals == deferrals {
			m.unsavedEnd = m.unsavedFirst
		}
		then(err)
	}})
}

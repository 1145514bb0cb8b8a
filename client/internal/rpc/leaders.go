package rpc

import (
	"sync/atomic"

	"dmalloc/message"
)

// LeaderCache holds the last known leader of each company. Every request reads it and few change it, so it is lock-free.
type LeaderCache [message.MaxCompany + 1]atomic.Pointer[Leader]

// Leader is a node and the Raft term in which it led.
type Leader struct {
	Node message.NodeID
	Term uint64
}

// Get returns the cached leader of a company, if there is one.
func (l *LeaderCache) Get(c message.CompanyID) (Leader, bool) {
	if int(c) < len(l) {
		if x := l[c].Load(); x != nil {
			return *x, true
		}
	}
	return Leader{}, false
}

// Learn caches a leader, unless one of a later term is known.
func (l *LeaderCache) Learn(c message.CompanyID, n message.NodeID, term uint64) {
	if int(c) >= len(l) {
		return
	}
	for {
		old := l[c].Load()
		upToDate := old != nil && (old.Term > term || *old == Leader{n, term})
		if upToDate {
			return
		}
		if l[c].CompareAndSwap(old, &Leader{n, term}) {
			return
		}
	}
}

// Forget drops the cached leader of a company if it is n.
func (l *LeaderCache) Forget(c message.CompanyID, n message.NodeID) {
	if int(c) >= len(l) {
		return
	}
	for {
		old := l[c].Load()
		if old == nil || old.Node != n {
			return
		}
		if l[c].CompareAndSwap(old, nil) {
			return
		}
	}
}

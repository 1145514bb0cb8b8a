package rpc

import (
	"sync/atomic"

	"dmalloc/message"
)

// LeaderCache holds the last known leader of each company. Every request reads it and few change it, so it is lock-free.
type LeaderCache [message.MaxCompany + 1]atomic.Value // each is empty or has a Leader

// Leader is a node and the Raft term in which it led.
type Leader struct {
	Node message.NodeID
	Term uint64
}

var noLeader = Leader{Node: message.NoNode}

// Get returns the cached leader of a company, if there is one.
func (l *LeaderCache) Get(c message.CompanyID) (Leader, bool) {
	if int(c) < len(l) {
		if x, ok := l[c].Load().(Leader); ok && x != noLeader {
			return x, true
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
		stored := l[c].Load()
		old, ok := stored.(Leader)
		upToDate := ok && (old.Term > term || old == Leader{n, term})
		if upToDate || l[c].CompareAndSwap(stored, Leader{n, term}) {
			return
		}
	}
}

// Forget drops the cached leader of a company if it is n.
func (l *LeaderCache) Forget(c message.CompanyID, n message.NodeID) {
	for {
		old, ok := l.Get(c)
		if !ok || old.Node != n || l[c].CompareAndSwap(old, noLeader) {
			return
		}
	}
}

func (l *LeaderCache) clear() {
	for c := range l {
		l[c].Store(noLeader)
	}
}

package rpc

import (
	"sync/atomic"

	"dmalloc/message"
)

// leaders are who is believed to lead each company. Each request looks here, and nearly none of them changes anything:
// so there is no lock.
type LeaderCache [message.MaxCompany + 1]atomic.Pointer[Leader]

type Leader struct {
	Node message.NodeID
	Term uint64
}

// get is who leads a company, if that is known.
func (l *LeaderCache) Get(c message.CompanyID) (Leader, bool) {
	if int(c) < len(l) {
		if x := l[c].Load(); x != nil {
			return *x, true
		}
	}
	return Leader{}, false
}

// learn keeps the leader of the greatest term.
func (l *LeaderCache) Learn(c message.CompanyID, n message.NodeID, term uint64) {
	if int(c) >= len(l) {
		return
	}
	for {
		old := l[c].Load()
		if old != nil && (old.Term > term || *old == Leader{n, term}) || l[c].CompareAndSwap(old, &Leader{n, term}) {
			return
		}
	}
}

// forget drops a node that is believed to lead.
func (l *LeaderCache) Forget(c message.CompanyID, n message.NodeID) {
	if int(c) >= len(l) {
		return
	}
	for {
		old := l[c].Load()
		if old == nil || old.Node != n || l[c].CompareAndSwap(old, nil) {
			return
		}
	}
}

package leases

import (
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

const (
	// MaxLeases is the most leases that a company can have for its own data.
	MaxLeases = 1 << 16
	// MaxWeighted is the most that it can have if it takes the data of other companies too.
	MaxWeighted = message.MaxWeight * MaxLeases
	// MaxPage is the number of pages in a window. Leases cover only pages below it.
	MaxPage = message.WindowSize / message.PageSize
)

// Lease is the right of one session of a node to cache a range of pages. Page numbers are relative to the start of the company's
// window.
type Lease struct {
	First     uint64 // page number
	Pages     uint64
	Exclusive bool
	WriteBack bool // the holder may buffer writes; requires Exclusive
	Node      message.NodeID
	Session   uint64 // increases each time the node's process starts
	Token     uint64
	Length    uint64 // milliseconds
}

func (l Lease) hash() integrity.Hash {
	h := integrity.Hash(0).Words(l.First, l.Pages, uint64(l.Node), l.Session, l.Token, l.Length)
	return h.Flag(&l.Exclusive).Flag(&l.WriteBack)
}

// End returns the number of the first page after the lease.
func (l Lease) End() uint64 { return l.First + l.Pages }

// Touches reports whether the lease covers any page of the range.
func (l Lease) Touches(first, pages uint64) bool { return l.First < first+pages && first < l.End() }

// Covers reports whether the lease covers every page of the range.
func (l Lease) Covers(first, pages uint64) bool { return l.First <= first && first+pages <= l.End() }

// Message converts the lease to its wire form. base is the first address of the company's window. Message leaves LeftMS zero,
// because only the leader knows the remaining time.
func (l Lease) Message(company message.CompanyID, base message.Addr) message.Lease {
	mode := "r"
	if l.Exclusive {
		mode = "w"
	}
	return message.Lease{
		Company:   company,
		Address:   base + message.Addr(l.First*message.PageSize),
		Size:      l.Pages * message.PageSize,
		Mode:      mode,
		Token:     l.Token,
		Holder:    l.Node,
		Session:   l.Session,
		LengthMS:  l.Length,
		WriteBack: l.WriteBack,
	}
}

// weaker reports whether l lacks a right that old has.
func (l Lease) weaker(old Lease) bool {
	losesExclusive := old.Exclusive && !l.Exclusive
	losesWriteBack := old.WriteBack && !l.WriteBack
	return losesExclusive || losesWriteBack
}

// valid reports whether the fields of l, other than its token, are valid.
func (l Lease) valid() bool {
	validRange := l.Pages > 0 && l.First < MaxPage && l.Pages <= MaxPage-l.First
	validLength := l.Length > 0 && l.Length <= message.MaxLease
	validMode := l.Exclusive || !l.WriteBack
	return validRange && validLength && validMode && l.Node < message.MaxNodes
}

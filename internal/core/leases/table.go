package leases

import (
	"iter"
	"math"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// damaged names a Table in an integrity.Damage.
const damaged = "the table of leases"

// Table holds the leases of a company.
type Table struct {
	last    integrity.Number[uint64] // highest token issued
	pages   *tree                    // by first page and token, to find the leases on a range of pages
	byToken ordered.Tree[Lease]
	byNode  ordered.Tree[Lease] // by node, session and token
}

func byToken(a, b Lease) bool { return a.Token < b.Token }

func byNode(a, b Lease) bool {
	switch {
	case a.Node != b.Node:
		return a.Node < b.Node
	case a.Session != b.Session:
		return a.Session < b.Session
	}
	return a.Token < b.Token
}

// New returns an empty table.
func New() *Table {
	sum := func(l Lease) uint32 { return l.hash().Sum() }
	return &Table{byToken: ordered.NewChecked(damaged, byToken, sum), byNode: ordered.NewChecked(damaged, byNode, sum)}
}

// Clone returns an independent copy of the table in constant time.
func (t *Table) Clone() *Table {
	// The nodes of pages are immutable, so both tables can share them.
	return &Table{t.last, t.pages, ordered.Clone(t.byToken), ordered.Clone(t.byNode)}
}

// Len returns the number of leases.
func (t *Table) Len() int { return t.byToken.Len() }

// Last returns the highest token ever issued.
func (t *Table) Last() uint64 { return t.last.Get(damaged) }

// Outcome is the result of a LEASE.
type Outcome struct {
	Code  message.Code // Done, Leased, Fenced, InvalidArgument or Busy
	Lease Lease        // the new lease, if Code is Done
	Ended []Lease      // leases that the request ended; those of older sessions end even if it is rejected

	// Conflicts lists the leases that caused a rejection. For Leased, these are up to MaxConflicts leases of other nodes. For
	// Fenced, it is a lease of the node's newer session. For InvalidArgument, it is the node's own lease, if the request would
	// weaken it or covers only a part of it.
	Conflicts []Lease
}

// MaxConflicts is the most conflicting leases that an Outcome lists. A retry reports the rest once those have ended.
const MaxConflicts = 256

// Grant grants want and assigns its token, or reports why it cannot. index is the log index of the request.
func (t *Table) Grant(index uint64, want Lease) Outcome { return t.GrantWeighted(index, want, 1) }

// GrantWeighted is Grant for a company that takes the data of weight companies, and may have as many leases as they could.
func (t *Table) GrantWeighted(index uint64, want Lease, weight int) Outcome {
	if !want.valid() {
		return Outcome{Code: message.InvalidArgument}
	}

	// The node's newest session fences its older ones (LEASE22).
	var out Outcome // its Code is Done, the zero value, until a check fails
	// endOfNode sorts after all leases of the node.
	endOfNode := Lease{Node: want.Node, Session: math.MaxUint64, Token: math.MaxUint64}
	ordered.DescendFrom(t.byNode, endOfNode, func(l Lease) bool {
		if l.Node == want.Node && l.Session > want.Session {
			out = Outcome{Code: message.Fenced, Conflicts: []Lease{l}}
		}
		return false // only the node's last lease matters
	})
	if out.Code != message.Done {
		return out
	}
	if want.Session > 0 {
		out.Ended = t.EndAll(want.Node, want.Session-1) // the leases of all older sessions
	}

	// The new lease replaces the node's own leases on these pages, and may conflict with those of other nodes (LEASE1).
	var own []Lease
	for l := range t.Overlapping(want.First, want.Pages) {
		switch {
		// A node's own lease can be replaced only as a whole, and not by a weaker one.
		case l.Node == want.Node && (!want.Covers(l.First, l.Pages) || want.weaker(l)):
			out.Code = message.InvalidArgument
			out.Conflicts = []Lease{l}
			return out
		case l.Node == want.Node:
			own = append(own, l)
			want.Length = max(want.Length, l.Length) // the new lease is never shorter than one that it replaces
		case (l.Exclusive || want.Exclusive) && len(out.Conflicts) < MaxConflicts:
			out.Code = message.Leased
			out.Conflicts = append(out.Conflicts, l)
		}
	}
	if out.Code != message.Done {
		return out
	}
	if t.Len()-len(own) >= weight*MaxLeases {
		out.Code = message.Busy
		return out
	}

	// Nothing is in the way, so grant the lease.
	for _, l := range own {
		t.remove(l)
	}
	out.Ended = append(out.Ended, own...)
	want.Token = max(index, t.Last()+1) // one log entry can grant several leases, and each needs its own token (LEASE21)
	t.last.Set(want.Token)
	t.insert(want)
	out.Lease = want
	return out
}

// End ends the lease with the given token, if it exists, and returns it.
func (t *Table) End(token uint64) (Lease, bool) {
	l, ok := t.Get(token)
	if ok {
		t.remove(l)
	}
	return l, ok
}

// EndAll ends the leases of a node in all sessions up to and including session, and returns them.
func (t *Table) EndAll(node message.NodeID, session uint64) (ended []Lease) {
	ordered.AscendFrom(t.byNode, Lease{Node: node}, func(l Lease) bool {
		if l.Node != node || l.Session > session {
			return false
		}
		ended = append(ended, l)
		return true
	})
	for _, l := range ended {
		t.remove(l)
	}
	return ended
}

// Get returns the lease with the given token, if it exists.
func (t *Table) Get(token uint64) (Lease, bool) { return t.byToken.Get(Lease{Token: token}) }

// MayWrite reports whether token permits a write to the pages: its lease exists, is exclusive and covers them (LEASE2).
func (t *Table) MayWrite(token, first, pages uint64) bool {
	l, ok := t.Get(token)
	return ok && l.Exclusive && l.Covers(first, pages)
}

// Overlapping iterates over the leases that overlap the pages, ordered by first page and token. The table must not change during the
// iteration.
func (t *Table) Overlapping(first, pages uint64) iter.Seq[Lease] {
	return func(yield func(Lease) bool) { t.pages.overlapping(first, first+pages, yield) }
}

// From iterates over the leases in order of first page and token, starting at the given position. The table must not change
// during the iteration.
func (t *Table) From(first, token uint64) iter.Seq[Lease] {
	return func(yield func(Lease) bool) { t.pages.from(Lease{First: first, Token: token}, yield) }
}

// All iterates over all leases in order of first page and token. The table must not change during the iteration.
func (t *Table) All() iter.Seq[Lease] { return t.From(0, 0) }

// Scrub checks the given number of leases in all indexes. Its other argument and its results are those of ordered.Scrub.
func (t *Table) Scrub(from any, leases int) (next any, done bool) {
	t.Last() // checks the number
	return ordered.ScrubWith(t.byToken, from, leases, func(l Lease) {
		t.byNode.Has(l)
		t.pages.from(l, func(Lease) bool { return false })
	})
}

func (t *Table) insert(l Lease) {
	t.pages = t.pages.insert(l)
	t.byToken.ReplaceOrInsert(l)
	t.byNode.ReplaceOrInsert(l)
}

func (t *Table) remove(l Lease) {
	t.pages = t.pages.remove(l)
	t.byToken.Delete(l)
	t.byNode.Delete(l)
}

// Restore rebuilds a table from the results of Last and All. It rejects input that no valid table could have produced.
func Restore(last uint64, leases []Lease) (*Table, error) {
	t := New()
	t.last.Set(last)
	for _, l := range leases {
		if !l.valid() || t.Len() >= MaxWeighted {
			return nil, internalError("lease %d is invalid, or there are too many leases", l.Token)
		}
		if _, ok := t.Get(l.Token); ok {
			return nil, internalError("LEASE21: duplicate token %d", l.Token)
		}
		t.insert(l)
	}
	return t, t.Check()
}

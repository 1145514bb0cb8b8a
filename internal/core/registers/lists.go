package registers

import (
	"slices"

	"dmalloc/message"
)

// Entry describes one register in the listing of a replica.
type Entry struct {
	Register message.RegisterID
	Tag      message.Tag
	Size     uint64
}

// Lists merges the register listings of several members. Each listing is sorted by register and arrives in pages. The caller
// fetches the pages that Want returns, passes them to Add, and reads the merged result from Next.
type Lists struct{ all []list }

// list is the part of one member's listing that has been fetched, but not yet merged.
type list struct {
	Part      // the next page to fetch
	rows      []Entry
	exhausted bool // there are no more pages
}

// Part identifies a page to fetch: the listing of Member, starting at register From.
type Part struct {
	Member message.Member
	From   message.RegisterID
}

// NewLists starts a merge of the listings of members.
func NewLists(members ...message.Member) *Lists {
	l := &Lists{all: make([]list, len(members))}
	for i, m := range members {
		l.all[i].Member = m
	}
	return l
}

// Want returns the pages that must be added before Next can be called.
func (l *Lists) Want() (parts []Part) {
	for i := range l.all {
		x := &l.all[i]
		if len(x.rows) == 0 && !x.exhausted {
			parts = append(parts, x.Part)
		}
	}
	return parts
}

// Add adds a page that Want returned, and retains rows. The page is the member's last if more is false or rows is empty.
func (l *Lists) Add(m message.Member, rows []Entry, more bool) {
	i := slices.IndexFunc(l.all, func(x list) bool { return x.Member == m })
	if i < 0 {
		return
	}

	x := &l.all[i]
	x.rows = rows
	if !more || len(rows) == 0 {
		x.exhausted = true
		return
	}

	last := rows[len(rows)-1].Register
	next, ok := After(last)
	x.From = next
	x.exhausted = !ok
}

// Next returns the next register, with its tag on each member that has it. After the last register, tags is nil. Call Next only
// when Want returns nothing.
func (l *Lists) Next() (id message.RegisterID, tags map[message.Member]message.Tag) {
	// The next register is the lowest one at the head of any listing.
	found := false
	for _, x := range l.all {
		if len(x.rows) == 0 {
			continue
		}
		head := x.rows[0].Register
		if !found || head.Less(id) {
			id = head
			found = true
		}
	}
	if !found {
		return id, nil
	}

	tags = map[message.Member]message.Tag{}
	for i := range l.all {
		x := &l.all[i]
		if len(x.rows) > 0 && x.rows[0].Register == id {
			tags[x.Member] = x.rows[0].Tag
			x.rows = x.rows[1:]
		}
	}
	return id, tags
}

// After returns the register that follows r in listing order, if there is one.
func After(r message.RegisterID) (next message.RegisterID, ok bool) {
	r.Address++
	if r.Address == 0 { // the address wrapped around, so continue in the next space
		r.Space++
		return r, r.Space != 0
	}
	return r, true
}

package register

import (
	"slices"

	"dmalloc/message"
)

// Entry is a row of what a replica has.
type Entry struct {
	Register message.RegisterID
	Tag      message.Tag
	Size     uint64
}

// Lists merges what several members have. Each list comes in pages, in the order of registers; the caller asks for those
// that Want names, hands them to Add, and takes from Next what is known of all members.
type Lists struct{ all []list }

type list struct {
	Part
	rows      []Entry
	exhausted bool // no page follows
}

// Part is a page that is needed next: what a member has from a register on.
type Part struct {
	Member message.Member
	From   message.RegisterID
}

// NewLists begins the lists of these members.
func NewLists(members ...message.Member) *Lists {
	l := &Lists{all: make([]list, len(members))}
	for i, m := range members {
		l.all[i].Member = m
	}
	return l
}

// Want are the pages without which Next cannot go on.
func (l *Lists) Want() (parts []Part) {
	for i := range l.all {
		if x := &l.all[i]; len(x.rows) == 0 && !x.exhausted {
			parts = append(parts, x.Part)
		}
	}
	return parts
}

// Add takes a page that Want named. The list keeps the rows. Without more the page is the member's last, and so is one
// without rows.
func (l *Lists) Add(m message.Member, rows []Entry, more bool) {
	i := slices.IndexFunc(l.all, func(x list) bool { return x.Member == m })
	if i < 0 {
		return
	}
	x := &l.all[i]
	x.rows = rows
	if more = more && len(rows) > 0; more {
		x.From, more = After(rows[len(rows)-1].Register)
	}
	x.exhausted = !more
}

// Next is the first register that was not returned yet, with the tag that each member has of it; nil tags after the last.
// It is to be called when Want names nothing.
func (l *Lists) Next() (id message.RegisterID, tags map[message.Member]message.Tag) {
	found := false
	for _, x := range l.all {
		if len(x.rows) > 0 && (!found || x.rows[0].Register.Less(id)) {
			id, found = x.rows[0].Register, true
		}
	}
	if !found {
		return id, nil
	}
	tags = map[message.Member]message.Tag{}
	for i := range l.all {
		if x := &l.all[i]; len(x.rows) > 0 && x.rows[0].Register == id {
			tags[x.Member] = x.rows[0].Tag
			x.rows = x.rows[1:]
		}
	}
	return id, tags
}

// After is the register that follows in the order of lists, if there is one.
func After(r message.RegisterID) (next message.RegisterID, ok bool) {
	r.Address++
	if r.Address == 0 {
		r.Space++
		return r, r.Space != 0
	}
	return r, true
}

package span

import (
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

const (
	home = message.HeapBase + message.PageSize
	page = message.PageSize
)

func txn(n uint64) message.Txn { return message.Txn{Client: message.ClientID{1}, Seq: n} }

// blocks returns the blocks of an allocation that starts at a page in company 1 and continues in the following companies.
func blocks(from uint64, pages ...uint64) (all []message.Block) {
	a := message.Addr(home + from*page)
	for i, n := range pages {
		c := message.CompanyID(i + 1)
		b := message.Block{Address: a, Size: n * page, Company: c, Behind: a}
		if i > 0 {
			b.Behind = c.Base() + message.Addr(from*page)
		}
		all = append(all, b)
		a += message.Addr(n * page)
	}
	return all
}

// A new allocation over a freed one is found, wherever the old one started.
func TestNewListsReplaceOverlappingOnes(t *testing.T) {
	var l Lists
	l.Learn(blocks(4, 2, 2), txn(1))
	l.Learn(blocks(9, 2, 2), txn(2))
	l.Learn(blocks(0, 2, 10), txn(3)) // overlaps both, and starts before them
	if l.Len() != 1 {
		t.Errorf("%d lists", l.Len())
	}
	for n := range message.Addr(12) {
		p, ok := l.Find(home + n*page)
		if want := n >= 2; !ok || (p.Txn == txn(3)) != want || p.Last() != want {
			t.Errorf("page %d: %+v %v", n, p, ok)
		}
	}
	if p, ok := l.Find(home + 12*page); ok {
		t.Errorf("behind its end: %+v", p)
	}
}

// After any sequence of Learn and Forget, Find returns the list that was learned last for the address (SPAN1).
func TestListsAgainstPages(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l Lists
		model := map[uint64]uint64{} // page: number of the list
		drop := func(n uint64) {
			for p, m := range model {
				if m == n {
					delete(model, p)
				}
			}
		}
		for n := range uint64(rapid.IntRange(1, 30).Draw(t, "lists")) {
			from, first, second := rapid.Uint64Range(0, 40).Draw(t, "from"), rapid.Uint64Range(1, 6).Draw(t, "first"), rapid.Uint64Range(1, 6).Draw(t, "second")
			if rapid.IntRange(0, 3).Draw(t, "forget") == 0 {
				l.Forget(message.Addr(home + from*page))
				if m, ok := model[from]; ok {
					drop(m)
				}
				continue
			}
			l.Learn(blocks(from, first, second), txn(n+1))
			for p := from; p < from+first+second; p++ {
				if m, ok := model[p]; ok {
					drop(m)
				}
			}
			for p := from; p < from+first+second; p++ {
				model[p] = n + 1
			}
		}
		for n := range uint64(60) {
			p, ok := l.Find(message.Addr(home + n*page + 5))
			want, has := model[n]
			if ok != has || ok && p.Company != 1 && p.Txn != txn(want) {
				t.Fatalf("page %d: %+v %v, want list %d %v", n, p, ok, want, has)
			}
		}
	})
}

// An invalid list is not cached, and replaces no other.
func TestInvalidListIsIgnored(t *testing.T) {
	var l Lists
	l.Learn(blocks(0, 2, 2), txn(1))
	gap, huge, empty := blocks(0, 2, 2), blocks(0, 2, 2), blocks(0, 2, 0)
	gap[1].Address += page
	huge[1].Size = 1<<64 - 1
	for _, b := range [][]message.Block{nil, gap, huge, empty} {
		l.Learn(b, txn(2))
	}
	l.Learn(blocks(0, 2, 2), message.Txn{})
	if p, ok := l.Find(home + 2*page); !ok || p.Txn != txn(1) {
		t.Errorf("%+v %v", p, ok)
	}
}

// The cache is bounded, and always keeps the newest list.
func TestListsAreBounded(t *testing.T) {
	var l Lists
	for i := range uint64(maxLists + 1) {
		l.Learn(blocks(4*i, 1, 1), txn(i+1))
	}
	if _, ok := l.Find(home + 4*maxLists*page); !ok || l.Len() > maxLists {
		t.Errorf("%d lists", l.Len())
	}
}

package document

import (
	"fmt"

	"dmalloc/message"
)

const (
	// MaxDepth is how deeply lists and objects may be nested in an entry. The entry itself is the first level.
	MaxDepth = 64
	// MaxChangeList limits a list of changes that is not an edit: the input of a tool, or a document's __changes. Diff never
	// returns more. It yields at most one modification and nine moves for each entry, and two changes of links.
	MaxChangeList = 10*MaxEntries + 2
	// MaxEditSize is the size of an encoded edit in bytes. It has to fit into one message, with the document's key.
	MaxEditSize = message.MaxData
)

// quota is what remains of a limit while the parser builds a document or an edit.
type quota struct {
	left    int
	refusal string // the error text for exceeding the limit
}

var (
	entryCount = quota{MaxEntries, fmt.Sprintf("entry %d exceeds the limit of %d entries per document; move some entries to another document and link to it with _next", MaxEntries+1, MaxEntries)}
	editCount  = quota{MaxChanges, fmt.Sprintf("change %d exceeds the limit of %d changes per edit; split the edit, or replace the whole document", MaxChanges+1, MaxChanges)}
	listCount  = quota{MaxChangeList, fmt.Sprintf("change %d exceeds the limit of %d changes per list; apply the list in parts", MaxChangeList+1, MaxChangeList)}

	documentSize = quota{MaxContent, fmt.Sprintf("the document is too large: its entries exceed %d bytes; move some entries to another document and link to it with _next", MaxContent)}
	editSize     = quota{MaxEditSize, fmt.Sprintf("the edit is too large: its entries exceed %d bytes; split it into several edits, and keep each document below %d bytes", MaxEditSize, MaxContent)}
	entrySize    = quota{MaxContent, fmt.Sprintf("the entry is too large: it exceeds the document limit of %d bytes; split it across several documents", MaxContent)}
)

// fits reports whether n is within q. If not, the walker, which reads the JSON, fails with the quota's error. A nil quota is
// unlimited.
func (w *walker) fits(q *quota, n int) bool {
	if q != nil && n > q.left && !w.unlimited {
		w.fail("%s", q.refusal)
	}
	return w.err == nil
}

// spend is fits, and subtracts n from q.
func (w *walker) spend(q *quota, n int) bool {
	ok := w.fits(q, n)
	q.left -= n
	return ok
}

// pollEvery is the number of steps between two polls of a guard. A step takes a few microseconds at most.
const pollEvery = 128

// guard bounds the work of a Tool, which runs a function of this package on input from outside. A change or a move costs time in
// proportion to the number of entries, so the guard limits that number. It also polls stop, which returns an error once the
// caller no longer waits. A nil guard allows everything.
type guard struct {
	stop  func() error
	steps int
	err   error
}

// step reports whether the work may continue on a document with that many entries. It allows MaxChanges more than MaxEntries,
// because an edit may insert entries before it removes others, and so may a tool.
func (g *guard) step(entries int) bool {
	if g == nil {
		return true
	}
	if g.err == nil && entries > MaxEntries+MaxChanges {
		g.err = invalid("the changes would exceed the limit of %d entries per document; move some entries to another document and link to it with _next", MaxEntries)
	}
	g.steps++
	if g.steps%pollEvery == 0 {
		return g.poll()
	}
	return g.err == nil
}

// poll reports whether the work may continue.
func (g *guard) poll() bool {
	if g.err == nil {
		g.err = g.stop()
	}
	return g.err == nil
}

package document

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"dmalloc/message"
)

const (
	MaxEntries = 4096 // per document; a longer list continues in the document that Next names
	MaxChanges = 1024 // per edit
	MaxID      = 128  // bytes in an ID, a link or a sig
	MaxEditID  = 64   // bytes in an edit's ID
	HistoryLen = 64   // edit IDs in a document's history
)

// Entry is an element of a document, and the unit of conflict. If two writers edit the same entry, the later one wins and is told
// about the conflict.
type Entry struct {
	ID   string
	Sig  string          // regenerated at each change of the entry
	Body json.RawMessage // its other members as a compact JSON object, in their original order; nil if there are none
}

// Document is a list of entries with links to other documents. It must be treated as immutable (DOCUMENT7).
type Document struct {
	ID      string
	Head    string // the first document of the list, or ""
	Next    string // the next document of the list
	Prev    string // the previous document; stored but not hashed
	Keyed   bool   // the entries are a set, sorted by ID; JSON calls this the type "hash"
	Entries []Entry

	// The pending changes of a local copy: see commit.go.
	Changes   []Change  // relative to Base or, if that is nil, to the cluster's state
	ChangesID string    // the edit ID under which they are sent
	Base      *Document // the state that includes the changes already in flight
}

// Hash returns the document's hash in decimal: the CRC-32 of Head, Next, ID and the sigs of all entries.
func Hash(d *Document) string { return hashText(d.sum()) }

func hashText(sum uint32) string { return strconv.FormatUint(uint64(sum), 10) }

func (d *Document) sum() uint32 {
	h := hasher{keyed: d.Keyed}
	add(&h, d.Head)
	add(&h, d.Next)
	add(&h, d.ID)
	for i := range d.Entries {
		addSig(&h, d.Entries[i].Sig)
	}
	return h.end()
}

// hasher computes the CRC of the low bytes of the UTF-16 code units of its input. That is what a JavaScript client gets by
// taking one byte for each character code, and both must compute the same hash. The hasher buffers its input, because a CRC of
// many bytes at once is faster.
type hasher struct {
	keyed bool
	sum   uint32 // the CRC of what has been flushed
	sigs  uint64 // for a keyed document: the sum of the CRCs of its sigs
	n     int    // bytes in buf
	buf   [512]byte
}

// add appends a text to the input. It never splits a character between two buffers, because flush converts each buffer
// separately.
func add[S ~string | ~[]byte](h *hasher, s S) {
	if len(s) <= len(h.buf)-h.n {
		h.n += copy(h.buf[h.n:], s)
		return
	}
	for len(s) > 0 {
		// Fill the buffer, and then give back the bytes of a character that did not fit entirely.
		n := copy(h.buf[h.n:], s)
		for n < len(s) && n > 0 && !utf8.RuneStart(s[n]) {
			n--
		}
		if n == 0 && h.n == 0 {
			n = min(len(s), len(h.buf)) // a whole buffer without the start of a character is not UTF-8, so split it anywhere
		}
		h.n += n
		s = s[n:]
		if len(s) > 0 {
			h.flush()
		}
	}
}

// flush adds the buffer to the CRC, and empties it.
func (h *hasher) flush() {
	// Combine all bytes, eight at a time, to see whether any is outside ASCII.
	var combined uint64
	b := h.buf[:h.n]
	for ; len(b) >= 8; b = b[8:] {
		combined |= binary.LittleEndian.Uint64(b)
	}
	for _, c := range b {
		combined |= uint64(c)
	}
	ascii := combined&0x8080808080808080 == 0

	// ASCII text already equals the low bytes of its UTF-16 code units.
	b = h.buf[:h.n]
	if !ascii {
		b = b[:0]
		for _, u := range utf16.Encode([]rune(string(h.buf[:h.n]))) {
			b = append(b, byte(u))
		}
	}
	h.sum = crc32.Update(h.sum, crc32.IEEETable, b)
	h.n = 0
}

// addSig adds the sig of an entry. In a keyed document, the CRCs of the sigs are summed, so their order does not matter.
func addSig[S ~string | ~[]byte](h *hasher, s S) {
	if !h.keyed {
		add(h, s)
		return
	}
	one := hasher{}
	add(&one, s)
	one.flush()
	h.sigs += uint64(one.sum)
}

func (h *hasher) end() uint32 {
	if h.keyed {
		add(h, strconv.FormatUint(h.sigs, 10))
	}
	h.flush()
	return h.sum
}

// New returns an empty document.
func New(id string) *Document { return &Document{ID: id} }

// Copy returns d without its record of pending changes.
func (d *Document) Copy() *Document {
	return &Document{
		ID:      d.ID,
		Head:    d.Head,
		Next:    d.Next,
		Prev:    d.Prev,
		Keyed:   d.Keyed,
		Entries: slices.Clip(d.Entries),
	}
}

// Index returns the position of the entry with the given ID, or -1.
func (d *Document) Index(id string) int {
	return slices.IndexFunc(d.Entries, func(e Entry) bool { return e.ID == id })
}

// InsertAt returns d with e at position i, or at the end if i is too large. It changes nothing if e's ID exists.
func (d *Document) InsertAt(i int, e Entry) *Document {
	return Replay(d, []Change{{Kind: Insert, Index: i, Entry: e}})
}

// InsertID returns d with e appended.
func (d *Document) InsertID(e Entry) *Document { return d.InsertAt(len(d.Entries), e) }

// Delete returns d without the entry.
func (d *Document) Delete(id string) *Document {
	return Replay(d, []Change{{Kind: Remove, Entry: Entry{ID: id}}})
}

// Edit returns d with e in place of the entry with the same ID. e must have a new sig.
func (d *Document) Edit(e Entry) *Document { return Replay(d, []Change{{Kind: Modify, Entry: e}}) }

// Move returns d with an entry at another position.
func (d *Document) Move(id string, to int) *Document {
	return Replay(d, []Change{{Kind: Move, Index: to, Entry: Entry{ID: id}}})
}

// SetNext returns d with its Next link set to id, which may be "".
func (d *Document) SetNext(id string) *Document {
	return Replay(d, []Change{{Kind: SetNext, Link: id}})
}

// SetHead returns d with its Head link set to id, which may be "".
func (d *Document) SetHead(id string) *Document {
	return Replay(d, []Change{{Kind: SetHead, Link: id}})
}

// Equal reports whether two documents have the same content, including what the hash omits: Prev, and the IDs and bodies of
// entries.
func Equal(a, b *Document) bool {
	sameLinks := a.Head == b.Head && a.Next == b.Next && a.Prev == b.Prev
	if a.ID != b.ID || !sameLinks || a.Keyed != b.Keyed {
		return false
	}
	return slices.EqualFunc(a.Entries, b.Entries, func(x, y Entry) bool {
		return x.ID == y.ID && x.Sig == y.Sig && bytes.Equal(x.Body, y.Body)
	})
}

func invalid(format string, args ...any) *message.Error {
	return message.Errorf(message.InvalidArgument, format, args...)
}

// invalidID returns an error if s cannot be an ID, a link or a sig. It is for callers outside a company's replicated state
// machine.
func invalidID(field, s string) error {
	switch {
	case len(s) > MaxID:
		return invalid("%s %s is %d bytes long, but the limit is %d", field, message.Quote(s), len(s), MaxID)
	case !utf8.ValidString(s):
		return invalid("%s %s is not valid UTF-8", field, message.Quote(s))
	}
	return nil
}

// wrongID makes the same checks as invalidID, but for MergeTo, which runs in that state machine. Companies store the texts of its
// errors, so they must never change. Package refusal rewords them for display.
func wrongID(field, s string) error {
	switch {
	case len(s) > MaxID:
		return invalid("%s %s has %d bytes; %d are the most", field, message.Quote(s), len(s), MaxID)
	case !utf8.ValidString(s):
		return invalid("%s %s is no text in UTF-8", field, message.Quote(s))
	}
	return nil
}

// check returns an error if the entry cannot be stored. Unlike Document.Check, it does not parse the body.
func (e *Entry) check() error {
	if err := e.checkID(); err != nil {
		return err
	}
	if e.Sig == "" {
		return invalid("entry %s has no _sig; draw one at each change of it", message.Quote(e.ID))
	}
	if err := wrongID("the _sig", e.Sig); err != nil {
		return err
	}
	if n := len(e.Body); n > 0 && (n < 2 || e.Body[0] != '{' || e.Body[n-1] != '}') {
		return invalid("the body of entry %s is no JSON object", message.Quote(e.ID))
	}
	return nil
}

func (e *Entry) checkID() error {
	if e.ID == "" {
		return invalid("an entry has no _id; give it one that no other entry of the document has")
	}
	return wrongID("the _id", e.ID)
}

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
	MaxEntries = 4096 // of a document. Longer lists go on in another one, which Next names
	MaxChanges = 1024 // of an edit
	MaxID      = 128  // bytes of an id, a link and a sig
	MaxEditID  = 64   // bytes of an edit's id
	Remembered = 64   // edits whose ids a document remembers
)

// Entry is a part of a document, and the unit of conflict: of two who edit one, the later wins and is told.
type Entry struct {
	ID   string
	Sig  string          // drawn anew at each change of the entry
	Body json.RawMessage // its other members as one compact JSON object, in the order in which they came; nil: none
}

// Document is a list of entries with links to other documents. Treat it as a value that never changes: see DOCUMENT7.
type Document struct {
	ID      string
	Head    string // the document that the list begins with; "": none
	Next    string // the document that the list goes on with
	Prev    string // the one before. It is kept, and not hashed
	Keyed   bool   // the order of entries means nothing: they are kept in that of their ids
	Entries []Entry

	// What a copy has that is ahead of the cluster.
	Changes   []Change  // that make it of Base, or of what the cluster had
	ChangesID string    // under which they are sent
	Base      *Document // with the changes that are under way already
}

// Hash is the document's hash in decimal digits: CRC-32 over head, next, id and the sigs of all entries.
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

// hasher sums up what it is told: of each text the low bytes of its UTF-16 units. It gathers texts, because a CRC of many bytes at once is
// faster.
type hasher struct {
	keyed bool
	sum   uint32
	sigs  uint64 // of a keyed document: the sum of their CRCs
	n     int
	buf   [512]byte
}

// add adds a text. Characters are never cut in two between buffers.
func add[S ~string | ~[]byte](h *hasher, s S) {
	if len(s) <= len(h.buf)-h.n {
		h.n += copy(h.buf[h.n:], s)
		return
	}
	for len(s) > 0 {
		n := copy(h.buf[h.n:], s)
		for n < len(s) && n > 0 && !utf8.RuneStart(s[n]) {
			n--
		}
		if n == 0 && h.n == 0 {
			n = min(len(s), len(h.buf)) // not UTF-8
		}
		h.n += n
		if s = s[n:]; len(s) > 0 {
			h.flush()
		}
	}
}

func (h *hasher) flush() {
	b, wide := h.buf[:h.n], uint64(0)
	for ; len(b) >= 8; b = b[8:] {
		wide |= binary.LittleEndian.Uint64(b)
	}
	for _, c := range b {
		wide |= uint64(c)
	}
	if b = h.buf[:h.n]; wide&0x8080808080808080 != 0 {
		b = b[:0]
		for _, u := range utf16.Encode([]rune(string(h.buf[:h.n]))) {
			b = append(b, byte(u))
		}
	}
	h.sum, h.n = crc32.Update(h.sum, crc32.IEEETable, b), 0
}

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

// New is an empty document.
func New(id string) *Document { return &Document{ID: id} }

// Copy is the document without what it has that is ahead of the cluster.
func (d *Document) Copy() *Document {
	return &Document{ID: d.ID, Head: d.Head, Next: d.Next, Prev: d.Prev, Keyed: d.Keyed, Entries: slices.Clip(d.Entries)}
}

// Index is where an entry stands, -1 if there is none with this id.
func (d *Document) Index(id string) int {
	return slices.IndexFunc(d.Entries, func(e Entry) bool { return e.ID == id })
}

// InsertAt has the entry at a place, or at the end if that is closer. Nothing happens if its id is there already.
func (d *Document) InsertAt(i int, e Entry) *Document {
	return Replay(d, []Change{{Kind: Insert, Index: i, Entry: e}})
}

// InsertID has the entry at the end.
func (d *Document) InsertID(e Entry) *Document { return d.InsertAt(len(d.Entries), e) }

// Delete is without the entry.
func (d *Document) Delete(id string) *Document {
	return Replay(d, []Change{{Kind: Remove, Entry: Entry{ID: id}}})
}

// Edit has the entry in the place of the one with its id. Its sig has to be a new one.
func (d *Document) Edit(e Entry) *Document { return Replay(d, []Change{{Kind: Modify, Entry: e}}) }

// Move has an entry at another place.
func (d *Document) Move(id string, to int) *Document {
	return Replay(d, []Change{{Kind: Move, Index: to, Entry: Entry{ID: id}}})
}

// SetNext has another document behind it; "": none.
func (d *Document) SetNext(id string) *Document {
	return Replay(d, []Change{{Kind: SetNext, Link: id}})
}

// SetHead has another first document of its list; "": none.
func (d *Document) SetHead(id string) *Document {
	return Replay(d, []Change{{Kind: SetHead, Link: id}})
}

// Equal says whether two documents show the same, also in what the hash leaves out: the link back, and the ids and bodies of entries.
func Equal(a, b *Document) bool {
	return a.ID == b.ID && a.Head == b.Head && a.Next == b.Next && a.Prev == b.Prev && a.Keyed == b.Keyed &&
		slices.EqualFunc(a.Entries, b.Entries, func(x, y Entry) bool { return x.ID == y.ID && x.Sig == y.Sig && bytes.Equal(x.Body, y.Body) })
}

func invalid(format string, args ...any) *message.Error {
	return message.Errorf(message.InvalidArgument, format, args...)
}

// invalidID validates an id, a link or a sig outside the state machine.
func invalidID(what, s string) error {
	switch {
	case len(s) > MaxID:
		return invalid("%s %s is %d bytes long, but the limit is %d", what, message.Quote(s), len(s), MaxID)
	case !utf8.ValidString(s):
		return invalid("%s %s is not valid UTF-8", what, message.Quote(s))
	}
	return nil
}

// wrongID is invalidID for MergeTo. Companies store its texts, so they must not change; package refusal rewords them for display.
func wrongID(what, s string) error {
	switch {
	case len(s) > MaxID:
		return invalid("%s %s has %d bytes; %d are the most", what, message.Quote(s), len(s), MaxID)
	case !utf8.ValidString(s):
		return invalid("%s %s is no text in UTF-8", what, message.Quote(s))
	}
	return nil
}

// check says why the entry cannot be stored, nil if it can. It does not read the body: see Check.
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

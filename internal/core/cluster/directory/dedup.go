package directory

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/message"
)

// A client that gets no reply sends its request again, and the directory must not apply it twice. So the directory stores its
// replies to recent requests, by client ID and sequence number, and answers a duplicate with the stored reply. These replies
// form the deduplication window. When a reply is evicted, package evicted keeps a small trace of it, so that a late duplicate is
// refused instead of being applied again. For that, a request has a message.Attempt, which states its age and a hash of its
// idempotency key. A request thus meets one of three fates (applyOnce):
//
//	its reply is stored               it gets that reply
//	its reply may have been evicted   it is refused with TooOld
//	it is new                         it is applied, and its reply is stored
//
// RECORD lets a client use the window as storage: its only effect is the stored reply, whose contents the client chooses. A
// request with an idempotency key keeps its outcome there, or the result of a lookup, so that its retries get the same one.

const (
	// The bounds of the deduplication window. When one is exceeded, the oldest reply is evicted.
	maxReplies    = company.MaxClients
	maxReplyBytes = 32 << 20                           // of their texts and data
	replyLifetime = uint64(message.ClientExpiry / 1e6) // in milliseconds

	// localTextBytes is what a local text counts toward maxReplyBytes, whatever its length (DIRECTORY25). A longer text is cut, so
	// that the bound holds.
	localTextBytes = 1024

	// maxElapsed is how many milliseconds one entry can advance the clock, so that one leader's wrong clock cannot end the window.
	maxElapsed = 60_000
)

// requestID identifies a request.
type requestID struct {
	client message.ClientID
	seq    uint64
}

// storedReply is the directory's reply to a request. It is immutable, because snapshots share it.
type storedReply struct {
	// Client and Seq identify the request.
	Client message.ClientID `json:"client"`
	Seq    uint64           `json:"seq"`
	Clock  uint64           `json:"clock"` // window.Clock when the reply was stored

	// These are the fields of the company.Result.
	Index uint64 `json:"index"`
	Code  uint8  `json:"code,omitempty"`
	Value uint64 `json:"value,omitempty"`
	Token uint64 `json:"token,omitempty"`
	Text  []byte `json:"text,omitempty"` // bytes, because JSON escapes could make a string six times as long
	Data  []byte `json:"data,omitempty"`

	// Local says that the directory has worded Text, and that other owners may have another wording (DIRECTORY25).
	Local bool `json:"local,omitempty"`

	Basis basis `json:"basis,omitzero"` // set only for a stored lookup

	// These are the Key and the ID of the request's message.Attempt, from which evict makes the trace.
	Key     uint64 `json:"key,omitempty"`
	Attempt uint32 `json:"attempt,omitempty"`

	sum uint32 // of all other fields; dedup.add sets it
}

// basis records which companies a stored lookup depends on: those from First to Last. A stored lookup is a reply in which a
// client has recorded, with RECORD, what a name or a table referred to at its first attempt. A restore or a recovery replaces
// the companies' data and stored replies, so a retry that still used the lookup could change another client's allocation. The
// zero value means that the reply depends on no company.
type basis struct {
	First       message.CompanyID `json:"first"`
	Last        message.CompanyID `json:"last"`
	Generations uint64            `json:"generations"` // their sum, which grows whenever one of them does
}

// generations returns the current sum of the generations of b's companies.
func (b basis) generations(d *message.Directory) (sum uint64) {
	for _, c := range d.Companies {
		if b.First <= c.ID && c.ID <= b.Last {
			sum += c.Generation
		}
	}
	return sum
}

func (a *storedReply) id() requestID { return requestID{a.Client, a.Seq} }

// size returns what the reply counts toward maxReplyBytes.
func (a *storedReply) size() int {
	if a.Local {
		return localTextBytes + len(a.Data)
	}
	return len(a.Text) + len(a.Data)
}

// clipLocal cuts a text to localTextBytes.
func clipLocal(text string) string {
	const ellipsis = "..."
	if len(text) <= localTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:localTextBytes-len(ellipsis)], "") + ellipsis
}

// result returns the stored reply, or a refusal if a company that it depends on has been restored or recovered since.
func (a *storedReply) result(d *message.Directory) company.Result {
	if a.Basis != (basis{}) && a.Basis.generations(d) != a.Basis.Generations {
		return refuse(message.TooOld, "the first attempt with this idempotency key is out of date, because the heap has since been restored or a company recovered; nothing was changed; check the data, and send the request again with a new key")
	}
	return company.Result{
		Code:  message.Code(a.Code),
		Text:  string(a.Text),
		Value: a.Value,
		Token: a.Token,
		Data:  a.Data,
		Index: a.Index,
	}
}

// window is the part of the deduplication state that a snapshot stores.
type window struct {
	Clock uint64 `json:"clock"` // milliseconds, advanced by the log alone
	// Answers holds the replies, oldest first. It is only appended to and cut at the front, so snapshots can share its array.
	Answers []*storedReply `json:"answers"`
	Evicted []byte         `json:"evicted,omitempty"` // from format 7 on, an encoded evicted.Set; only in a snapshot
}

// withoutLocalTexts returns a copy of w that has only what is equal on all owners.
func (w window) withoutLocalTexts() *window {
	w.Answers = slices.Clone(w.Answers)
	for i, a := range w.Answers {
		if a.Local {
			blank := *a
			blank.Text = nil
			w.Answers[i] = &blank
		}
	}
	return &w
}

// dedup stores the replies to recent requests (DIRECTORY19). A company drops a reply early once the client reports, in the field
// Low, that it has received it. The directory ignores Low, because its changes are rare and most clients send only one.
type dedup struct {
	window
	byID    map[requestID]*storedReply // an index of Answers
	size    int                        // total size of the replies in Answers
	garbage int                        // size of the evicted replies that the backing array of Answers still holds

	// State.Apply sets extended and byClient from the cluster's data format.
	extended bool        // rules.recordEvictions
	byClient bool        // rules.clientTombstones
	evicted  evicted.Set // the traces of the evicted replies
}

// advance moves the clock by the milliseconds that a log entry says have elapsed, and evicts expired replies.
func (x *dedup) advance(elapsed uint64) {
	x.Clock += min(elapsed, maxElapsed)
	for len(x.Answers) > 0 && x.Clock-x.Answers[0].Clock > replyLifetime {
		x.evict()
	}
	x.evicted.Expire(x.Clock)
}

// add stores a reply, and evicts the oldest ones while the window exceeds its bounds.
func (x *dedup) add(a *storedReply) {
	if x.byID == nil {
		x.byID = map[requestID]*storedReply{}
	}
	a.sum = a.checksum()
	x.byID[a.id()] = a
	x.Answers = append(x.Answers, a)
	x.size += a.size()
	for len(x.Answers) > maxReplies || x.size > maxReplyBytes {
		x.evict()
	}
}

// evict removes the oldest reply. From format 7 on, it records the eviction, so that a late duplicate is refused.
func (x *dedup) evict() {
	a := x.Answers[0]
	a.check(a.id())
	delete(x.byID, a.id())
	if x.byClient && a.Key == 0 && a.Attempt == 0 { // the request stated no Attempt: EVICTED6
		x.evicted.Add(evicted.OfClient(a.Client), a.Clock, x.Clock)
	} else if x.extended {
		x.evicted.Add(message.Attempt{Key: a.Key, ID: a.Attempt}, a.Clock, x.Clock)
	}

	x.Answers = x.Answers[1:]
	x.size -= a.size()
	x.garbage += a.size()
	if x.garbage > x.size { // a snapshot may share the array, so it is replaced instead of cleared
		x.Answers = append([]*storedReply(nil), x.Answers...)
		x.garbage = 0
	}
}

// load rebuilds the state from a snapshot.
func (x *dedup) load(w *window) (err error) {
	x.Clock = w.Clock
	if w.Evicted != nil {
		if x.evicted, err = evicted.Parse(w.Evicted, w.Clock); err != nil {
			return err
		}
	}

	var last uint64
	for _, a := range w.Answers {
		inOrder := a != nil && last <= a.Clock && a.Clock <= w.Clock
		if !inOrder || x.byID[a.id()] != nil || !message.Code(a.Code).Valid() {
			return message.Errorf(message.Corrupt, "the directory's Raft snapshot is corrupt: a stored reply is invalid, duplicated or out of order")
		}
		x.add(a)
		last = a.Clock
	}
	return nil
}

// refusesAsEvicted reports whether m may be a duplicate of a request whose reply has been evicted.
func (x *dedup) refusesAsEvicted(m *message.Message) bool {
	if x.evicted.Refuses(m.Attempt, x.evicted.Replies, x.Clock) { // by the age and the idempotency key that m states
		return true
	}
	return x.byClient && x.evicted.RefusesClient(m)
}

// applyOnce applies m, or returns the stored result if m is a duplicate.
func (s *State) applyOnce(index uint64, m *message.Message, apply func() company.Result) company.Result {
	hasID := m.Client != (message.ClientID{}) && m.Seq != 0
	// Nothing is stored before format 6, without an ID, or for the steps of NAME that are safe to repeat (namesteps.go).
	if !rulesFor(s.d).dedup || !hasID || leaderStep(m) {
		return apply()
	}
	id := requestID{m.Client, m.Seq}
	if a := s.dedup.byID[id]; a != nil {
		a.check(id)
		return a.result(s.d)
	}

	// There is no stored reply. Compute one, with the companies that it depends on, and store it below.
	var r company.Result
	var b basis
	switch {
	case s.dedup.refusesAsEvicted(m):
		return company.Result{Code: message.TooOld, Index: index, Text: evicted.Refusal}
	case m.Op == message.RECORD && m.Value == message.RecordQuery:
		// It only asks for a stored reply, and there is none. This answer is not stored, so that the ID can still get a reply.
		return company.WithView(company.Result{Index: index}, message.RecordReply{Absent: true})
	case m.Op == message.RECORD:
		r, b = record(s.d, m)
	default:
		r = apply()
		if r.Code == message.Busy || r.Code == message.Stale || r.Code == message.Retry {
			return r // nothing was done, and the same request may succeed later
		}
		// Two attempts with the same idempotency key may carry different data, and only the first is applied. A client that must
		// know which one that was sets a Token. The reply then repeats the token and the data of the applied attempt.
		if m.Token != 0 && r.Code == message.Done {
			r.Token, r.Data = m.Token, m.Data
		}
	}

	local := rulesFor(s.d).localTexts && r.Code != message.Done && !recordsRefusal(m)
	if local {
		r.Text = clipLocal(r.Text)
	}
	a := &storedReply{
		Client:  m.Client,
		Seq:     m.Seq,
		Clock:   s.dedup.Clock,
		Index:   index,
		Basis:   b,
		Key:     m.Attempt.Key,
		Attempt: m.Attempt.ID,
		Code:    uint8(r.Code),
		Value:   r.Value,
		Token:   r.Token,
		Text:    []byte(r.Text),
		Data:    bytes.Clone(r.Data),
		Local:   local,
	}
	s.dedup.add(a)
	// Tests set RetryRecords to get a smaller window.
	if limit := s.d.Settings.Thresholds.RetryRecords; limit > 0 && s.dedup.extended && len(s.dedup.Answers) > limit {
		s.dedup.evict()
	}
	return a.result(s.d) // not r: the first attempt gets exactly what a duplicate would, including the check of the basis
}

// RetryWindows returns for how many milliseconds the directory has retained replies and recognized keys.
func (s *State) RetryWindows() (replies, keys uint64) {
	x := &s.dedup
	return x.evicted.Replies.Window(x.Clock), x.evicted.Keys.Window(x.Clock)
}

// recordsRefusal reports whether m is a valid RECORD of a refusal. Its text is the client's data, and so is replicated state.
func recordsRefusal(m *message.Message) bool {
	q := m.RecordRequest()
	if m.Op != message.RECORD || q.Step != message.RecordRefusal {
		return false
	}
	code := message.Code(q.Subject)
	isErrorCode := uint64(code) == q.Subject && code.Valid() && code != message.Done
	return isErrorCode && len(m.Data) <= message.MaxText && utf8.Valid(m.Data)
}

// record returns the reply that a RECORD asks to store, and the companies that this reply depends on:
//
//	step            stored reply                                         depends on
//	RecordResult    m.Data                                               nothing
//	RecordRefusal   the error code Subject, with the text m.Data         nothing
//	RecordTable     the present description of the table named m.Data    the table's companies
//	RecordLookup    m.Data, which the client got from company Subject    that company, in the generation that the client saw
func record(d *message.Directory, m *message.Message) (r company.Result, b basis) {
	q := m.RecordRequest()
	switch q.Step {
	case message.RecordResult:
		return company.Result{Data: m.Data}, b
	case message.RecordRefusal:
		if !recordsRefusal(m) {
			return refuse(message.InvalidArgument, "a recorded refusal needs an error code and a UTF-8 text of at most %d bytes", message.MaxText), b
		}
		return company.Result{Code: message.Code(q.Subject), Text: string(m.Data)}, b
	case message.RecordTable:
		if t := d.Table(string(m.Data)); t != nil {
			r.Data = message.JSON(t)
			b = basis{First: 1, Last: message.CompanyID(t.Reach() - 1)} // all companies that may hold the table's keys
			b.Generations = b.generations(d)
		}
		return r, b
	case message.RecordLookup:
		if q.Subject == 0 || q.Subject >= uint64(len(d.Companies)) {
			return refuse(message.InvalidArgument, "a recorded lookup names company %d, but the heap has companies 1 to %d", q.Subject, len(d.Companies)-1), b
		}
		id := message.CompanyID(q.Subject)
		return company.Result{Data: m.Data}, basis{First: id, Last: id, Generations: q.Generation}
	}
	return refuse(message.InvalidArgument, "RECORD has no step %d", q.Step), b
}

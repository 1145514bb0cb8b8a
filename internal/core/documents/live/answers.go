package live

import (
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A client that gets no reply sends its request again, and must then get the outcome of the first attempt (LIVE4). This file
// keeps those outcomes until the log has them. An answer (company.LiveAnswer) is the stored form of a reply. Client and Seq
// identify its request, and Low says that the client had received the replies to all of its requests with a Seq below Low.
//
// An answer normally waits with its document (unlogged), and reaches the log in the same row. One that cannot is kept only in
// memory, for a while (recent).

const (
	// maxUnlogged limits the bytes of replies that wait for the write-back of one document, because they must fit in one message
	// with it. Beyond this limit, changes wait for the write-back. If the company is full they do not wait, and their answers go
	// to recent.
	maxUnlogged = 32 << 10
	// answerSize bounds the size of an encoded reply without its text.
	answerSize = 116
	// maxRecent limits the replies that a Set keeps if the log cannot store them.
	maxRecent = 4096
)

// unlogged holds the replies to one document's changes that are not in the log yet, oldest first.
type unlogged struct {
	all   []company.LiveAnswer
	sent  int // the first this many are in the write-back in flight; NextWriteBack sets it
	bytes int // an upper bound on the encoded size of the answers in all
}

// add appends an answer. It drops the same client's answers whose sequence numbers are below a.Low, because the client has
// received those and will not retry them.
func (u *unlogged) add(a company.LiveAnswer) {
	kept := u.all[:0]
	sent := u.sent // as it was before the loop, which lowers u.sent for each sent answer that it drops
	for i, old := range u.all {
		if old.Client != a.Client || old.Seq >= a.Low {
			kept = append(kept, old)
			continue
		}
		u.bytes -= answerSize + len(old.Text)
		if i < sent {
			u.sent--
		}
	}
	u.all = append(kept, a)
	u.bytes += answerSize + len(a.Text)
}

// logged drops the answers that were sent in a write-back, once the log has them.
func (u *unlogged) logged() {
	for _, a := range u.all[:u.sent] {
		u.bytes -= answerSize + len(a.Text)
	}
	u.all = slices.Clone(u.all[u.sent:])
	u.sent = 0
}

// find returns the stored answer to m, or TooOld if the client has already acknowledged it.
func (u *unlogged) find(m *message.Message) (company.LiveAnswer, bool) {
	for _, a := range u.all {
		switch {
		case a.Client != m.Client: // another client's answer says nothing about m
		case a.Seq == m.Seq:
			return a, true
		case m.Seq < a.Low:
			return company.LiveAnswer{Code: message.TooOld, Text: "the client has already acknowledged the reply to this request; nothing was changed; use a new sequence number"}, true
		}
	}
	return company.LiveAnswer{}, false
}

// requestID identifies a request.
type requestID struct {
	client message.ClientID
	seq    uint64
}

// recent holds the newest answers that cannot go to the log, because their document already has maxUnlogged bytes of them.
type recent struct {
	byID  map[requestID]company.LiveAnswer
	order []requestID // the oldest first
}

// add stores a, and drops the oldest answer if there are already maxRecent.
func (r *recent) add(a company.LiveAnswer) {
	if r.byID == nil {
		r.byID = map[requestID]company.LiveAnswer{}
	}
	if len(r.order) == maxRecent {
		delete(r.byID, r.order[0])
		r.order = r.order[1:]
	}
	id := requestID{a.Client, a.Seq}
	r.byID[id] = a
	r.order = append(r.order, id)
}

// remember stores the reply to a change of d (LIVE4).
func (s *Set) remember(d *doc, m, reply *message.Message) {
	a := company.LiveAnswer{
		Client:  m.Client,
		Seq:     m.Seq,
		Low:     m.Low,
		Code:    reply.Status,
		Text:    reply.Text,
		Value:   reply.Value,
		Length:  reply.Length,
		Size:    reply.Size,
		Attempt: m.Attempt,
	}
	switch {
	case m.Client == (message.ClientID{}): // a request without a client cannot be recognized again
	case d.answers.bytes < maxUnlogged:
		d.answers.add(a)
		s.enqueue(d) // the answer needs a write-back even if the document has not changed
	default:
		s.recent.add(a)
	}
}

// Answered returns the answer to a change of key that this Set has given and the log may not have.
func (s *Set) Answered(m *message.Message, key []byte) (company.LiveAnswer, bool) {
	if d := s.docs[string(key)]; d != nil {
		if a, found := d.answers.find(m); found {
			return a, true
		}
	}
	a, found := s.recent.byID[requestID{m.Client, m.Seq}]
	return a, found
}

// Repeat answers a retried request m with first, the outcome of its first attempt. The document that x changes must be loaded.
func (s *Set) Repeat(m *message.Message, x *message.Item, first company.LiveAnswer) Step {
	a := m.Answer(first.Code, first.Text)
	a.Value = first.Value
	a.Length = first.Length
	a.Size = first.Size
	a.Index = s.clock // the version as of which the reply is valid
	// The reply to an edit carries a report of its conflicts. That is not stored with the answer, so rebuild it from the
	// document.
	if d := s.docs[string(x.Key)]; x.Kind == message.EditKey && first.Code == message.Done {
		a.Data = company.RepeatedReport(a.ChangeReply(), d.value, d.version, x.Data)
	}
	return Step{Answer: a}
}

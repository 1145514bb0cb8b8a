package signed

import (
	"dmalloc/message"
)

// Request is an operation's request to the replicas.
type Request struct {
	Op       message.Op // REGSHOW, REGPERMIT or REGSTORE
	Register message.RegisterID
	Epoch    uint64
	Nonce    Nonce

	MaxSize uint64      // REGSHOW: a larger value is left out of the answer
	Write   Statement   // REGPERMIT: the writer's statement
	Base    []Statement // REGPERMIT: proof that a quorum has one tag; empty for a register that was never written
	Record  Record      // REGSTORE
}

// maxBase limits the statements in Request.Base. During a membership change, they may come from two disjoint groups of replicas.
const maxBase = 2 * MaxReplicas

// Message encodes the request.
func (q *Request) Message() *message.Message {
	m := message.New(q.Op)
	m.SetRegister(q.Register)
	m.SetReplica(q.Epoch, 0)        // no incarnation, because the same message goes to every replica
	m.Length = message.KnowsLayouts // a node of the previous release requires this marker
	m.Size = q.MaxSize

	m.Data = make([]byte, 0, 1024+len(q.Record.Value))
	m.Data = append(m.Data, q.Nonce[:]...)
	switch q.Op {
	case message.REGPERMIT:
		m.Data = q.Write.append(m.Data)
		for i := range q.Base {
			m.Data = q.Base[i].append(m.Data)
		}
	case message.REGSTORE:
		m.Data = q.Record.Append(m.Data)
	}
	return m
}

// ParseRequest is the inverse of Message. The record's value aliases m.Data.
func ParseRequest(m *message.Message) (Request, error) {
	r := reader{rest: m.Data}
	q := Request{
		Op:       m.Op,
		Register: m.Register(),
		Epoch:    m.RegisterEpoch(),
		MaxSize:  m.Size,
		Nonce:    r.nonce(),
	}
	switch m.Op {
	case message.REGPERMIT:
		q.Write = r.statement()
		for len(r.rest) > 0 && len(q.Base) < maxBase {
			q.Base = append(q.Base, r.statement())
		}
	case message.REGSTORE:
		q.Record.Certificate = r.certificate()
		q.Record.Value = r.take(len(r.rest))
	}

	if r.short || len(r.rest) > 0 { // the body is truncated, or has bytes left over
		return Request{}, message.Errorf(message.InvalidArgument,
			"malformed body of %d bytes in %s (see section 22 of the protocol)", len(m.Data), m.Op)
	}
	return q, nil
}

// Reply is a replica's reply.
type Reply struct {
	Statement
	Record Record // for REGSHOW
	Whole  bool   // Record includes its value
}

// valueFollows is the byte between the certificate and the value in an encoded Reply. It distinguishes an empty value from an
// omitted one.
const valueFollows = 1

// Append appends the encoded reply to b.
func (a *Reply) Append(b []byte) []byte {
	b = a.Statement.append(b)
	if a.Claim != Shown || a.Tag.IsZero() {
		return b
	}

	b = a.Record.Certificate.append(b)
	if !a.Whole {
		return b
	}
	b = append(b, valueFollows)
	return append(b, a.Record.Value...)
}

// ParseReply is the inverse of Append. The record's value aliases b.
func ParseReply(b []byte) (Reply, error) {
	r := reader{rest: b}
	a := Reply{Statement: r.statement()}
	if a.Claim == Shown && !a.Tag.IsZero() {
		a.Record.Certificate = r.certificate()
		a.Whole = len(r.rest) > 0 && r.rest[0] == valueFollows
		if a.Whole {
			a.Record.Value = r.rest[1:]
			r.rest = nil
		}
	}

	if r.short || len(r.rest) > 0 {
		return Reply{}, message.Errorf(message.InvalidArgument, "malformed reply of %d bytes (see section 22 of the protocol)", len(b))
	}
	return a, nil
}

package paging

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"dmalloc/message"
)

// Clients and the pager both talk to the broker with PAGER messages, whose data is a Request or a Reply. The broker never
// contacts the pager: the pager polls for its calls. The step of a message says what it is for. The broker serves these:
//
//	step         sender  purpose
//	PagerRead    client  read a document
//	PagerWrite   client  put, edit or delete a document
//	PagerWatch   client  change the set of documents that it watches, and wait for news about them
//	PagerPoll    pager   wait for new calls
//	PagerCached  pager   fetch the cached document of a call, if that did not fit into the reply to PagerPoll
//	PagerAnswer  pager   give its Verdict on a call
//	PagerVerify  pager   have its Token checked before it pushes a document
//
// For example, a client sends PagerWrite. The broker makes a Call of it, which the pager receives in the reply to PagerPoll and
// decides with PagerAnswer. If that takes longer than MaxWait, the client gets a reply that is Pending, and sends its request
// again.

const (
	// CallTimeout is the time that a pager has for one call.
	CallTimeout = 10 * time.Second
	// MaxCalls is the most calls that a pager may have open, not counting nested ones. A call is nested if the pager's handler of
	// another call has caused it, by using a document, and waits for it.
	MaxCalls = 32
	// MaxDepth is the longest chain of nested calls.
	MaxDepth = 32
	// MaxOpenCalls is the most calls that a pager may have open, including nested ones.
	MaxOpenCalls = MaxCalls * MaxDepth
	// MaxWait is how long the broker holds a request before it replies that the work is still in progress.
	MaxWait = time.Second
	// MaxIDs limits the document IDs in one message. That many fit even if JSON has to escape every byte.
	MaxIDs = 1000
	// MaxReason is the length in bytes after which the text of a rejection or a failure is cut off.
	MaxReason = 400
)

// Kind says why a pager is called.
type Kind string

// The kinds of a call.
const (
	Read    Kind = "read"    // a client needs a document that is not cached
	Watch   Kind = "watch"   // a document has its first watcher
	Unwatch Kind = "unwatch" // its last watcher has left
	Put     Kind = "put"     // a client creates or replaces a document
	Edit    Kind = "edit"    // a client merges changes into it
	Delete  Kind = "delete"  // a client deletes it
)

// IsWrite reports whether a call of this kind decides on a client's write.
func (k Kind) IsWrite() bool { return k == Put || k == Edit || k == Delete }

// Verdict is a pager's answer to a call.
type Verdict uint8

// The verdicts.
const (
	Accept Verdict = iota // accept the write, or keep what is cached
	Store                 // store the document in the answer
	Remove                // remove the document from the cache
	Reject                // refuse permanently
	Fail                  // refuse temporarily
)

// Request is the data of a PAGER request. Each step uses some of the fields.
type Request struct {
	Namespace string // all steps

	// PagerRead and PagerWrite, with which a client reads or writes a document.
	Document  string           `json:",omitzero"`     // its ID in the namespace
	Continue  bool             `json:",omitzero"`     // the last reply was Pending
	ID        message.ClientID `json:",omitzero"`     // identifies a write, and is the same in all attempts at it
	First     bool             `json:",omitzero"`     // no other request has had this ID, so there can be no Refusal for it
	Kind      Kind             `json:",omitzero"`     // of a write: Put, Edit or Delete
	IfVersion uint64           `json:"When,omitzero"` // the version that the document must have for the write to apply
	Receipt   bool             `json:",omitzero"`     // the client wants a receipt
	Account   string           `json:",omitzero"`     // the HTTP token on whose behalf a node sends the request
	Parent    string           `json:",omitzero"`     // if a pager's handler sends the request: the handle of its call

	// PagerWatch, with which a client changes the set of documents that it watches. Session identifies that set, and Seq numbers
	// its requests. The broker applies Ack, Remove and Add in that order. It ignores a request whose Seq it has already passed.
	// PagerPoll uses Add too, for the documents that the pager believes to be watched.
	Session, Seq uint64   `json:",omitzero"`
	Ack          []string `json:",omitzero"` // the documents in the last Reply.Fresh, which the broker then stops repeating
	Remove, Add  []string `json:",omitzero"` // the documents that leave and join the set
	End          bool     `json:",omitzero"` // the client has no watchers left

	// The pager's steps: it polls for calls, and answers them.
	Token   uint64        `json:",omitzero"` // the fencing token of the lock that the pager holds on the namespace
	Cursor  string        `json:",omitzero"` // from the last reply to PagerPoll
	Wait    time.Duration `json:",omitzero"` // how long PagerPoll may wait for a new call
	Handle  string        `json:",omitzero"` // identifies the call
	Verdict Verdict       `json:",omitzero"`
	Reason  string        `json:",omitzero"` // the text of Reject or Fail

	Body []byte `json:"-"` // an encoded document or edit
}

// IDs counts the document IDs in a request, of which there may be MaxIDs.
func (r *Request) IDs() int { return len(r.Ack) + len(r.Remove) + len(r.Add) }

// Refusal is why a broker refused a write. The directory stores it as JSON, for later attempts at that write.
type Refusal struct {
	Code message.Code
	Text string
	Rev  uint64 // the document's version at the time
}

// Reply is the data of the reply to a PAGER request.
type Reply struct {
	// All steps: the outcome, which Err returns as an error.
	Code message.Code `json:",omitzero"`
	Text string       `json:",omitzero"`

	// PagerRead and PagerWrite.
	Pending  bool     `json:",omitzero"` // the work is still in progress; send the request again
	Holder   string   `json:",omitzero"` // with Pending: the instance of the pager that serves the namespace
	Exists   bool     `json:",omitzero"` // the pager has supplied the document
	Rev      uint64   `json:",omitzero"` // the document's version
	Hash     string   `json:",omitzero"` // the document's hash
	Repeated bool     `json:",omitzero"` // an earlier attempt had already applied the write
	Receipts []string `json:",omitzero"` // if the request asked for a receipt

	// PagerWatch.
	Epoch uint64          `json:",omitzero"` // changes if the broker has lost the session
	Fresh map[string]bool `json:",omitzero"` // news by document: true if the pager has supplied it, and false if it cannot

	// PagerPoll.
	Cursor  string `json:",omitzero"` // the position in the broker's list of calls at which the next poll continues
	Reset   bool   `json:",omitzero"` // the request's cursor came from another broker
	Options string `json:",omitzero"` // the namespace's options for its pager
	Calls   []Call `json:",omitzero"`

	Body []byte `json:"-"` // the report of an edit, or the document of PagerCached
}

// Call is a call on its way to the pager.
type Call struct {
	ID, Handle string // ID is the same in all calls for one write (see CallID), and Handle identifies this call
	Kind       Kind
	Document   string
	Left       time.Duration // the time that remains for the call
	Partial    bool          `json:",omitzero"` // Cached did not fit, and has to be fetched with PagerCached

	// Cached is the document before the call, and Proposed is what a write would make of it. Both are in the stored encoding, or
	// nil.
	Cached, Proposed []byte `json:"-"`
}

// Err returns the outcome of the step.
func (r *Reply) Err() error {
	if r.Code == message.Done {
		return nil
	}
	return message.Errorf(r.Code, "%s", r.Text)
}

// An encoded message is a sequence of parts, each preceded by its length as a varint. The first has the fields as JSON. The
// others are the binary fields that the method parts lists, which would be too large for a message as JSON.

func (r *Request) parts() []*[]byte { return []*[]byte{&r.Body} }

func (r *Reply) parts() []*[]byte {
	all := []*[]byte{&r.Body}
	for i := range r.Calls {
		all = append(all, &r.Calls[i].Cached, &r.Calls[i].Proposed)
	}
	return all
}

// Message is a *Request or a *Reply.
type Message interface{ parts() []*[]byte }

// Encode returns the data of a message.
func Encode(m Message) []byte {
	b := appendPart(nil, message.JSON(m))
	for _, p := range m.parts() {
		b = appendPart(b, *p)
	}
	return b
}

func appendPart(b, part []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(part))), part...)
}

var errMalformed = message.Errorf(message.InvalidArgument, "the data of a PAGER message is malformed")

// Decode fills in m, whose documents are then slices of b.
func Decode(b []byte, m Message) error {
	fields, b, ok := cutPart(b)
	if !ok || json.Unmarshal(fields, m) != nil {
		return errMalformed
	}
	for _, p := range m.parts() {
		*p, b, ok = cutPart(b)
		if !ok {
			return errMalformed
		}
	}
	if len(b) > 0 {
		return errMalformed
	}
	return nil
}

// cutPart splits the first part off b. The part is nil if it is empty.
func cutPart(b []byte) (part, rest []byte, ok bool) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	b = b[n:]
	if size > 0 {
		part = b[:size:size]
	}
	return part, b[size:], true
}

// Describe names a pager in a message. holder is the instance that serves the namespace, or "".
func Describe(namespace, holder string) string {
	if holder == "" {
		return "the pager of namespace " + namespace
	}
	return "the pager of namespace " + namespace + " (instance " + message.Quote(holder) + ")"
}

// NotCustom is the error for a namespace that does not exist or has another pager. Its code is Stale, because clients ask the broker
// only if their directory says otherwise.
func NotCustom(namespace string) error {
	return message.Errorf(message.Stale, "there is no namespace %s with a custom pager; run `ns add %s custom`", message.Quote(namespace), namespace)
}

// Replaced is the error of a write whose namespace lost its custom pager while the write was in progress.
func Replaced(namespace string) error {
	return message.Errorf(message.Unavailable, "namespace %s was removed or got another pager during the write; the outcome is unknown; read the document before you try again", namespace)
}

package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// Limits on what one batch has in flight.
const (
	maxRequests = 8
	maxSingles  = 64
)

// Client is a layer on top of rpc.Client, such as *kv.Store. C is its own type.
type Client[C any] interface {
	Do(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error)
	Directory() *message.Directory
	Key() *rpc.Key
	Unkeyed() C
	Subkey(label string) C
	Branch(label string, numbers ...int) C
}

// Target is where an element goes. The zero value means that it needs a single request.
type Target struct {
	Company message.CompanyID
	Txn     message.Txn // of an allocation that spans companies, if the address is in one of its other parts
}

// Plan describes the elements of one batch, which are numbered from 0. Its functions may be called concurrently, but for different
// elements. An element passes through them in this order:
//
//	Element               encodes it, and names its company
//	Do                    sends it, in one request with other elements for that company
//	Applied or Gathered   receives its result, if the company has served it
//	Single                performs it alone, if it was skipped: it had no company, or the company did not serve it
type Plan[C Client[C]] struct {
	Kind message.Op // the operation of all elements, such as READ or CHANGE
	// Element fills in x, which is zero. An error fails the element.
	Element func(i int, x *message.Element) (Target, error)
	// Do sends a request. It is optional, and replaces Client.Do.
	Do func(ctx context.Context, c C, company message.CompanyID, m *message.Message) (*message.Message, error)
	// Applied receives a run of consecutive elements that a BATCH (a request with changes) has applied, with the result of the
	// first. It is optional.
	Applied func(run []int, first uint64)
	// Gathered receives a result of a GATHER (a request with reads). It returns false if the element needs a single request after
	// all.
	Gathered func(i int, g *message.Gathered) bool
	// Single performs one element outside the batch.
	Single func(ctx context.Context, c C, i int) error

	// Errors has one entry for each element, and receives their errors.
	Errors []error
}

// MaxKeyed is the number of elements that a batch under an idempotency key can have. Each may need a client ID of its own, and a
// company remembers a limited number of those, so a much larger batch could displace its own stored replies.
const MaxKeyed = 10_000

// Begin returns the Client for a batch of n elements, or an error if the batch is refused as a whole.
func Begin[C Client[C]](ctx context.Context, c C, n int) (C, error) {
	switch {
	case scope.Active(ctx): // ctx carries a transaction or a snapshot; a transaction works only with the Client that began it
		return c, nil
	case c.Key() != nil && n > MaxKeyed:
		return c, message.Errorf(message.InvalidArgument, "the batch has %d elements, but the limit with an idempotency key is %d; nothing was changed; split it, and use a new key for each part", n, MaxKeyed)
	}
	return c.Subkey("batch"), nil // under a key, the batch gets its own client ID; otherwise this is c
}

// oneByOne reports whether ctx carries a transaction or a snapshot, which serve one goroutine at a time, or asks for receipts,
// which prove single requests.
func oneByOne(ctx context.Context) bool { return scope.Active(ctx) || rpc.WantsReceipts(ctx) }

// Run performs all elements, and returns an *Error if any failed. rounds divides the elements' indexes into rounds, which are
// performed in order; the elements of one round do not conflict. If rounds is nil, no elements conflict. In each round, Send
// sends the elements in batches, and Finish performs the skipped ones as single operations.
func (p *Plan[C]) Run(ctx context.Context, c C, rounds func() [][]int) error {
	return p.RunWith(ctx, c, func(ctx context.Context) {
		if rounds == nil {
			skipped := p.Send(ctx, c, All(len(p.Errors)))
			p.Finish(ctx, c, skipped)
			return
		}

		all := rounds()
		for n, round := range all {
			skipped := p.Send(ctx, c, round)
			p.Finish(ctx, c, skipped)

			later := all[n+1:]
			if len(later) > 0 && p.postpone(c, round, later) {
				return
			}
		}
	})
}

// postpone fails the elements of the later rounds if an element of this round has an unknown outcome, and reports whether it
// did. That element may still be applied, by a delayed message or by a retry, and would then overwrite the later ones.
func (p *Plan[C]) postpone(c C, round []int, later [][]int) bool {
	at := slices.IndexFunc(round, func(i int) bool { return !idempotency.IsCertain(p.Errors[i]) })
	if at < 0 {
		return false
	}

	code := message.CodeOf(p.Errors[round[at]])
	err := message.Errorf(code, "this element was not sent, because an element that must be applied before it failed with %s; %s", code, outcomeOfUnsent(c.Key()))
	for _, round := range later {
		for _, i := range round {
			p.Errors[i] = err
		}
	}
	return true
}

// RunWith is Run for a caller that schedules the elements itself: its function send calls Send and Finish.
func (p *Plan[C]) RunWith(ctx context.Context, c C, send func(context.Context)) error {
	// Fence the batch: if the heap is restored while it runs, Check below fails it as a whole.
	if !scope.Active(ctx) {
		ctx = multistep.Begin(ctx)
	}
	if !oneByOne(ctx) {
		send(ctx)
		return cmp.Or(multistep.From(ctx).Check(c.Directory()), Join(p.Errors)) // a restore also voids the elements that succeeded
	}

	// Perform the elements one after another, as single operations. In a transaction or a snapshot, they run on this goroutine and
	// with c itself (see Begin). With receipts, each is a round of its own, as in Run.
	all := All(len(p.Errors))
	for i := range all {
		if scope.Active(ctx) {
			p.Errors[i] = p.Single(ctx, c, i)
			continue
		}
		single := all[i : i+1] // a round of one element
		p.Finish(ctx, c, single)
		if p.postpone(c, single, [][]int{all[i+1:]}) {
			break
		}
	}
	return cmp.Or(multistep.From(ctx).Check(c.Directory()), Join(p.Errors))
}

// request is a group of elements that are sent to one target in one message.
type request struct {
	to       Target
	elements []int  // their indexes in the batch
	data     []byte // their encoding
	reply    int    // the expected size of the reply
}

// usualElementOverhead is about what encoding adds to the key and the data of an element. message.ElementOverhead is the most.
const usualElementOverhead = 12

// newRequest returns an empty request with capacity for about count elements of the given size.
func newRequest(to Target, count, size int) *request {
	encoded := size - message.ElementOverhead + usualElementOverhead
	return &request{
		to:       to,
		elements: make([]int, 0, count),
		data:     make([]byte, 0, min(count*encoded, message.MaxData/4)),
	}
}

// fits reports whether one more element, of the given size and reply size, stays within the limits of a message.
func (r *request) fits(size, reply int) bool {
	if len(r.elements) == message.MaxElements {
		return false
	}
	return len(r.data)+size <= message.MaxData && r.reply+reply <= message.MaxData
}

// Send sends elements that do not conflict. It returns those that have neither succeeded nor failed, in ascending order.
func (p *Plan[C]) Send(ctx context.Context, c C, elements []int) (skipped []int) {
	var (
		open     []*request // one for each target
		mu       sync.Mutex // guards skipped
		inFlight = group{limit: maxRequests}
		x        message.Element
	)
	skip := func(more ...int) {
		mu.Lock()
		defer mu.Unlock()
		skipped = append(skipped, more...)
	}

	// Add each element to the open request of its target. A request is sent when it is full, or at the end.
	for n, i := range elements {
		x = message.Element{}
		to, err := p.Element(i, &x)
		p.Errors[i] = err
		if err != nil {
			continue
		}

		size := len(x.Key) + len(x.Data) + message.ElementOverhead
		reply := 0
		if p.Kind == message.READ {
			reply = int(min(x.Size, message.MaxData)) + message.ElementOverhead
		}
		if to.Company == 0 || max(size, reply) > message.MaxData { // it needs a single request
			skip(i)
			continue
		}

		// Find the target's open request. If that is full, send it and open another.
		at := slices.IndexFunc(open, func(r *request) bool { return r.to == to })
		if at < 0 {
			at = len(open)
			open = append(open, nil)
		} else if r := open[at]; !r.fits(size, reply) {
			inFlight.start(func() { skip(p.send(ctx, c, r)...) })
			open[at] = nil
		}
		if open[at] == nil {
			share := (len(elements)-n)/len(open) + 1 // if the remaining elements spread evenly
			open[at] = newRequest(to, min(share, message.MaxElements), size)
		}

		r := open[at]
		r.elements = append(r.elements, i)
		r.data = message.AppendElement(r.data, p.Kind, &x)
		r.reply += reply
	}

	for n, r := range open {
		if n == len(open)-1 { // the usual small batch needs no goroutine
			skip(p.send(ctx, c, r)...)
		} else {
			inFlight.start(func() { skip(p.send(ctx, c, r)...) })
		}
	}
	inFlight.wait()
	slices.Sort(skipped)
	return skipped
}

// send sends one request, and then the elements that its reply had no space for.
func (p *Plan[C]) send(ctx context.Context, c C, r *request) (skipped []int) {
	for len(r.elements) > 0 {
		// Reads are a GATHER, and need no deduplication. Changes are a BATCH, under the idempotency key if there is one.
		m := message.New(message.GATHER)
		sender := c.Unkeyed()
		m.Value = uint64(p.Kind) // the operation of all elements
		m.Data = r.data
		m.Txn = r.to.Txn
		if !m.Txn.IsZero() {
			m.Flags |= message.PartOf // the addresses are in a further block of a spanning allocation
		}
		if isChange := message.Batchable(message.BATCH, m.Value); isChange {
			m.Op = message.BATCH
			sender = c.Branch("request", int(r.to.Company), r.elements[0])
		}

		a, err := p.do(ctx, sender, r.to.Company, m)
		// Two refusals of the whole request concern only some elements: a restore has replaced a table, or an allocation has
		// lost the name by which it was found. Single requests look the table up again, and find the elements that depend on the
		// name.
		tableReplaced := message.CodeOf(err) == message.Missing
		nameEnded := message.CodeOf(err) == message.NotAllocated
		if tableReplaced || nameEnded {
			skipped = append(skipped, r.elements...)
			break
		}

		if err == nil {
			skipped, err = p.take(a, m.Op, r.elements, skipped)
		}
		if err != nil {
			for _, i := range r.elements {
				p.Errors[i] = err
			}
			break
		}

		// The reply covers the first a.Value elements. Cut them off, and send the rest.
		r.elements = r.elements[a.Value:]
		if len(r.elements) > 0 {
			var x message.Element
			considered := m.Elements()
			for range a.Value {
				considered.Next(&x)
			}
			r.data = considered.Rest()
		}
	}
	// take may have added elements to skipped before it found the reply invalid. Those have an error now.
	return slices.DeleteFunc(skipped, func(i int) bool { return p.Errors[i] != nil })
}

// do sends one message, unless ctx has ended. It returns a refusal as an error.
func (p *Plan[C]) do(ctx context.Context, c C, company message.CompanyID, m *message.Message) (a *message.Message, err error) {
	switch {
	case ctx.Err() != nil:
		return nil, notSent(ctx, c.Key())
	case p.Do != nil:
		a, err = p.Do(ctx, c, company, m)
	default:
		a, err = c.Do(ctx, company, m)
	}
	if err != nil {
		return nil, err
	}
	return a, a.Err()
}

// notSent is the error of an element whose turn came after ctx had ended.
func notSent(ctx context.Context, key *rpc.Key) error {
	return rpc.Expired(ctx, "sending earlier elements of the batch", outcomeOfUnsent(key))
}

// outcomeOfUnsent says what is known about an element that this attempt did not send.
func outcomeOfUnsent(key *rpc.Key) string {
	if key != nil { // an earlier attempt may have got further
		return "the outcome is unknown"
	}
	return "nothing was changed"
}

// take passes on the results in a reply, which covers the first a.Value elements. It appends those without a result to skipped.
func (p *Plan[C]) take(a *message.Message, op message.Op, elements, skipped []int) ([]int, error) {
	if a.Value == 0 || a.Value > uint64(len(elements)) {
		return skipped, invalidReply(fmt.Errorf("it has results for %d elements, but the request had %d", a.Value, len(elements)))
	}
	elements = elements[:a.Value]

	if op == message.GATHER {
		var g message.Gathered
		rest := a.Data
		for _, i := range elements {
			var err error
			g, rest, err = message.NextGathered(rest)
			if err != nil {
				return skipped, invalidReply(err)
			}
			if !g.Served || !p.Gathered(i, &g) {
				skipped = append(skipped, i)
			}
		}
		return skipped, nil
	}

	// The reply to a BATCH lists the runs of elements that were applied. Those between the runs were skipped.
	next := uint64(0) // the position after the previous run
	for _, b := range a.Blocks {
		run := b.AppliedRange()
		inBounds := run.First <= a.Value && run.Count <= a.Value-run.First
		if run.First < next || !inBounds {
			return skipped, invalidReply(errors.New("its ranges of applied elements are out of order or out of bounds"))
		}
		skipped = append(skipped, elements[next:run.First]...)
		next = run.First + run.Count
		if p.Applied != nil {
			p.Applied(elements[run.First:next], run.Result)
		}
	}
	return append(skipped, elements[next:]...), nil
}

func invalidReply(err error) error {
	return message.Errorf(message.Internal, "invalid reply to a batch: %v; the outcome is unknown", err)
}

// Finish performs elements that do not conflict as single requests.
func (p *Plan[C]) Finish(ctx context.Context, c C, elements []int) {
	inFlight := group{limit: maxSingles}
	for _, i := range elements {
		inFlight.start(func() {
			if ctx.Err() != nil {
				p.Errors[i] = notSent(ctx, c.Key())
			} else {
				p.Errors[i] = p.Single(ctx, c.Branch("element", i), i)
			}
		})
	}
	inFlight.wait()
}

// group runs a limited number of functions at a time. One goroutine starts them.
type group struct {
	limit   int
	running chan struct{} // a semaphore; nil until the first start
}

func (g *group) start(f func()) {
	if g.running == nil {
		g.running = make(chan struct{}, g.limit)
	}
	g.running <- struct{}{}
	go func() {
		defer func() { <-g.running }()
		f()
	}()
}

// wait returns when all functions have returned, by taking every slot. The group cannot be used afterwards.
func (g *group) wait() {
	for range cap(g.running) {
		g.running <- struct{}{}
	}
}

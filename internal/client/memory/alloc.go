package memory

import (
	"cmp"
	"context"
	"errors"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/hold"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/command/scatter"
	"dmalloc/message"
)

// Options are the options of an allocation. The zero value selects the defaults.
type Options struct {
	Name string // "": none
	// Acks is how many owners of a company must have a change before it is acknowledged. It applies to the allocation itself, to
	// each write to it and to its Free. The default is the cluster's setting.
	Acks message.Acks
}

// Malloc implements client.Heap.MallocWith.
func (mc *Client) Malloc(ctx context.Context, size uint64, o Options) (message.Allocation, error) {
	if scope.Active(ctx) {
		return mc.mallocScoped(ctx, size, o)
	}
	return mc.malloc(ctx, &search{size: size, options: o})
}

// MallocUnspread is Malloc for shared memory. It prefers a single company even if that leaves it nearly full. That is the emptiest
// one, because each company allows only a limited number of regions.
func (mc *Client) MallocUnspread(ctx context.Context, size uint64, name string) (message.Allocation, error) {
	return mc.malloc(ctx, &search{size: size, options: Options{Name: name}, unspread: true})
}

// search is an allocation that is looking for a company.
type search struct {
	size     uint64
	options  Options
	unspread bool

	tried map[message.CompanyID]bool // the companies that are not to be asked; nil if there are none
	alarm error                      // the first refusal that a nearly full disk has caused
	held  error                      // the refusal of a company that is under `raft hold`
}

// errNoCompany means that no company that a search has yet to ask seems to have the space.
var errNoCompany = errors.New("no company seems to have the space")

// malloc checks the request, and finds the space.
func (mc *Client) malloc(ctx context.Context, s *search) (x message.Allocation, err error) {
	if s.options.Name != "" {
		if err := mc.checkName(ctx, s.options.Name); err != nil {
			return x, err
		}
	}
	if s.size == 0 {
		return x, message.Errorf(message.InvalidArgument, "cannot allocate 0 bytes; the minimum size is 1 byte")
	}

	if mc.Repeatable() {
		x, err = mc.allocateKeyed(ctx, s)
	} else {
		x, err = mc.allocate(ctx, s)
	}
	if err == nil {
		// A name that this operation has looked up may have referred to these addresses before they were reused.
		byname.From(ctx).ForgetRange(x.Address, x.Size)
	}
	return x, err
}

// allocate uses the cheapest way that has the space: a block that the user's node has preallocated, one company, or several.
func (mc *Client) allocate(ctx context.Context, s *search) (message.Allocation, error) {
	needsLog := s.options != Options{} || rpc.WantsReceipts(ctx)
	if !needsLog {
		if x, ok := mc.cfg.Runs.Take(ctx, s.size); ok {
			return mc.Complete(x), nil
		}
	}

	if s.size > message.MaxData && !s.unspread && mc.spreadsForHeadroom(ctx, s.size) {
		x, again, err := mc.mallocSpanning(ctx, s.size, s.options)
		if !again && message.CodeOf(err) != message.Busy { // otherwise the free space has changed, so take the usual way
			return x, err
		}
	}

	x, err := mc.mallocInOne(ctx, s)
	if err == errNoCompany {
		return mc.mallocWhenFull(ctx, s)
	}
	return x, err
}

// mallocInOne asks each company that seems to have the space.
func (mc *Client) mallocInOne(ctx context.Context, s *search) (message.Allocation, error) {
	for {
		x, again, err := mc.askNextCompany(ctx, s)
		if !again {
			return x, err
		}
	}
}

// askNextCompany makes one step of a search, and reports whether another company should be asked.
func (mc *Client) askNextCompany(ctx context.Context, s *search) (x message.Allocation, again bool, err error) {
	c, ok := mc.nextCompany(ctx, s)
	if !ok {
		return x, false, errNoCompany
	}
	x, err = mc.mallocAt(ctx, c, s.size, s.options)
	if err == nil {
		return x, false, nil
	}
	s.exclude(c)
	return x, mc.mayMove(ctx, s, err), err
}

func (mc *Client) nextCompany(ctx context.Context, s *search) (message.CompanyID, bool) {
	if s.unspread {
		return mc.emptiestCompany(s.size, s.tried)
	}
	return mc.chooseCompany(scatter.Grouping(ctx), s.size, s.tried)
}

func (s *search) exclude(c message.CompanyID) {
	if s.tried == nil {
		s.tried = map[message.CompanyID]bool{}
	}
	s.tried[c] = true
}

// mayMove notes a company's refusal, and reports whether another company should be asked. Only a definite refusal allows that.
func (mc *Client) mayMove(ctx context.Context, s *search, refusal error) bool {
	if isNameRefusal(refusal) { // no other company would get the name either
		return false
	}
	if hold.IsRefusal(refusal) {
		isOnlyCompany := len(mc.Directory().Companies) == 2 // besides the directory
		noAlternative := isOnlyCompany || hold.RefusedBy(refusal, rpc.DirectoryCompany)
		if noAlternative && hold.IsImpatient(ctx) {
			return false
		}
		s.held = refusal
	}

	switch message.CodeOf(refusal) {
	case message.OutOfMemory:
		s.alarm = cmp.Or(s.alarm, diskAlarm(s.size, refusal))
		return true
	case message.Unavailable, message.Timeout:
		// A keyed request must not move: a retry after the company has a leader again would allocate a second time.
		return rpc.IsDefinite(refusal) && ctx.Err() == nil && !mc.Repeatable()
	}
	return false
}

// mallocAt allocates in one company.
func (mc *Client) mallocAt(ctx context.Context, c message.CompanyID, size uint64, o Options) (message.Allocation, error) {
	m := message.New(message.MALLOC)
	m.Size = size
	m.SetAcks(o.Acks)
	o.setName(m, mc.Directory())
	answer, err := mc.sendAllocation(ctx, c, m, size)
	if err != nil {
		return message.Allocation{}, err
	}

	nameRefused := answer.Status != message.Done && answer.AllocReply().Tag != 0 // only the refusal of a name has a tag
	if nameRefused {
		return message.Allocation{}, nameRefusal{answer.Err()}
	}
	if answer.Status == message.OutOfMemory {
		mc.SetFreeSpace(c, answer.AllocReply().Largest) // the company's largest free range
		return message.Allocation{}, answer.Err()
	}
	if err := answer.Err(); err != nil {
		return message.Allocation{}, err
	}

	// Update the estimate of the company's free space: first by the size, and then from the reply if that reports it.
	mc.NoteAllocated(c, size)
	mc.noteReply(ctx, c, answer, 0)
	x := mc.Complete(answer.Allocation())
	x.Acks = o.Acks
	return x, nil
}

// sendAllocation sends m, which allocates size bytes, to company c.
func (mc *Client) sendAllocation(ctx context.Context, c message.CompanyID, m *message.Message, size uint64) (*message.Message, error) {
	if mc.Repeatable() {
		return mc.sendReferable(ctx, c, m, size, mc.sendMovable)
	}
	return mc.sendMovable(ctx, c, m)
}

// sendMovable is DoMovable, and makes later allocations avoid a company that fails.
func (mc *Client) sendMovable(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
	answer, err := mc.DoMovable(ctx, c, m)
	switch _, fixed := rpc.FixedNode(ctx); {
	case rpc.IsDefinite(err):
		mc.avoid(c, 0)
	case !fixed && message.CodeOf(err) == message.Unavailable: // this request cannot move, but the next one can
		mc.avoid(c, avoidAfterDoubt)
	}
	return answer, err
}

// Complete adds the owners to the blocks of an allocation, and removes a handle that the cluster cannot check.
func (mc *Client) Complete(x message.Allocation) message.Allocation {
	x.Blocks = mc.withNodes(x.Blocks)
	x.Handle = mc.usable(x.Handle)
	return x
}

// withNodes fills in the owners of each block.
func (mc *Client) withNodes(blocks []message.Block) []message.Block {
	d := mc.Directory()
	for i := range blocks {
		if c := d.Company(blocks[i].Company); c != nil {
			blocks[i].Nodes = c.OwnerNodes()
		}
	}
	return blocks
}

// usable returns x, or the zero Handle while the cluster's format does not allow checks of serials.
func (mc *Client) usable(x message.Handle) message.Handle {
	if mc.Directory().Format() < message.SerialsFormat {
		return message.Handle{}
	}
	return x
}

// Free implements client.Heap.Free.
func (mc *Client) Free(ctx context.Context, a message.Addr) error {
	if scope.Active(ctx) {
		return mc.freeScoped(ctx, a)
	}

	c, err := mc.CompanyOf(ctx, a)
	if err != nil {
		return err
	}

	m := message.New(message.FREE)
	m.Address = a
	m.Epoch = mc.Directory().Epoch // this directory may have a name that the company's leader does not know yet

	// If the address came from a name or a handle, the company must check that the allocation is still that one. The start of a
	// named allocation is identified by the name alone, which also serves a name that has no tag.
	named, _ := byname.From(ctx).At(a)
	if named.Name != "" && named.Address == a {
		m.Data = []byte(named.Name)
	} else if named.Checkable() {
		m.NameChecks = []message.NameCheck{named.NameCheck}
	}

	mc.cfg.Runs.PrepareFree(ctx, m)
	answer, err := mc.Ask(ctx, c, m)
	if err != nil {
		return err
	}

	mc.ForgetSpan(a) // the cached block list, if there is one
	if len(answer.Blocks) > 1 {
		// A spanning allocation also has parts in other companies. After a restore they may be in use again, so the fence stops
		// their release, with TooOld. If the restored heap is still freeing the allocation, the home's leader finishes that.
		ctx := multistep.Since(ctx, c, message.GenerationOf(answer.Index)) // sets the fence to the generation of the FREE
		err := mc.ReleaseParts(ctx, c, a, answer.Txn, answer.Blocks[1:])
		if err != nil && message.CodeOf(err) != message.TooOld {
			return multistep.Interrupted(err, "the allocation was freed, but not all of its space is available yet")
		}
	}

	// Company c has regained only the first block.
	size := answer.Size
	if len(answer.Blocks) > 0 {
		size = answer.Blocks[0].Size
	}
	mc.NoteFreed(c, size)
	return nil
}

// SendBatch sends a batch of allocations to a company. If its error is rpc.Definite, it may be sent to another company.
func (mc *Client) SendBatch(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	var size uint64
	var x message.Element
	for all := m.Elements(); all.Next(&x); {
		size += x.Size
	}
	a, err := mc.sendAllocation(ctx, company, m, size)
	if err == nil {
		// The caller has yet to subtract the allocated bytes from the estimate, by calling NoteAllocated.
		mc.noteReply(ctx, company, a, a.Size)
	}
	return a, err
}

package batches

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"dmalloc/block"
	"dmalloc/internal/client/batch"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/byname"
	"dmalloc/message"
)

// BatchClient has the vectored memory operations. client.Heap embeds it.
type BatchClient struct{ memory *memory.Client }

// New returns a BatchClient. It is for package client.
func New(mc *memory.Client) BatchClient { return BatchClient{mc} }

// Error is the error of a batch in which some elements failed. message.CodeOf returns the code of the first.
type Error = batch.Error

// ErrorAt returns the error of element i of a batch that returned err, or nil if that element succeeded.
func ErrorAt(err error, i int) error { return batch.ErrorAt(err, i) }

// Range is a run of bytes at an address. Data holds the bytes to write, or is the buffer to read into.
type Range struct {
	Address message.Addr
	Data    []byte
}

// plan describes one batch. Each method below fills in a plan's functions, and package batch then calls them. It sends changes
// in BATCH requests, and reads in GATHER requests. A company may skip an element of such a request: it neither applies nor
// refuses it, and leaves it to the client to send the element in another way.
//
//   - Element encodes element i and returns its company. The zero Target means that the element cannot be batched.
//   - Do, if it is set, sends a request instead of the client's own Do.
//   - Applied receives a run of consecutive changes that were applied, and Gathered receives the result of one read.
//   - Single performs an element as a single operation, if it could not be batched or its company has skipped it.
type plan = batch.Plan[*memory.Client]

// maxBatchedSize is the largest allocation that goes into a BATCH. A larger one may have to span companies.
const maxBatchedSize = 1 << 20

// MallocBatch makes a zero-filled allocation of each size, and returns their addresses. Those of failed elements are 0.
func (bc BatchClient) MallocBatch(ctx context.Context, sizes []uint64) ([]message.Addr, error) {
	handles, err := bc.MallocHandles(ctx, sizes)
	if handles == nil {
		return nil, err
	}
	addresses := make([]message.Addr, len(handles))
	for i, h := range handles {
		addresses[i] = h.Address
	}
	return addresses, err
}

// MallocHandles is MallocBatch that returns handles. They have no serials until the cluster has message.SerialsFormat.
func (bc BatchClient) MallocHandles(ctx context.Context, sizes []uint64) ([]message.Handle, error) {
	mc, err := batch.Begin(ctx, bc.memory, len(sizes)) // under an idempotency key, mc has a client ID for this batch
	if err != nil {
		return nil, err
	}

	handles := make([]message.Handle, len(sizes))
	var serial uint64 // of the last reply. Requests do not overlap, because each Send has elements for only one
	// Unlike an address, a size does not determine a company. The loop at the end chooses one before each Send, and Element reads
	// that choice from this variable.
	var company message.CompanyID
	p := plan{
		Kind:   message.MALLOC,
		Errors: make([]error, len(sizes)),
		Element: func(i int, x *message.Element) (batch.Target, error) {
			x.Size = sizes[i]
			if x.Size == 0 || x.Size > maxBatchedSize {
				return batch.Target{}, nil // left to Single
			}
			return batch.Target{Company: company}, nil
		},
		Do: func(ctx context.Context, mc *memory.Client, company message.CompanyID, m *message.Message) (*message.Message, error) {
			reply, err := allocate(ctx, mc, company, m)
			if err == nil && mc.Directory().Format() >= message.SerialsFormat {
				serial = cmp.Or(reply.Token, message.UnstampedSerial(reply.Index))
			}
			return reply, err
		},
		// The allocations of one run are adjacent, and the reply has only the address of the first.
		Applied: func(run []int, address uint64) {
			for _, i := range run {
				handles[i] = message.Handle{Address: message.Addr(address), Size: sizes[i], Serial: serial}
				byname.From(ctx).ForgetRange(handles[i].Address, sizes[i]) // a name that was looked up there belongs to a freed allocation
				address += block.Footprint(sizes[i])
			}
		},
		Single: func(ctx context.Context, mc *memory.Client, i int) error {
			a, err := mc.Malloc(ctx, sizes[i], memory.Options{})
			handles[i] = a.HandleOrAddress()
			return err
		},
	}

	return handles, p.RunWith(ctx, mc, func(ctx context.Context) {
		for pending := range slices.Chunk(batch.All(len(sizes)), message.MaxElements) { // pending holds indexes into sizes
			// Offer the pending elements to one company after another. Each allocates what it can, and skips the rest. The loop
			// ends in one of three ways:
			//
			//   - All elements are allocated or have failed, so pending is empty.
			//   - All companies have been tried. Finish then performs the remaining elements as single requests.
			//   - nextCompany fails. The remaining elements get its error, and pending is cleared, so that Send and Finish have
			//     nothing to do.
			tried := map[message.CompanyID]bool{}
			for len(pending) > 0 {
				// size only guides the choice of a company. An element above maxBatchedSize is not sent in the batch, so it
				// counts with at most that much.
				var size uint64
				for _, i := range pending {
					size += min(sizes[i], maxBatchedSize)
				}

				company, err = nextCompany(ctx, mc, size, tried)
				if err != nil {
					for _, i := range pending {
						p.Errors[i] = err
					}
					pending = nil
				} else if company == 0 { // all have been tried
					break
				}
				pending = p.Send(ctx, mc, pending) // returns the elements that the company has skipped
				tried[company] = true
			}
			p.Finish(ctx, mc, pending)
		}
	})
}

// nextCompany returns the company in which to allocate size bytes, or 0 if all have been tried. A batch is keyed if it has an
// idempotency key. Every attempt of a keyed batch must try the same companies in the same order, even if the cluster has grown
// meanwhile, because only the company that has applied a request recognizes its retry.
func nextCompany(ctx context.Context, mc *memory.Client, size uint64, tried map[message.CompanyID]bool) (message.CompanyID, error) {
	if mc.Key() == nil {
		company, ok := mc.Roomiest(size, tried)
		if !ok { // no company has space for everything, so each takes what it can
			company, _ = mc.Roomiest(1, tried)
		}
		return company, nil
	}

	// A keyed batch tries the companies in ascending order, from 1 on. Pin stores their number in the directory at the first
	// attempt, and returns that same number to every retry.
	if len(tried) == 0 {
		return 1, nil
	}
	count, err := idempotency.Pin(ctx, mc.Client, "companies", idempotency.Lookup[int]{Value: len(mc.Directory().Companies)})
	if next := len(tried) + 1; err == nil && next < count {
		return message.CompanyID(next), nil
	}
	return 0, err
}

// allocate sends a BATCH of allocations. If the company is unavailable and cannot have received it, all its elements count as
// skipped, and go to the next company. A keyed request must stay: an earlier attempt may have been applied there.
func allocate(ctx context.Context, mc *memory.Client, company message.CompanyID, m *message.Message) (*message.Message, error) {
	reply, err := mc.SendBatch(ctx, company, m)
	if err == nil {
		mc.NoteAllocated(company, reply.Size)
		return reply, nil
	}
	mayGoElsewhere := rpc.IsDefinite(err) && ctx.Err() == nil && mc.Key() == nil
	if !mayGoElsewhere {
		return reply, err
	}

	// Return a reply as if the company had skipped every element, so that MallocBatch offers them to the next company. In the
	// reply to a BATCH, Value is the number of elements that the company has considered, and Blocks lists those that it has
	// applied. Here Value counts all elements, and Blocks stays empty.
	reply = m.Answer(message.Done, "")
	elements := m.Elements()
	for elements.Next(new(message.Element)) {
		reply.Value++
	}
	return reply, nil
}

// FreeBatch frees the allocations that start at the given addresses.
func (bc BatchClient) FreeBatch(ctx context.Context, addresses []message.Addr) error {
	mc, err := begin(ctx, bc.memory, len(addresses), func(i int) message.Addr { return addresses[i] })
	if err != nil {
		return err
	}

	p := plan{
		Kind:   message.FREE,
		Errors: make([]error, len(addresses)),
		Element: func(i int, x *message.Element) (batch.Target, error) {
			if _, err := mc.Locate(addresses[i]); err != nil {
				return batch.Target{}, err
			}
			x.Address = addresses[i]
			company, _ := addresses[i].Company() // a free goes to the allocation's home, so PlaceOf only validated the address
			return batch.Target{Company: company}, nil
		},
		Do: func(ctx context.Context, mc *memory.Client, company message.CompanyID, m *message.Message) (*message.Message, error) {
			reply, err := mc.Do(ctx, company, m)
			if err == nil {
				mc.NoteFreed(company, reply.Size)
			}
			return reply, err
		},
		Single: func(ctx context.Context, mc *memory.Client, i int) error { return mc.Free(ctx, addresses[i]) },
	}
	// ByRange puts frees of the same address into successive rounds, so that they are applied in the order given.
	return p.Run(ctx, mc, func() [][]int {
		return batch.ByRange(len(addresses), func(i int) (message.Addr, int) { return addresses[i], 1 })
	})
}

// WriteBatch writes the data of each range at its address. It does not keep the data.
func (bc BatchClient) WriteBatch(ctx context.Context, writes []Range) error {
	mc, err := begin(ctx, bc.memory, len(writes), func(i int) message.Addr { return writes[i].Address })
	if err != nil {
		return err
	}

	p := plan{
		Kind:   message.WRITE,
		Errors: make([]error, len(writes)),
		Element: func(i int, x *message.Element) (batch.Target, error) {
			x.Data = writes[i].Data
			return place(ctx, mc, writes[i], x)
		},
		Single: func(ctx context.Context, mc *memory.Client, i int) error {
			_, err := mc.Write(ctx, writes[i].Data, writes[i].Address)
			return err
		},
	}
	// ByRange puts overlapping writes into successive rounds, so that they are applied in the order given.
	return p.Run(ctx, mc, func() [][]int {
		return batch.ByRange(len(writes), func(i int) (message.Addr, int) {
			return writes[i].Address, len(writes[i].Data)
		})
	})
}

// ReadBatch fills the data of each range with the bytes at its address. The reads need not see the same instant.
func (bc BatchClient) ReadBatch(ctx context.Context, reads []Range) error {
	_, err := bc.read(ctx, reads)
	return err
}

// read is ReadBatch that also counts its batched requests and single reads. It is for package client.
func (bc BatchClient) read(ctx context.Context, reads []Range) (requests int, _ error) {
	mc, err := begin(ctx, bc.memory, len(reads), func(i int) message.Addr { return reads[i].Address })
	if err != nil {
		return 0, err
	}

	var sent atomic.Int64
	p := plan{
		Kind:   message.READ,
		Errors: make([]error, len(reads)),
		Element: func(i int, x *message.Element) (batch.Target, error) {
			x.Size = uint64(len(reads[i].Data))
			return place(ctx, mc, reads[i], x)
		},
		Do: func(ctx context.Context, mc *memory.Client, company message.CompanyID, m *message.Message) (*message.Message, error) {
			sent.Add(1)
			return mc.Do(ctx, company, m)
		},
		Gathered: func(i int, g *message.Gathered) bool { // false makes it a single read
			n := copy(reads[i].Data, g.Data)
			return n == len(reads[i].Data)
		},
		Single: func(ctx context.Context, mc *memory.Client, i int) error {
			sent.Add(1)
			return mc.ReadAt(ctx, reads[i].Data, reads[i].Address)
		},
	}
	err = p.Run(ctx, mc, nil) // reads do not conflict, so they need no rounds
	return int(sent.Load()), err
}

// begin starts a batch of n addresses. It refreshes the directory once if any is in a company that the client does not know.
func begin(ctx context.Context, mc *memory.Client, n int, address func(i int) message.Addr) (*memory.Client, error) {
	d := mc.Directory()
	for i := range n {
		if company, ok := address(i).Company(); ok && d.Company(company) == nil {
			mc.LearnNewestDirectory(ctx)
			break
		}
	}
	return batch.Begin(ctx, mc, n)
}

// place sets the address of x, and returns the company that stores the range. For a range that crosses companies it returns the
// zero Target, so that the element is performed as a single operation.
//
// The address in x is the backing address: the one at which that company stores the bytes. It differs from r.Address only in an
// allocation that spans companies.
func place(ctx context.Context, mc *memory.Client, r Range, x *message.Element) (batch.Target, error) {
	at, err := mc.Locate(r.Address)
	if err != nil {
		return batch.Target{}, err
	}
	crossesCompanies := at.Left > 0 && uint64(len(r.Data)) > at.Left // Left: the bytes to the end of a known block, or 0
	if crossesCompanies {
		return batch.Target{}, nil
	}

	if !at.Txn.IsZero() { // the address is in a further block of an allocation that spans companies
		named, ok := byname.From(ctx).Checkable(r.Address) // the name that the address came from, if any
		if ok && named.Txn != at.Txn {
			// The cached block list belongs to another allocation. A single request corrects the cache.
			return batch.Target{}, nil
		}
	}
	x.Address = at.Backing
	return batch.Target{Company: at.Company, Txn: at.Txn}, nil
}

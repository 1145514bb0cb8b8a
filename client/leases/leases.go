package leases

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// LeaseClient holds the lease methods of client.Heap.
type LeaseClient struct{ memory *memory.Client }

// New returns a LeaseClient that sends through mc.
func New(mc *memory.Client) LeaseClient { return LeaseClient{mc} }

// Lease makes the user's node lease the pages of the block that contains a. The node then serves reads of these pages from its
// own memory, and this client sends its requests for them to that node first.
//
// Mode "r" is a shared lease for reading. Mode "w" is an exclusive lease for reading and writing. The lease lasts for length:
// at most 30 s (message.MaxLease), and 10 s if length is 0. It ends earlier if another client writes to the pages. It is not
// renewed automatically; calling Lease again replaces it.
//
// Leased means that another node has a conflicting lease and did not release it before ctx ended. InvalidArgument means that
// the mode or the length is not allowed.
func (lc LeaseClient) Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Lease{}, err
	}
	if err := checkLease(mode, length); err != nil {
		return message.Lease{}, err
	}
	length = cmp.Or(length, message.DefaultLease*time.Millisecond)

	m := message.New(message.LEASE)
	m.Length = uint64(length.Milliseconds())
	if mode == "w" {
		m.Flags |= message.Exclusive
	}
	var sentAt time.Time // of the last attempt; the client counts the lease from then, so that it never overestimates its length
	send := func(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
		sentAt = time.Now()
		return lc.memory.AskHolder(ctx, lc.memory.Holder(), c, m)
	}
	answer, err := lc.memory.AccessAt(ctx, a, m, send)
	if err != nil {
		return message.Lease{}, err
	}

	l, err := decodeLease(answer.Data)
	if err != nil {
		return l, err
	}
	until := sentAt.Add(time.Duration(l.LengthMS) * time.Millisecond)
	lc.memory.Leases.Add(rpc.HeldLease{Lease: l, Node: l.Holder, Until: until}, time.Now())
	return l, nil
}

// checkLease rejects arguments that every node would refuse.
func checkLease(mode string, length time.Duration) error {
	if mode != "r" && mode != "w" {
		return message.Errorf(message.InvalidArgument,
			"invalid lease mode %s: expected r (read) or w (read and write)", message.Quote(mode))
	}
	inRange := length >= time.Millisecond && length <= message.MaxLease*time.Millisecond
	if length != 0 && !inRange {
		return message.Errorf(message.InvalidArgument,
			"invalid lease duration %v: expected 1ms to %v; renew the lease to hold it longer", length, message.MaxLease*time.Millisecond)
	}
	return nil
}

// Release makes the user's node write back its buffered writes and release its lease on the page at a. It returns that lease.
//
// Fenced means that the node has no lease there, or that the lease had expired. If a lease is returned with that error, it was
// released, but some of the bytes written under it are lost; the error lists them.
func (lc LeaseClient) Release(ctx context.Context, a message.Addr) (message.Lease, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Lease{}, err
	}

	// RELEASE must name the page's backing address. A cached block list may be stale, and the holder cannot detect that, so
	// Release does not use the cache. It makes up to two attempts instead:
	//
	//   - The first assumes that the page is stored at a itself, which is what Locate returns without a block list. That is
	//     right unless a is in a later block of a spanning allocation.
	//   - If the holder has no lease there, the second asks the cluster where the page is stored, and releases that address.
	holder := lc.memory.Holder()
	lc.memory.ForgetSpan(a)
	p, err := lc.memory.Find(ctx, a)
	if err != nil {
		return message.Lease{}, err
	}

	// A Fenced reply lists in Blocks the ranges whose buffered writes were lost, if there are any.
	answer, err := lc.release(ctx, holder, p)
	if err == nil && answer.Status == message.Fenced && len(answer.Blocks) == 0 {
		// The holder has no lease there, and reports no lost ranges. Make the second attempt, if the page is stored elsewhere.
		if q, ok := lc.lookUpPlace(ctx, a); ok && q.Backing != p.Backing {
			answer, err = lc.release(ctx, holder, q)
		}
	}
	switch {
	case err != nil:
		return message.Lease{}, err
	case answer.Status == message.Fenced && answer.Token == 0: // no lease was released, or the reply would have its token
		return message.Lease{}, errNoLease(lc.memory.Holder(), a, answer)
	case answer.Status != message.Done && answer.Status != message.Fenced:
		return message.Lease{}, answer.Err()
	}

	l, err := decodeLease(answer.Data)
	if err != nil {
		return l, err
	}
	lc.memory.Leases.Remove(rpc.HeldLease{Lease: l})
	if answer.Status == message.Fenced {
		return l, message.Errorf(message.Fenced, "the lease was released, but cached writes in these ranges may have been lost, "+
			"because a lease ended or the node crashed: %s", lostRanges(answer))
	}
	return l, nil
}

// release sends one RELEASE to the holder, for the page that is stored at p.
func (lc LeaseClient) release(ctx context.Context, holder message.NodeID, p span.Place) (*message.Message, error) {
	m := message.New(message.RELEASE)
	m.Address = p.Backing
	return lc.memory.AskHolder(ctx, holder, p.Company, m)
}

// errNoLease is the error of a Release that found no lease. It lists the leases that the node does have.
func errNoLease(holder message.NodeID, a message.Addr, answer *message.Message) error {
	text := fmt.Sprintf("node %s has no lease on the page at %s", holder, a)
	if has := rpc.DecodeLeases(answer.Data); len(has) > 0 {
		text += "; it holds " + formatLeases(has)
	}
	if len(answer.Blocks) > 0 {
		text += "; cached writes under an earlier lease may have been lost: " + lostRanges(answer)
	}
	return message.Errorf(message.Fenced, "%s; run `leases` to list all leases", text)
}

// Sync makes the user's node write back the writes that it has buffered under leases: those in the block that contains a, or
// all if a is 0. It returns the number of bytes written back. Fenced means that some are lost because their lease had expired,
// or may be lost because the node has crashed; the error lists their ranges.
func (lc LeaseClient) Sync(ctx context.Context, a message.Addr) (uint64, error) {
	if err := scope.Refuse(ctx); err != nil {
		return 0, err
	}

	m := message.New(message.SYNC)
	var company message.CompanyID
	if a != 0 {
		lc.memory.ForgetSpan(a) // a stale block list would send the request to the wrong place, and a holder cannot detect that
		p, err := lc.memory.Find(ctx, a)
		if err != nil {
			return 0, err
		}
		// Find the range to write back. A cached write lease on a has it. Otherwise ask the cluster for the whole block.
		const forWriting = true
		if l, ok := lc.memory.Leases.Covering(p.Backing, 1, forWriting, time.Now()); ok {
			company = l.Company
			m.Address = l.Address
			m.Size = l.Size
		} else {
			x, err := lc.memory.LookupStored(ctx, a)
			if err != nil {
				return 0, err
			}
			company, m.Address, m.Size = blockOf(x, a)
		}
	}

	holder := lc.memory.Holder()
	answer, err := lc.memory.AskHolder(ctx, holder, company, m)
	if err != nil {
		return 0, err
	}
	writtenBack := answer.Value // in bytes
	if answer.Status == message.Fenced {
		return writtenBack, message.Errorf(message.Fenced, "wrote back %s, but cached writes in these ranges may have been lost, "+
			"because a lease ended or the node crashed: %s", message.SizeText(writtenBack), lostRanges(answer))
	}
	return writtenBack, answer.Err()
}

// lostRanges formats the ranges that a Fenced reply reports as lost.
func lostRanges(answer *message.Message) string {
	if len(answer.Blocks) == 0 {
		return answer.Text
	}
	words := make([]string, len(answer.Blocks))
	for i, b := range answer.Blocks {
		words[i] = fmt.Sprintf("%s at %s", message.SizeText(b.Size), b.Address)
	}
	return strings.Join(words, ", ")
}

// lookUpPlace asks the cluster where the bytes at a are stored, without using the cached block lists. It returns false if the
// lookup fails, or if no block gives a backing address for a.
func (lc LeaseClient) lookUpPlace(ctx context.Context, a message.Addr) (span.Place, bool) {
	x, err := lc.memory.LookupStored(ctx, a)
	if err != nil {
		return span.Place{}, false
	}
	for _, b := range x.Blocks {
		if storesElsewhere(b, a) {
			return span.Place{Company: b.Company, Backing: b.Behind + (a - b.Address)}, true
		}
	}
	return span.Place{}, false
}

// storesElsewhere reports whether the block b contains a, and has a backing address (b.Behind). That address may equal
// b.Address.
func storesElsewhere(b message.Block, a message.Addr) bool {
	contains := a >= b.Address && uint64(a-b.Address) < b.Size
	return contains && b.Behind != 0
}

// blockOf returns the company, the backing address and the size of the block of x that contains a. If no such block has a
// backing address, it describes the whole allocation, in the company whose address range contains it.
func blockOf(x message.Allocation, a message.Addr) (message.CompanyID, message.Addr, uint64) {
	for _, b := range x.Blocks {
		if storesElsewhere(b, a) {
			return b.Company, b.Behind, b.Size
		}
	}
	c, _ := x.Address.Company()
	return c, x.Address, x.Size
}

// listPageSize is how many leases one LEASES request asks for.
const listPageSize = 1000

// Leases lists the leases of all nodes by address. If a company does not answer, Leases returns its error together with the
// leases of the other companies.
func (lc LeaseClient) Leases(ctx context.Context) ([]message.Lease, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	d := lc.memory.CurrentDirectory(ctx)
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex // guards all and firstErr
		all      []message.Lease
		firstErr error
		slots    = make(chan struct{}, lc.memory.Window()) // a semaphore for the requests in flight
	)
	for _, c := range d.Companies[1:] { // without the directory
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			leases, err := lc.listCompany(ctx, c.ID)

			mu.Lock()
			defer mu.Unlock()
			all = append(all, leases...)
			// If ctx carries a listing, the caller accepts a partial result, and only wants to know which companies are missing.
			if l := listing.From(ctx); l != nil && message.CodeOf(err) == message.Unavailable {
				l.Omit(c.ID)
			} else if firstErr == nil {
				firstErr = err
			}
		})
	}
	wg.Wait()

	slices.SortFunc(all, compareLeases)
	return all, firstErr
}

func compareLeases(a, b message.Lease) int {
	return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.Token, b.Token))
}

// listCompany lists one company's leases, listPageSize at a time. Each reply gives the address at which the next one starts.
// Several shared leases can start at that address, so consecutive replies may overlap.
func (lc LeaseClient) listCompany(ctx context.Context, c message.CompanyID) (all []message.Lease, err error) {
	seen := map[uint64]bool{} // by token
	from := c.Base()
	for {
		m := message.New(message.LEASES)
		m.Address = from
		m.Value = listPageSize
		answer, err := lc.memory.Ask(ctx, c, m)
		if err != nil {
			return all, err
		}

		var page []message.Lease
		if len(answer.Data) > 0 {
			if err := json.Unmarshal(answer.Data, &page); err != nil {
				return all, fmt.Errorf("decode the leases of company %s: %w", c, err)
			}
		}
		for _, l := range page {
			if !seen[l.Token] {
				seen[l.Token] = true
				all = append(all, l)
			}
		}

		next := message.Addr(answer.Value) // 0 after the last page
		if next <= from {
			return all, nil
		}
		from = next
	}
}

func decodeLease(data []byte) (l message.Lease, err error) {
	if err = json.Unmarshal(data, &l); err != nil {
		return l, fmt.Errorf("decode a lease: %w", err)
	}
	return l, nil
}

// formatLeases formats the first few leases for an error text.
func formatLeases(all []message.Lease) string {
	const maxListed = 4
	var words []string
	for i, l := range all {
		if i == maxListed {
			words = append(words, fmt.Sprintf("%d more", len(all)-maxListed))
			break
		}
		words = append(words, fmt.Sprintf("%s at %s (mode %s, token %d)", message.SizeText(l.Size), l.Address, l.Mode, l.Token))
	}
	return strings.Join(words, ", ")
}

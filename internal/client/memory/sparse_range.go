package memory

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file reads and writes sparse mappings, the heaps of jobs with --threads. No company has their pages, and all of them have
// the same addresses. The client therefore asks the home of each one whether it has the page, and then sends the bytes there.

const (
	sparseTimeout = 30 * time.Second       // for one step with its retries, even if the caller has no deadline
	sparseResend  = 3 * time.Second        // the wait for a reply to a request that is safe to repeat
	sparsePause   = 100 * time.Millisecond // the longest pause between two attempts
)

// sparseRange is a range of addresses in the sparse heap of one job, all of whose pages the job has touched.
type sparseRange struct {
	Address message.Addr
	Size    uint64

	mc      *Client
	mapping *message.Mapping
}

// findSparseRange returns the range of up to size bytes at a, in the only running job that has touched the page of a. It fails with
// NotAllocated if there is no such job, with InvalidArgument if there are several, and with Forbidden if the caller has no access.
func (mc *Client) findSparseRange(ctx context.Context, a message.Addr, size uint64) (found sparseRange, err error) {
	size = min(size, message.MaxSparseRange)
	err = mc.retrySparse(ctx, func(ctx context.Context) error {
		found, err = mc.trySparseRange(ctx, a, size)
		return err
	})
	return found, err
}

// trySparseRange makes one attempt at findSparseRange. It needs every answer, because any job could be a second one that has the page.
func (mc *Client) trySparseRange(ctx context.Context, a message.Addr, size uint64) (sparseRange, error) {
	mappings, err := mc.sparseMappings(ctx)
	if err != nil {
		return sparseRange{}, err
	}

	sizes := make([]uint64, len(mappings))
	errs := make([]error, len(mappings))
	var all sync.WaitGroup
	for i, x := range mappings {
		all.Go(func() {
			var reply *message.Message
			reply, errs[i] = mc.askHome(ctx, x, sparseRequest(message.SparseFind, a, size))
			if errs[i] == nil {
				sizes[i] = reply.Size
			}
		})
	}
	all.Wait()

	var found sparseRange
	var forbidden error
	var jobs []string // the addresses of the mappings that have the page
	for i, x := range mappings {
		switch message.CodeOf(errs[i]) {
		case message.NotAllocated:
			continue
		case message.Done:
			found = sparseRange{Address: a, Size: sizes[i], mc: mc, mapping: x}
		case message.Forbidden:
			forbidden = errs[i]
		default:
			return sparseRange{}, errs[i]
		}
		jobs = append(jobs, x.Address.String())
	}

	switch {
	case found.mapping == nil:
		return found, cmp.Or(forbidden, error(message.Errorf(message.NotAllocated,
			"%s is in the address range of programs that run with --threads, but no running program has touched its page; "+
				"nothing was changed; run `maps` to list the programs", a)))
	case len(jobs) > 1:
		return sparseRange{}, message.Errorf(message.InvalidArgument,
			"%s is ambiguous: %d programs that run with --threads have touched its page (`maps` lists them at %s); "+
				"nothing was read or changed; try again when only one of them runs", a, len(jobs), strings.Join(jobs, ", "))
	}
	return found, nil
}

// sparseMappings returns the sparse mappings of the running jobs, by address.
func (mc *Client) sparseMappings(ctx context.Context) (all []*message.Mapping, err error) {
	var mu sync.Mutex
	companies := mc.CurrentDirectory(ctx).Companies[1:] // without the directory
	err = wait.Each(companies, func(c message.Company) error {
		list, err := mc.Mappings(ctx, c.ID)
		mu.Lock()
		defer mu.Unlock()
		all = append(all, list...)
		return err
	})

	all = slices.DeleteFunc(all, func(x *message.Mapping) bool { return !x.Sparse() || !x.Attended() })
	slices.SortFunc(all, func(a, b *message.Mapping) int { return cmp.Compare(a.Address, b.Address) })
	return all, err
}

// Allocation describes the range as an allocation that is stored at the mapping's home.
func (r sparseRange) Allocation() message.Allocation {
	company, _ := r.mapping.Address.Company()
	block := message.Block{Address: r.Address, Size: r.Size, Company: company, Nodes: []message.NodeID{r.mapping.Home}}
	return message.Allocation{
		Address: r.Address,
		Size:    r.Size,
		State:   message.Allocated,
		Blocks:  []message.Block{block},
	}
}

// Read fills p from the start of the range.
func (r sparseRange) Read(ctx context.Context, p []byte) error {
	at := r.Address
	for piece := range slices.Chunk(p, message.MaxData) {
		reply, err := r.send(ctx, *sparseRequest(message.SparseRead, at, uint64(len(piece))))
		if err != nil {
			return err
		}
		if len(reply.Data) != len(piece) {
			return message.Errorf(message.Internal, "requested %d bytes at %s, but received %d", len(piece), at, len(reply.Data))
		}
		at += message.Addr(copy(piece, reply.Data))
	}
	return nil
}

// Write stores p at the start of the range. It applies no byte twice.
func (r sparseRange) Write(ctx context.Context, p []byte) error {
	at := r.Address
	for piece := range slices.Chunk(p, message.MaxData) {
		m := sparseRequest(message.SparseWrite, at, uint64(len(piece)))
		m.Data = piece
		_, err := r.send(ctx, *m)
		if err != nil && at > r.Address {
			return multistep.InterruptedWrite(err, "some of the bytes may have been written")
		}
		if err != nil {
			return err
		}
		at += message.Addr(len(piece))
	}
	return nil
}

// send sends a read or write to the home, and repeats it while it has certainly had no effect.
func (r sparseRange) send(ctx context.Context, m message.Message) (reply *message.Message, err error) {
	err = r.mc.retrySparse(ctx, func(ctx context.Context) error {
		reply, err = r.mc.askHome(ctx, r.mapping, new(m))
		return err
	})
	return reply, err
}

// retrySparse calls attempt until it succeeds, fails for good, may have had an effect, or runs out of time.
func (mc *Client) retrySparse(ctx context.Context, attempt func(context.Context) error) (err error) {
	ctx, endStep := wait.Step(ctx)
	defer endStep()
	ctx, cancel := mc.WithTimeout(ctx, sparseTimeout)
	defer cancel()

	wait.Retry(ctx, sparsePause, func() (again bool) {
		err = attempt(ctx)
		return multistep.HadNoEffect(err) && ctx.Err() == nil
	})
	return err
}

func sparseRequest(step uint64, a message.Addr, size uint64) *message.Message {
	m := message.New(message.SPARSE)
	m.Value = step
	m.Address = a
	m.Size = size
	return m
}

// askHome sends a SPARSE to the home of x, once. If no reply arrives, the error says whether the request may have had an effect.
func (mc *Client) askHome(ctx context.Context, x *message.Mapping, m *message.Message) (*message.Message, error) {
	m.Length = uint64(x.Address)
	m.Token = x.Token
	writes := m.Value == message.SparseWrite
	limit := sparseResend
	if writes || m.Size == message.MaxData { // a write gets no second attempt, and a full piece may need long on a slow link
		limit = sparseTimeout
	}

	reply, err := mc.Call(ctx, x.Home, m, limit)
	if err == nil {
		return reply, reply.Err()
	}

	outcome := "nothing was changed"
	if writes && rpc.MaybeSent(err) {
		outcome = multistep.OutcomeUnknown
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, message.Errorf(message.Canceled, "canceled; %s", outcome)
	}
	return nil, message.Errorf(message.Unavailable, "no reply from node %s, which manages the memory of a program that runs with --threads; "+
		"%s; run `status`", x.Home, outcome)
}

// Mappings returns all mappings of a company.
func (mc *Client) Mappings(ctx context.Context, c message.CompanyID) (all []*message.Mapping, err error) {
	for from := c.Base(); from != 0; {
		m := message.New(message.MAPS)
		m.Address = from
		var page []*message.Mapping
		reply, err := mc.AtAddress(ctx, m)
		if err == nil {
			err = json.Unmarshal(reply.Data, &page)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		from = message.Addr(reply.Value) // 0 after the last page
	}
	return all, nil
}

//go:build linux

package mapd

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/mapped"
	"dmalloc/client/names"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file serves Open and Unlink. Opening a shared memory has three steps:
//
//  1. openOnce finds the address of the allocation, by looking up its name or by creating it.
//  2. join makes this node a member of the mapping, and creates the node's memory for it, unless that exists already.
//  3. attach waits until that memory is usable, and gives the program a claim on it.
//
// The arguments of Open are an address, a token, a size and flags. The address and the token are 0 if the program does not know
// them.

// pollInterval is how often a request checks for a change that needs a round trip to the company's leader.
const pollInterval = time.Millisecond

// posixName returns the cluster name for a name of shm_open. A name that the cluster does not allow keeps its valid characters,
// and gets a hash that makes it unique.
func posixName(text []byte) string {
	name := string(text)
	if name == "" || message.CheckName(name) == nil {
		return name
	}
	plain := strings.Map(func(r rune) rune {
		if message.IsName("a" + string(r)) { // r is valid in a name, at least after the first character
			return r
		}
		return '_'
	}, name)
	sum := sha256.Sum256(text)
	return fmt.Sprintf("shm-%.40s-%x", plain, sum[:8])
}

// String names the program for users, with its process ID and node.
func (g *programConn) String() string {
	return fmt.Sprintf("%s (%d) on node %s", processName(g.pid), g.pid, g.w.self.Node)
}

// open handles Open. A program that may create the memory starts again if another one removes the name at the same time.
func (g *programConn) open(ctx context.Context, h *client.Heap, q ctlsock.Message) (ctlsock.Message, error) {
	address, flags := q.Args[0], q.Args[3]
	createsByName := address == 0 && flags&ctlsock.Create != 0 && message.IsName(string(q.Data))
	for {
		// Begin makes the context remember the attempt's lookups of names, so that the company can check them.
		a, err := g.openOnce(byname.Begin(ctx), h, q)
		retry := createsByName && message.CodeOf(err) == message.NotAllocated
		if !retry || !wait.Sleep(ctx, pollInterval) {
			return a, err
		}
	}
}

// openOnce finds or creates the memory that a request names, and opens it for the program.
func (g *programConn) openOnce(ctx context.Context, h *client.Heap, q ctlsock.Message) (a ctlsock.Message, err error) {
	record := memoryRecord{Address: message.Addr(q.Args[0]), Token: q.Args[1], Size: q.Args[2], Name: string(q.Data)}
	flags := q.Args[3]

	switch {
	case record.Address != 0: // the request has the address already
	case strings.HasPrefix(record.Name, "0x"): // the name is an address in hexadecimal
		record.Address, err = message.ParseAddr(record.Name)
		record.Name = ""
	case flags&ctlsock.Create != 0:
		// If the heap is full, reclaiming waits for unlinked memories to be freed, and tries again.
		err = reclaiming(ctx, h, func() error {
			mustBeNew := flags&ctlsock.Only != 0 // Only is O_EXCL
			made, err := mapped.MapWith(ctx, h.MapClient, record.Name, record.Size, mustBeNew)
			record.Address = made.Address
			return err
		})
	default:
		record.Address, err = h.Named(ctx, record.Name)
	}
	if err == nil {
		a, _, err = g.attach(ctx, h, record, flags)
	}

	if _, named := byname.From(ctx).Checkable(record.Address); named && err == nil {
		// The address was found through a name, which may be outdated. The company checks the name with each request, but attach
		// sends no request if this node was a member already. This Lookup serves only to have the name checked.
		if _, err := h.Lookup(ctx, record.Address); err != nil {
			a.Close()
			return ctlsock.Message{}, err
		}
	}
	return a, err
}

// attach joins a mapping and opens it for the program. With the flag Handle, it also waits until the node has a valid lease, so
// that the memory's attributes are current, and returns them as f.
func (g *programConn) attach(
	ctx context.Context, h *client.Heap, record memoryRecord, flags uint64,
) (a ctlsock.Message, f message.File, err error) {
	// The memory of a program that runs with --threads is protected: only its own ranks may open it. mapd sees no credentials of
	// programs, so it recognizes a rank by two things. A rank gets the mapping's token from its launcher, and it runs as a user
	// who controls mapd anyway.
	mayBeRank := record.Token != 0 && g.controlsMapd()

	for err == nil && len(a.FDs) == 0 { // until the reply has the memory's descriptor
		var m *memory
		m, err = g.w.join(ctx, h, record)
		if m != nil {
			m.do(func() {
				m.expire() // freezes the memory if its lease has run out
				// m may be the state of an earlier mapping at this address. That is certain if the request has a higher token. It
				// is possible if the request has none, and m is unused and has yet to rejoin.
				superseded := record.Token > m.Token
				maybeSuperseded := record.Token == 0 && !m.joined && len(m.claims) == 0

				// The first case that matches applies. An empty case, or no match, leads to another attempt after pollInterval. m.view
				// is the node's copy of the mapping, and is nil until the first RENEW has returned it.
				switch {
				case m.leaving, superseded, maybeSuperseded: // m is about to close, or a newer object may have its address
				case record.Token != 0 && record.Token != m.Token:
					err = gone(m.Address)
				case record.Size > m.Size:
					err = message.Errorf(message.OutOfBounds, "the memory at %s has only %s, but %s were requested",
						m.Address, message.SizeText(m.Size), message.SizeText(record.Size))
				case !mayBeRank && m.view == nil: // the first RENEW tells whether the memory is protected
				case !mayBeRank && m.view.Protected():
					err = message.Errorf(message.Forbidden, "the allocation at %s is the memory of a program that runs with --threads, "+
						"which other programs cannot map; share a named memory instead", m.Address)
				case flags&ctlsock.Handle == 0: // a plain open needs no lease yet
					a, err = m.claim(g.pid, flags)
				case m.until != 0 && m.view != nil: // the lease is valid
					f = m.view.Attributes()
					a, err = m.claim(g.pid, flags)
				}
			})
		}

		if err == nil && len(a.FDs) == 0 && !wait.Sleep(ctx, pollInterval) {
			err = message.Errorf(message.Timeout, "the company of the memory at %s is not responding; run `status` in the shell to see why", record.Address)
		}
	}
	return a, f, err
}

// join makes this node a member of a mapping, unless it already is. It returns nil, nil if another goroutine is joining.
func (w *worker) join(ctx context.Context, h *client.Heap, record memoryRecord) (m *memory, err error) {
	if w.leaving.Load() && !w.memory(record.Address).serves() { // a stopping node opens only a memory that it keeps serving
		return nil, message.Errorf(message.Unavailable, "node %s is stopping", w.self.Node)
	}

	w.mu.Lock()
	m = w.memories[record.Address]
	if m != nil || w.opening[record.Address] {
		w.mu.Unlock()
		return m, nil
	}
	w.opening[record.Address] = true
	w.mu.Unlock()

	// On return, publish the new memory and start to renew its lease.
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.opening, record.Address)
		if m != nil {
			m.joined = true
			w.memories[record.Address] = m
			go m.runMembership()
		}
	}()

	// Only the start of an allocation can be mapped.
	if x, err := h.Lookup(ctx, record.Address); err != nil {
		return nil, err
	} else if x.Address != record.Address {
		return nil, message.Errorf(message.InvalidArgument, "%s is inside the allocation at %s; open the start address instead", record.Address, x.Address)
	}

	mapping := &message.Mapping{Address: record.Address, Token: record.Token}
	// This version of mapd can serve scratch mappings, including sparse ones.
	x, err := mapped.MapStep(ctx, h.MapClient, mapping, message.MapJoin, message.MapStep{Member: w.self, Scratch: true, Sparse: true})
	if err != nil {
		return nil, err
	}
	record.Size = x.Size
	record.Exact = x.Size
	record.Token = x.Token
	return createMemory(w, record)
}

// unlink handles Unlink. It removes the name; the memory remains until its last program closes it.
func (g *programConn) unlink(ctx context.Context, h *client.Heap, name string) error {
	ctx = byname.Begin(ctx)
	a, err := h.Named(ctx, name)
	var x *message.Mapping
	// MapOpen returns the allocation's mapping, and creates one if necessary. It comes first, so that an allocation that cannot
	// be mapped keeps its name.
	if err == nil {
		x, err = mapped.MapStep(ctx, h.MapClient, &message.Mapping{Address: a}, message.MapOpen, message.MapStep{Member: g.w.self})
	}
	if err == nil {
		const remove = true
		err = names.Set(ctx, h.NameClient, message.Name{Name: name, Address: a}, remove)
	}
	if err == nil {
		_, err = mapped.MapStep(ctx, h.MapClient, x, message.MapUnlink, message.MapStep{By: g.String()})
	}
	if message.CodeOf(err) == message.Missing { // the mapping has just ended, so free the allocation directly
		return h.Free(ctx, a)
	}
	return err
}

// gone returns the error for a request about a memory that this node has closed.
func gone(a message.Addr) error {
	return message.Errorf(message.Fenced, "the program's mapping of the shared memory at %s is no longer valid on this node; open it again", a)
}

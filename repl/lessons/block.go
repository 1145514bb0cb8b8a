package lessons

import (
	"crypto/rand"
	"fmt"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// block is the allocation that the common setup has made. Its address and size do not identify it: if the student frees it, the
// next `m 100` gets the same ones. The lesson therefore writes a random mark at its end, which a new allocation does not have.
//
// A name would serve too, but the cluster completes a name with entries of its own, which could arrive in the middle of a step.
type block struct {
	address message.Addr
	mark    client.TxCheck
}

// markBlock makes the allocation at `_`, which the setup has just made, the lesson's block.
func (p *player) markBlock() error {
	address, err := p.s.ParseAddress(p.c, repl.Word{Text: "_"})
	if err != nil {
		return err
	}

	ctx, cancel := p.c.RequestContext()
	defer cancel()
	allocation, err := p.s.Heap.Lookup(ctx, address)
	if err != nil {
		return fmt.Errorf("cannot look up the lesson's block: %w", err)
	}

	text := []byte("lesson " + rand.Text())
	end := address + message.Addr(allocation.Size)
	mark := client.TxCheck{Address: end - message.Addr(len(text)), Data: text}
	p.block = &block{address: address, mark: mark}
	if _, err := p.s.Heap.Write(ctx, mark.Data, mark.Address); err != nil {
		return fmt.Errorf("cannot mark the lesson's block: %w", err)
	}
	return nil
}

// freeBlock frees the block of the last setup, so that replays do not litter the heap. If there is any doubt that the block is
// still the lesson's, it stays (LESSONS1).
func (p *player) freeBlock() {
	b := p.block
	p.block = nil
	if b == nil {
		return
	}

	ctx, cancel := p.c.RequestContext()
	defer cancel()
	names, err := p.s.Heap.NamesOf(ctx, []message.Addr{b.address})
	if err != nil || names[b.address] != "" { // by naming it, the student has taken it over
		return
	}

	// The transaction fails if the mark is gone.
	_, _, _ = p.heap().Transact(ctx, client.Transaction{
		If: []client.TxCheck{b.mark},
		Do: []client.TxChange{{Kind: client.TxFree, Address: b.address}},
	})
}

package lessons

import (
	"fmt"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// adoptBlock makes the allocation at `_`, which the setup has just made, the lesson's block.
func (p *player) adoptBlock() error {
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

	p.block = new(allocation.HandleOrAddress())
	return nil
}

// freeBlock frees the block of the last setup, so that replays do not litter the heap. If there is any doubt that the block is
// still the lesson's, it stays (LESSONS1).
func (p *player) freeBlock() {
	b := p.block
	p.block = nil
	if b == nil || b.Serial == 0 {
		return
	}

	ctx, cancel := p.c.RequestContext()
	defer cancel()
	names, err := p.s.Heap.NamesOf(ctx, []message.Addr{b.Address})
	if err != nil || names[b.Address] != "" { // by naming it, the student has taken it over
		return
	}

	// If the student has freed the block, the handle keeps this from freeing one that has taken its address.
	if ctx, err := client.WithHandles(ctx, *b); err == nil {
		_ = p.s.Heap.Free(ctx, b.Address)
	}
}

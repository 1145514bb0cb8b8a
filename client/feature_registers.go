package client

import "context"

// registerClient holds the methods that Heap gets from package registers.
type registerClient struct{}

// bindRegisters connects registerClient to h. from is the Heap that h is derived from, or nil.
func (h *Heap) bindRegisters(from *Heap) { h.registerClient = registerClient{} }

// knownLiars returns the replicas of signed registers against which there is evidence.
func (h *Heap) knownLiars(ctx context.Context) []Liar { return h.liars(ctx, h.regs.signs.last.Load()) }

// takeReadCounts returns and resets the counts of register reads that no node has been told of.
func (h *Heap) takeReadCounts() (oneRound, twoRounds uint64) {
	return h.regs.one.Swap(0), h.regs.two.Swap(0)
}

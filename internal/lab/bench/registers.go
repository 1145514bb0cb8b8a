package bench

import (
	"context"
	"fmt"
	"time"

	"dmalloc/message"
)

// register picks one of the measurement's registers at random. It uses as many registers as blocks.
func (w *worker) register() uint64 { return FirstRegister + uint64(w.rng.IntN(w.cfg.Blocks)) }

// fillRegisters writes the registers that the measurement will read.
func fillRegisters(ctx context.Context, cfg Config) error {
	value := make([]byte, cfg.Size)
	return ForEach(cfg.Clients, cfg.Blocks, func(i int) error {
		_, err := cfg.Heaps[i%len(cfg.Heaps)].WriteRegister(ctx, FirstRegister+uint64(i), value)
		return err
	})
}

// Breaker injects a fault that makes a node unavailable, and repairs it.
type Breaker struct {
	Name   string
	Break  func(ctx context.Context, id message.NodeID) error
	Repair func(ctx context.Context, id message.NodeID) error
}

// Lost measures how long a client stalls when a register replica fails. In each round, it uses b to take one replica down,
// writes and reads the register continuously for the duration away, and then restores the replica. The row summarizes the
// slowest operation of each round.
func Lost(
	ctx context.Context,
	h Heap,
	address uint64,
	replicas []message.NodeID,
	b Breaker,
	rounds int,
	away time.Duration,
) (Row, error) {
	var worst []time.Duration
	begin := time.Now()
	for i := range rounds {
		node := replicas[i%len(replicas)]
		if err := b.Break(ctx, node); err != nil {
			return Row{}, fmt.Errorf("%s node %s: %w", b.Name, node, err)
		}

		longest := time.Duration(0)
		end := time.Now().Add(away)
		for n := 0; time.Now().Before(end); n++ {
			want := fmt.Sprintf("round %d write %d", i, n)
			start := time.Now()
			if _, err := h.WriteRegister(ctx, address, []byte(want)); err != nil {
				return Row{}, fmt.Errorf("write while node %s is down: %w", node, err)
			}
			wrote := time.Now()
			got, err := h.ReadRegister(ctx, address)
			if err != nil || string(got.Value) != want {
				return Row{}, fmt.Errorf("read %q (%v) while node %s is down; expected %q", got.Value, err, node, want)
			}
			longest = max(longest, wrote.Sub(start), time.Since(wrote))
		}
		worst = append(worst, longest)

		if err := b.Repair(ctx, node); err != nil {
			return Row{}, fmt.Errorf("bring node %s back: %w", node, err)
		}
	}
	// Sum's zeros are the failed operations and the bytes moved.
	return Sum("longest operation of a client when a replica is "+b.Name, worst, 0, 0, time.Since(begin)), nil
}

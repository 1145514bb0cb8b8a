package rig

import (
	"context"
	"fmt"
	"time"

	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

// registers compares registers with heap memory. It measures both at each client count before moving to the next count.
func (s *Session) registers(ctx context.Context) error {
	variants := []struct{ system, kind string }{
		{"quorum", "regwrite"},
		{"raft", "write"},
		{"quorum", "regread"},
		{"raft", "read"},
	}
	for _, size := range s.Sizes {
		s.Size = size
		s.head()
		for _, clients := range s.Clients {
			for _, variant := range variants {
				if err := s.runMix(ctx, variant.system, bench.Mix{variant.kind: 1}, clients); err != nil {
					return err
				}
			}
		}
	}

	if err := s.printOneRoundShare(ctx); err != nil {
		return err
	}
	return s.replicaLoss(ctx)
}

// printOneRoundShare prints the percentage of register reads that took one round trip.
func (s *Session) printOneRoundShare(ctx context.Context) error {
	// Clients count their reads themselves. Stats makes each one report its counts, so that the nodes' counters include them.
	for _, c := range s.conns {
		if _, err := c.Stats(ctx); err != nil {
			return err
		}
	}
	sum, err := s.counters(ctx)
	oneRound := sum["register_reads_one_round"]
	total := oneRound + sum["register_reads_two_rounds"]
	if total > 0 {
		fmt.Fprintf(s.Err, "%.2f%% of %.0f register reads completed in one round trip\n", 100*oneRound/total, total)
	}
	return err
}

// replicaLoss measures how long a client stalls when its register loses a replica.
func (s *Session) replicaLoss(ctx context.Context) error {
	if s.control == nil || s.Rounds == 0 { // nodes cannot be killed, or no faults were asked for
		return nil
	}
	place, err := s.heap.RegisterPlace(ctx, bench.FirstRegister) // the nodes that have its replicas
	if err != nil {
		return err
	}

	revive := func(ctx context.Context, id message.NodeID) error {
		return s.control.Revive(ctx, id, false, func(string) {}) // keep its files, and ignore its progress
	}
	breakers := []bench.Breaker{
		{Name: "killed", Break: s.control.Kill, Repair: revive},
		{Name: "paused", Break: s.control.Pause, Repair: s.control.Resume},
	}
	for _, b := range breakers {
		// In each round, a replica is out for 2 s.
		row, err := bench.Lost(ctx, s.heap, bench.FirstRegister, place.Nodes, b, s.Rounds, 2*time.Second)
		if err != nil {
			return err
		}
		s.row("quorum", 1, row)
	}
	return nil
}

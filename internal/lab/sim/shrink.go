package sim

import "context"

const (
	shrinkSalts = 24  // salts tried for each smaller config
	shrinkRuns  = 600 // maximum number of histories played
)

// Shrink looks for a history with fewer faults, clients and operations that violates the same invariant. Omitting anything shifts
// all later random choices, so it tries each smaller config with several salts. It returns the smallest failure that it found, with
// its story. For a config that does not fail, it returns that config's result.
func Shrink(ctx context.Context, c Config) Result {
	best := play(c)
	if !best.Failed() {
		return best
	}

	runs := 0
	// try replaces c with the smaller config if that violates the same invariant with some salt.
	try := func(next Config) bool {
		for next.Salt = 0; next.Salt < shrinkSalts && runs < shrinkRuns && ctx.Err() == nil; next.Salt++ {
			runs++
			if r := play(next); r.Check == best.Check {
				c, best = next, r
				return true
			}
		}
		return false
	}

	w := newWorld(c) // to learn what the seed chose
	c.Clients = w.cfg.Clients
	c.Ops = w.cfg.Ops

	// Try to omit each fault class, one client, and a third of the operations, until none of that keeps the failure.
	for shrunk := true; shrunk; {
		shrunk = false
		for f := Faults(1); f < faultsEnd; f <<= 1 {
			enabled := w.faults &^ c.Without
			if enabled&f != 0 {
				next := c
				next.Without |= f
				shrunk = try(next) || shrunk
			}
		}
		if c.Clients > 1 {
			next := c
			next.Clients--
			shrunk = try(next) || shrunk
		}
		if c.Ops > 1 {
			next := c
			next.Ops = c.Ops * 2 / 3
			shrunk = try(next) || shrunk
		}
	}
	return Run(best.Config)
}

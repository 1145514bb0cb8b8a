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
	s := &shrinker{ctx: ctx}
	best := Run(c)
	if !best.Failed() {
		return best
	}
	s.check = best.Check
	w := newWorld(c) // to learn what the seed chose
	c.Clients, c.Ops = w.cfg.Clients, w.cfg.Ops
	for smaller := true; smaller; {
		smaller = false
		for f := Faults(1); f < faultsEnd; f <<= 1 {
			if next := c; w.faults&^c.Without&f != 0 {
				next.Without |= f
				smaller = s.try(&c, next) || smaller
			}
		}
		if next := c; c.Clients > 1 {
			next.Clients--
			smaller = s.try(&c, next) || smaller
		}
		if next := c; c.Ops > 1 {
			next.Ops = c.Ops * 2 / 3
			smaller = s.try(&c, next) || smaller
		}
	}
	if s.found == nil {
		return best
	}
	return Run(s.found.Config)
}

type shrinker struct {
	ctx   context.Context
	check string
	runs  int
	found *Result
}

// try replaces c with the smaller config if that violates the same invariant with some salt.
func (s *shrinker) try(c *Config, next Config) bool {
	for salt := range uint64(shrinkSalts) {
		if s.runs++; s.runs > shrinkRuns || s.ctx.Err() != nil {
			return false
		}
		next.Salt = salt
		if r := play(next); r.Check == s.check {
			*c, s.found = next, &r
			return true
		}
	}
	return false
}

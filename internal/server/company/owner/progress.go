package owner

import (
	"time"

	"dmalloc/message"
)

// progress remembers when a replica applied a few of its entries. That is enough to name an entry that it applied between one
// and about two times message.HealthyLag ago. Another replica that has not applied that entry yet is lagging.
//
// Element 0 is the last applied entry. Elements 1 and 2 are older samples, which shift at most about once per HealthyLag.
type progress [3]struct {
	index uint64
	at    time.Time
}

// add records that an entry was applied.
func (p *progress) add(index uint64, now time.Time) {
	if now.Sub(p[1].at) >= message.HealthyLag { // element 1 is old enough to become element 2
		p[1], p[2] = p[0], p[1]
	}
	p[0].index, p[0].at = index, now
}

// earlier returns the index of the newest remembered entry that was applied at least message.HealthyLag ago, or 0.
func (p *progress) earlier(now time.Time) uint64 {
	for _, x := range p {
		if now.Sub(x.at) >= message.HealthyLag {
			return x.index
		}
	}
	return 0
}

// catchUpRound is the time in which a joining replica must reach an index.
type catchUpRound struct {
	index uint64
	end   time.Time
}

// CatchUpTarget returns the index that a joining replica must have applied to become a voter. It stays the same for a short round:
// under load, a replica with a slower link or disk than the majority never has the leader's latest entry.
func (r *Replica) CatchUpTarget() uint64 {
	round := r.machine.lagging.round.Load()
	if now := time.Now(); round == nil || now.After(round.end) {
		round = &catchUpRound{
			index: globalIndex(r.Generation, r.machine.applied.Load()),
			end:   now.Add(message.HealthyLag / 2),
		}
		r.machine.lagging.round.Store(round)
	}
	return round.index
}

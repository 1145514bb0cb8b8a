package rebalance

import (
	"time"

	"dmalloc/internal/core/tables/balance"
	"dmalloc/message"
)

// refusalTTL is how long a refusal counts at most. A company may become able to take keys without a visible drop in its usage.
const refusalTTL = time.Hour

// refusals holds the companies that have refused a move for lack of space (REBALANCE4).
type refusals map[message.CompanyID]refusal

type refusal struct {
	at      time.Time
	minFree uint64 // the lowest free space seen since the move was planned
}

// add records a refusal. planned is the company's load when the move was planned, so space freed since then counts.
func (r refusals) add(now time.Time, planned balance.Load) {
	r[planned.Company] = refusal{at: now, minFree: planned.Free()}
}

// mark sets Refuses in the loads of the companies that would probably refuse again, so that the planner avoids them. It forgets
// the refusal of a company that has since freed more than 1/usageSteps of its capacity, and one that is older than refusalTTL.
func (r refusals) mark(now time.Time, loads []balance.Load) {
	for i, l := range loads {
		x, refused := r[l.Company]
		x.minFree = min(x.minFree, l.Free())
		freedSpace := l.Free()-x.minFree > l.Capacity/usageSteps
		if refused && !freedSpace && now.Sub(x.at) < refusalTTL {
			r[l.Company] = x
			loads[i].Refuses = true
		} else {
			delete(r, l.Company)
		}
	}
}

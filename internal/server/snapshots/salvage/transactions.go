package salvage

import (
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// A transaction that spans companies uses two-phase commit. Each participant applies a PREPARE. The coordinator, which is called
// the home, then decides to commit by applying a CHANGE, and each participant applies a COMMITPREPARED. Finally, FINISH makes the
// home forget its decision.
//
// The surviving replicas of those companies may end at different steps. Salvage therefore makes two passes:
//
//  1. The survey collects the evidence. observe fills each company's witness from its log, and learnOutcomes merges all
//     witnesses into the salvager's sets committed and aborted.
//  2. Before a company is written, reportPartial warns of committed transactions that it has missed entirely, which cannot be
//     repaired. endTransactions commits or aborts those that it has prepared.

// transactions holds the outcomes that any company shows. A transaction's home (its coordinator) forgets the decision once all
// participants have applied it, but the surviving replica of a participant may be older than that. So the logs count as
// evidence too (SALVAGE4).
type transactions struct {
	committed, aborted map[message.Txn]bool
}

func newTransactions() transactions {
	return transactions{committed: map[message.Txn]bool{}, aborted: map[message.Txn]bool{}}
}

// witness is the evidence that one company has about transactions that span companies.
type witness struct {
	outcomes map[message.Txn]bool              // the transactions that ended in its log: true if they committed
	homes    map[message.Txn]message.CompanyID // the home of each transaction that it has prepared with changes, and not ended
	// shared lists, for each other company, the committed transactions that this one has shared with it, in log order. A home
	// knows all participants, but a participant knows only the home. reportPartial looks for these transactions in the other
	// company.
	shared map[message.CompanyID][]message.Txn
	// unfinished has the transactions that it has committed as their home, but does not know to have been applied everywhere.
	unfinished map[message.Txn]bool
}

func newWitness() witness {
	return witness{
		outcomes:   map[message.Txn]bool{},
		homes:      map[message.Txn]message.CompanyID{},
		shared:     map[message.CompanyID][]message.Txn{},
		unfinished: map[message.Txn]bool{},
	}
}

// changes reports whether the encoded items of a transaction change anything. They may only check or lock, as those of a listing
// do.
func changes(data []byte) bool {
	items, _ := message.ParseItems(data) // the company has validated them
	return slices.ContainsFunc(items, func(x message.Item) bool { return x.Changes() })
}

// observe notes the steps of transactions in a log entry.
func (w *witness) observe(b *message.Batch, a *company.Applied) {
	for i, m := range b.Messages {
		_, ended := w.outcomes[m.Txn]
		if m.Txn.IsZero() || ended || a.Results[i].Code != message.Done {
			continue
		}
		switch m.Op {
		case message.PREPARE:
			if changes(m.Data) {
				w.homes[m.Txn] = message.CompanyID(m.Value) // the Value of a PREPARE is the transaction's home
			}
		case message.CHANGE: // the home's decision to commit
			w.outcomes[m.Txn] = true
			for _, other := range m.Blocks { // the blocks name the other participants
				w.shared[other.Company] = append(w.shared[other.Company], m.Txn)
			}
		case message.COMMITPREPARED:
			w.outcomes[m.Txn] = true
			if home, ok := w.homes[m.Txn]; ok {
				w.shared[home] = append(w.shared[home], m.Txn)
			}
			delete(w.homes, m.Txn)
		case message.ABORT:
			w.outcomes[m.Txn] = false
			delete(w.homes, m.Txn)
		}
	}
}

// learnOutcomes adds what a company shows to s.committed and s.aborted: the decisions that its state c still holds as a home, and
// the outcomes that observe has found in its log.
func (s *salvager) learnOutcomes(src *source, c *state) {
	for _, p := range c.Pending() { // the company's unfinished transactions
		for _, other := range p.Others { // the participants; they are listed only if c is the home, and has decided to commit
			if !src.outcomes[p.Txn] { // the log does not show the decision, so it precedes all that the log shows
				src.shared[other] = slices.Insert(src.shared[other], 0, p.Txn)
			}
			src.unfinished[p.Txn] = true
			s.committed[p.Txn] = true
		}
	}

	for txn, committed := range src.outcomes {
		if committed {
			s.committed[txn] = true
		} else {
			s.aborted[txn] = true
		}
	}
}

// reportPartial warns if a company lacks its part of transactions that others have applied.
//
// A company forgets ended transactions, oldest first, so a transaction that it does not know may be either missed or forgotten.
// It counts as missed only if the company cannot have forgotten it, for one of these reasons:
//
//   - The company still knows an earlier one.
//   - The company's whole log survives.
//   - The home has not yet seen all participants apply it.
func (s *salvager) reportPartial(src *source, c *state) {
	if src.state == Complete {
		return
	}
	knows := func(txn message.Txn) bool {
		_, ended := src.outcomes[txn]
		_, known := c.PreparedItems(txn)
		return ended || known || src.unfinished[txn]
	}

	partial := map[message.Txn]bool{}
	for _, other := range s.companies[1:] {
		// all has the transactions that other shows src to have taken part in, in log order. Find the last one that src knows;
		// all[known:] are those after it.
		all := other.shared[src.id]
		known := len(all)
		for known > 0 && !knows(all[known-1]) {
			known--
		}
		for _, txn := range all[known:] {
			if known > 0 || !src.mayHaveForgotten() || other.unfinished[txn] { // the three reasons above, in their order
				partial[txn] = true
			}
		}
	}

	// A transaction is also partial if src has aborted it, but another company shows that it committed.
	for txn, committed := range src.outcomes {
		if !committed && s.committed[txn] { // the other company's last entries came from a deposed leader
			partial[txn] = true
		}
	}
	if len(partial) > 0 {
		s.warn("company %s lacks its part of at least %s that other companies have applied; check the data that must agree across companies",
			src.id, plural.Count(len(partial), "transaction"))
	}
}

// mayHaveForgotten reports whether the company's log starts from an earlier state, so that it may not show every transaction
// that the company has applied.
func (src *source) mayHaveForgotten() bool {
	return src.replica != nil && (src.replica.HasSnapshot() || src.replica.Generation != 0)
}

// endTransactions commits or aborts a company's prepared transactions (SALVAGE4), and removes its decisions.
func (s *salvager) endTransactions(src *source, c *state) error {
	doubtful := 0
	for _, p := range c.Pending() {
		m := message.New(message.FINISH) // the cases below may change the operation
		m.Txn = p.Txn
		items, _ := c.PreparedItems(p.Txn)
		// The first case that matches applies. The last two are for a transaction that this company has prepared.
		switch {
		case len(p.Others) > 0:
			// This company is the home, and FINISH removes its decision.
		case items == nil:
			continue // a step of an allocation, which the restored cluster completes
		case s.committed[p.Txn]:
			m.Op = message.COMMITPREPARED
		default:
			m.Op = message.ABORT
			// The abort is certainly right if some company has aborted too, or if no commit can have been lost.
			certain := s.aborted[p.Txn] || (src.state == Complete && s.isComplete(p.HomeCompany))
			if !certain && changes(items) {
				doubtful++
			}
		}
		if err := c.apply(m); err != nil {
			return stepError(err, "end transaction %s", p.Txn)
		}
	}

	if doubtful > 0 {
		s.warn("company %s: aborted %s whose outcome no surviving replica shows",
			c.id, plural.Count(doubtful, "prepared transaction"))
	}
	return nil
}

// isComplete reports whether a company is known, and has all of its acknowledged writes.
func (s *salvager) isComplete(id message.CompanyID) bool {
	return int(id) < len(s.companies) && s.companies[id].state == Complete
}

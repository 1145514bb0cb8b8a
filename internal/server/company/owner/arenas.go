package owner

import (
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A company stores the values of its keys in arenas, where deleted values leave gaps. Compaction moves values to close those
// gaps. The leader plans it (company.Compaction), and proposes each step as a COMPACT request, so that all owners make the same
// moves. A pass is one such series of steps. This is unrelated to the compaction of the Raft log in compact.go.

// planningPause is the pause after a pass, as a multiple of the time that planning the pass took. It bounds the cost of passes
// that gain little because writers or prepared transactions interfere.
const planningPause = 4

// maxStepPause limits the pause after a step. Below this limit, the pause lasts as long as the step did, so that compaction uses
// the log for only half of the time.
const maxStepPause = 50 * time.Millisecond

// CompactValues begins a pass of compaction in the background, if one is due. The leader calls it periodically.
func (r *Replica) CompactValues() {
	if r.valuesNeedCompaction() {
		wait.Signal(r.fragmented) // wakes compactValuesLoop
	}
}

// valuesNeedCompaction reports whether this replica leads, and its values have too many gaps.
func (r *Replica) valuesNeedCompaction() (due bool) {
	r.viewAsLeader(func(c *company.Company) { due = c.NeedsCompaction() })
	return due
}

// viewAsLeader calls f with the state of a heap company locked for reading. It does not call f unless this replica leads.
// If f meets damage, the leadership ends, so nothing that it has planned in part can do more than an outdated plan.
func (r *Replica) viewAsLeader(f func(*company.Company)) {
	if r.lead.Load().mine {
		_ = r.View(func(m Machine) { f(m.(*Heap).Company) })
	}
}

// compactValuesLoop runs the passes until the replica stops. One step is in flight at a time, so a write waits for at most one.
func (r *Replica) compactValuesLoop() {
	replies := make(chan *message.Message, 1)
	nextPass := time.Now() // the earliest time for the next pass
	for {
		select {
		case <-r.fragmented:
		case <-r.stopped:
			return
		}

		begin := time.Now()
		if begin.Before(nextPass) || !r.valuesNeedCompaction() {
			continue
		}

		var waited time.Duration // the part of the pass that was not spent planning
		// Compaction plans each step when the loop asks for it, and stops if this replica no longer leads.
		for m := range company.Compaction(r.viewAsLeader) {
			sent := time.Now()
			m.Company = r.ID
			r.enqueue(r.writes, m, func(a *message.Message) { replies <- a })
			a := <-replies // a replica that stops answers all its requests

			time.Sleep(min(time.Since(sent), maxStepPause))
			waited += time.Since(sent)
			if a.Status != message.Done {
				break
			}
		}
		planning := time.Since(begin) - waited
		nextPass = time.Now().Add(planningPause * planning)
	}
}

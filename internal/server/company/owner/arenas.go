package owner

import (
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// planningPause is the pause after a pass of compaction, as a multiple of the time that planning it took. It bounds the cost of
// passes that gain little because writers or prepared transactions interfere.
const planningPause = 4

// maxStepPause limits the pause after a step. The pause lasts as long as the step did, so that writers have the log half of the
// time.
const maxStepPause = 50 * time.Millisecond

// CompactValues begins a pass over the company's arenas in the background, if one is due. The leader calls it periodically.
func (r *Replica) CompactValues() {
	if r.valuesNeedCompaction() {
		wait.Signal(r.fragmented)
	}
}

func (r *Replica) valuesNeedCompaction() (due bool) {
	r.viewAsLeader(func(c *company.Company) { due = c.NeedsCompaction() })
	return due && r.host.cfg.Format() >= message.CompactionFormat
}

// viewAsLeader is View for a heap. It does not call f unless this replica leads.
func (r *Replica) viewAsLeader(f func(*company.Company)) {
	if r.lead.Load().mine {
		r.View(func(m Machine) { f(m.(*Heap).Company) })
	}
}

// compactValuesLoop runs the passes until the replica stops. One step is in flight at a time, so a write waits for at most one.
func (r *Replica) compactValuesLoop() {
	replies := make(chan *message.Message, 1)
	for next := time.Now(); ; {
		select {
		case <-r.fragmented:
		case <-r.stopped:
			return
		}

		begin := time.Now()
		if begin.Before(next) || !r.valuesNeedCompaction() {
			continue
		}

		var waited time.Duration // the part of the pass that was not spent planning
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
		next = time.Now().Add(planningPause * planning)
	}
}

package drill

import (
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/keydrill"
)

// keyHeaps is the number of clients among which the key workload spreads its requests.
const keyHeaps = 3

// newKeys starts package keydrill, if the cluster supports what it tests (DRILL94).
func (r *run) newKeys(ctx context.Context) (err error) {
	if r.cfg.Format < keydrill.Format {
		return nil
	}
	cfg := keydrill.Config{Companies: r.cfg.Companies, Seed: r.cfg.Seed, Begin: r.begin, Pause: 2 * backgroundSlowdown * time.Second / time.Duration(r.cfg.Rate),
		Timeout: r.cfg.Timeout, Patience: r.cfg.RecoveryTimeout}
	if r.docs != nil {
		cfg.Namespace = r.docs.name
	}
	for i := range keyHeaps {
		heap, done, err := r.cluster.Dial(ctx, r.cfg.IDs[i%len(r.cfg.IDs)])
		if err != nil {
			return err
		}
		r.closers = append(r.closers, done)
		h, ok := heap.(*client.Heap)
		if !ok {
			return nil
		}
		cfg.Heaps = append(cfg.Heaps, h)
	}
	r.keys, err = keydrill.Start(ctx, cfg)
	return err
}

// checkKeys ends the key workload and collects its findings.
func (r *run) checkKeys(ctx context.Context) {
	if r.keys == nil {
		return
	}
	figures, found := r.keys.Finish(ctx, clockSkews(r.cfg.Active, r.player.spans()))
	r.keyFigures = &figures
	for _, f := range found {
		r.found = append(r.found, history.Finding{Check: f.Check, Text: f.Text})
	}
}

// clockSkews lists the periods in which a clock may have been wrong, because of a fault that was active before the drill or a
// command of the script. A command that failed counts too, because it may have taken effect.
func clockSkews(active []string, done []Done) (all []keydrill.Skew) {
	for _, line := range active {
		if c, err := ParseCommand(line); err == nil && c.Kind() == Clock {
			all = append(all, keydrill.Skew{To: keydrill.Never, By: c.Amount})
		}
	}
	for i, d := range done {
		if d.Command.Kind() != Clock {
			continue
		}
		// The fault began at some time before the next command did, and its --for counts from then.
		s := keydrill.Skew{From: d.At, To: keydrill.Never, By: d.Command.Amount}
		if d.Command.For > 0 && i+1 < len(done) {
			s.To = done[i+1].At + d.Command.For + skewLinger
		}
		all = append(all, s)
	}
	return all
}

// skewLinger is how long a node on a busy machine may take to learn that a fault has ended.
const skewLinger = 2 * time.Second

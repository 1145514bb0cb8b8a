package drill

import (
	"context"
	"errors"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/httpdrill"
)

const (
	// httpRegisters is how far after Config.Registers the HTTP clients' registers begin.
	httpRegisters = 1 << 39
	// minHTTPPause keeps the keyed requests of five minutes well below the number that a company remembers.
	minHTTPPause = 15 * time.Millisecond
)

// httpClients connects package httpdrill to a run (DRILL91).
type httpClients struct {
	workload *httpdrill.Workload // nil if the cluster cannot be reached over HTTP
	report   httpdrill.Report
}

// newHTTP prepares the HTTP clients. It must come last in the preparation, because it may fill the heap, and because the clients
// remove their allocations before the run compares the table with Evidence.Before.
func (r *run) newHTTP(ctx context.Context) error {
	cfg := r.cfg
	w, err := httpdrill.New(ctx, httpdrill.Config{Access: *r.cluster.HTTP, Format: cfg.Format, Companies: cfg.Companies, Seed: cfg.Seed,
		Registers: cfg.Registers + httpRegisters, Pause: max(minHTTPPause, backgroundSlowdown*time.Second/time.Duration(cfg.Rate)),
		Timeout: cfg.Timeout, Patience: cfg.HealTimeout, NoLeases: cfg.Leases == NoLeases, Signed: cfg.Liars > 0, FullHeap: cfg.FullHeap})
	var broken *httpdrill.SetupError
	switch {
	case errors.As(err, &broken):
		r.http = &httpClients{report: httpdrill.Report{Findings: []httpdrill.Finding{broken.Finding},
			Figures: httpdrill.Figures{Skipped: "a check failed during workload setup"}}}
	case errors.Is(err, httpdrill.ErrNoAccess) && !cfg.FullHeap:
		r.http = &httpClients{report: httpdrill.Report{Figures: httpdrill.Figures{Skipped: err.Error()}}}
	case err != nil:
		return err
	default:
		r.http = &httpClients{workload: w}
	}
	return nil
}

func (h *httpClients) active() bool { return h != nil && h.workload != nil }

// checkHTTP collects the findings of the HTTP clients, and checks the progress that their probes saw.
func (r *run) checkHTTP() {
	if r.http == nil {
		return
	}
	for _, f := range r.http.report.Findings {
		r.found = append(r.found, history.Finding{Check: f.Check, Key: f.Scenario, Text: f.Text, Requests: f.Requests})
	}
	if !r.http.active() {
		return
	}
	var stalled []history.Finding
	r.progress, stalled = r.cfg.checkProgress(r.http.report.Stalls, r.begin, r.cfg.majorityPeriods(r.player.spans(), time.Duration(r.rec.Healed())))
	r.found = append(r.found, stalled...)
}

package owner

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// waitReportInterval is the time between the reports of a roll call that delays an election. A shorter delay is not reported.
const waitReportInterval = time.Second

// waitReporter tells the user what the roll calls are waiting for, and finds out whether the missing nodes are starting. Only
// callLoop uses it.
type waitReporter struct {
	h      *Host
	due    time.Duration // the time of the next report, by coalesce.Now; 0 before the first round
	logged string        // the last report in the log
	probes []func()      // cancel the requests of the last probe
}

// update reports a round's result, if a report is due.
func (w *waitReporter) update(round roundResult) {
	now := coalesce.Now()
	if w.due == 0 {
		w.due = now + waitReportInterval
	}
	if now < w.due {
		return
	}
	w.due = now + waitReportInterval
	w.probe(round.missing)

	if len(round.awaited) == 0 {
		w.h.rollCalls.report.Store(nil)
		return
	}
	text := describeWait(round.awaited)
	w.h.rollCalls.report.Store(&text)
	if w.h.cfg.Progress != nil {
		w.h.cfg.Progress(text)
	}
	if text != w.logged {
		w.logged = text
		w.h.cfg.Log.Warn("the node is " + text)
	}
}

// describeWait completes the sentence "the node is".
func describeWait(nodes []message.NodeID) string {
	var ids []string
	for _, id := range slices.Compact(slices.Sorted(slices.Values(nodes))) {
		ids = append(ids, id.String())
	}
	return fmt.Sprintf("delaying elections for %s %s, which may have the newest data", plural.Noun(len(ids), "node"), strings.Join(ids, ", "))
}

// probe asks the nodes of the missing voters whether they are still opening their files, which can take long for large logs.
func (w *waitReporter) probe(missing []missingVoter) {
	w.cancelProbes()
	if w.h.cfg.Ask == nil {
		return
	}
	for _, voter := range missing {
		cancel := w.h.cfg.Ask(voter.node, message.New(message.TEST), func(a *message.Message, err error) {
			if err == nil && strings.Contains(a.Text, health.Opening) {
				w.h.rollCalls.with(voter.caller, func(call *rollCall) { call.Opening(coalesce.Now(), voter.replica) })
			}
		})
		w.probes = append(w.probes, cancel)
	}
}

func (w *waitReporter) cancelProbes() {
	for _, cancel := range w.probes {
		cancel()
	}
	w.probes = nil
}

func (w *waitReporter) close() {
	w.cancelProbes()
	w.h.rollCalls.report.Store(nil)
}

package service

import "slices"

// Stage is one step on the path of a request. It returns a handler that does the stage's part, and passes the request to next,
// unless it replies itself. To see the reply on its way back, that handler gives next a reply function of its own.
type Stage = func(next Handler) Handler

// Stages is a list of stages in the order in which a request passes them. A reply passes them in reverse.
type Stages []Stage

// Chain returns the given stages as a list, for [Stages.Then].
func Chain(stages ...Stage) Stages { return stages }

// Then returns the handler that runs the stages, and then last. It connects them once, so the chain itself costs a request
// no allocation.
func (s Stages) Then(last Handler) Handler {
	handler := last
	for _, stage := range slices.Backward(s) {
		handler = stage(handler)
	}
	return handler
}

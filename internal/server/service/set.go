package service

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// Service describes what a node must call for one feature. Every field but Name may be nil.
type Service struct {
	Name string

	// Handlers are called only after the node has opened its replicas, and has checked who sent the request.
	Handlers map[message.Op]Handler
	// Run is the service's background loop. It must return when [Host.Context] is canceled.
	Run func()
	// Applied is called for every batch of entries that a local replica applies, also during log replay at start.
	// It runs on the replica's apply goroutine, so it must not block.
	Applied func(message.CompanyID, *company.Applied)
	// Restored is called when a snapshot has replaced the state of a heap company's replica. [Host.Replica] may not
	// return that replica yet.
	Restored func(message.CompanyID)
	// Learn is called when the node has received a directory of a new epoch, also during startup. It must not block.
	Learn func(*message.Directory)
	// Tick is called from the node's reconcile loop, at least twice a second unless that loop is busy.
	Tick func()
	// Missing returns the copies that this node should store but does not (SERVICE4). It must not block or read the disk.
	Missing func() []message.MissingCopies
	// Counters returns monotonic counters, for STATS and the metrics.
	Counters func() []message.Counter
	// Gauges returns current values, for the metrics.
	Gauges func() []message.Counter
	// Close releases resources, after Run has returned and the replicas have stopped. It is also called if the
	// node fails to start.
	Close func() error
}

// Set is a node's services in order. Its zero value has none.
type Set struct {
	all      []Service
	handlers [math.MaxUint8 + 1]Handler                  // indexed by message.Op
	applied  []func(message.CompanyID, *company.Applied) // the non-nil Applied hooks, collected once because they run so often
}

// NewSet returns the set of the given services. If two of them handle one operation (SERVICE1), it closes all of them
// and returns an error.
func NewSet(services ...Service) (Set, error) {
	s := Set{all: services}
	handledBy := map[message.Op]string{}
	for _, svc := range services {
		for op, h := range svc.Handlers {
			if other, taken := handledBy[op]; taken {
				return Set{}, errors.Join(fmt.Errorf("services %s and %s both handle %s", other, svc.Name, op), s.Close())
			}
			handledBy[op] = svc.Name
			s.handlers[op] = h
		}
		if svc.Applied != nil {
			s.applied = append(s.applied, svc.Applied)
		}
	}
	return s, nil
}

// Handler returns the handler of op, or nil if no service has one.
func (s *Set) Handler(op message.Op) Handler { return s.handlers[op] }

// Start passes each Run function to spawn, which must run it in a new goroutine.
func (s *Set) Start(spawn func(func())) {
	for i := range s.all {
		if run := s.all[i].Run; run != nil {
			spawn(run)
		}
	}
}

// Applied calls each Applied hook.
func (s *Set) Applied(id message.CompanyID, a *company.Applied) {
	for _, f := range s.applied {
		f(id, a)
	}
}

// Restored calls each Restored hook.
func (s *Set) Restored(id message.CompanyID) {
	for i := range s.all {
		if f := s.all[i].Restored; f != nil {
			f(id)
		}
	}
}

// Learn calls each Learn hook.
func (s *Set) Learn(d *message.Directory) {
	for i := range s.all {
		if f := s.all[i].Learn; f != nil {
			f(d)
		}
	}
}

// Tick calls each Tick hook.
func (s *Set) Tick() {
	for i := range s.all {
		if f := s.all[i].Tick; f != nil {
			f()
		}
	}
}

// Counters returns the counters of all services.
func (s *Set) Counters() (out []message.Counter) {
	for i := range s.all {
		if f := s.all[i].Counters; f != nil {
			out = append(out, f()...)
		}
	}
	return out
}

// Gauges returns the gauges of all services.
func (s *Set) Gauges() (out []message.Counter) {
	for i := range s.all {
		if f := s.all[i].Gauges; f != nil {
			out = append(out, f()...)
		}
	}
	return out
}

// Close closes all services, the last one first, and returns their errors.
func (s *Set) Close() (err error) {
	for _, svc := range slices.Backward(s.all) {
		if svc.Close != nil {
			err = errors.Join(err, svc.Close())
		}
	}
	return err
}

package service

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

func TestDuplicateHandlerFails(t *testing.T) {
	closed := 0
	handling := func(name string) Service {
		return Service{Name: name, Close: func() error { closed++; return nil },
			Handlers: map[message.Op]Handler{message.SIGN: func(*message.Message, Reply) {}}}
	}
	_, err := NewSet(handling("a"), handling("b"), handling("c"))
	if err == nil || !strings.Contains(err.Error(), "a and b both handle SIGN") || closed != 3 {
		t.Errorf("got %v, and %d of 3 services were closed", err, closed)
	}
}

func TestHooksRunInOrder(t *testing.T) {
	var calls []string
	failure := errors.New("disk")
	recording := func(name string) Service {
		note := func() { calls = append(calls, name) }
		count := func() []message.Counter { note(); return []message.Counter{{Name: name}} }
		return Service{
			Name: name, Run: note, Tick: note, Counters: count, Gauges: count,
			Applied:  func(message.CompanyID, *company.Applied) { note() },
			Restored: func(message.CompanyID) { note() },
			Learn:    func(*message.Directory) { note() },
			Close:    func() error { note(); return failure },
		}
	}
	s, err := NewSet(recording("a"), Service{Name: "no hooks"}, recording("b"))
	if err != nil {
		t.Fatal(err)
	}
	for hook, call := range map[string]func(){
		"Run":      func() { s.Start(func(f func()) { f() }) },
		"Applied":  func() { s.Applied(1, nil) },
		"Restored": func() { s.Restored(1) },
		"Learn":    func() { s.Learn(nil) },
		"Tick":     s.Tick,
		"Counters": func() { s.Counters() },
		"Gauges":   func() { s.Gauges() },
	} {
		calls = nil
		if call(); !slices.Equal(calls, []string{"a", "b"}) {
			t.Errorf("%s was called on %v", hook, calls)
		}
	}
	calls = nil
	if err := s.Close(); !errors.Is(err, failure) || !slices.Equal(calls, []string{"b", "a"}) {
		t.Errorf("Close was called on %v, and returned %v", calls, err)
	}
}

func TestHotPathDoesNotAllocate(t *testing.T) {
	calls := 0
	s, err := NewSet(Service{
		Name:     "counting",
		Handlers: map[message.Op]Handler{message.WRITE: func(*message.Message, Reply) { calls++ }},
		Applied:  func(message.CompanyID, *company.Applied) { calls++ },
	})
	if err != nil {
		t.Fatal(err)
	}
	allocs := testing.AllocsPerRun(100, func() {
		s.Handler(message.WRITE)(nil, nil)
		s.Applied(1, nil)
	})
	if allocs != 0 || calls == 0 || s.Handler(message.READ) != nil {
		t.Errorf("%v allocations in %d calls; READ has a handler: %v", allocs, calls, s.Handler(message.READ) != nil)
	}
}

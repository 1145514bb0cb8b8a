package service

import (
	"slices"
	"testing"

	"dmalloc/message"
)

func TestChainRunsStagesInOrder(t *testing.T) {
	var calls []string
	stage := func(name string) Stage {
		return func(next Handler) Handler {
			return func(m *message.Message, reply Reply) {
				calls = append(calls, name)
				next(m, func(a *message.Message) {
					calls = append(calls, "reply to "+name)
					reply(a)
				})
			}
		}
	}
	handler := Chain(stage("a"), stage("b")).Then(func(m *message.Message, reply Reply) {
		calls = append(calls, "last")
		reply(m)
	})

	handler(nil, func(*message.Message) {})
	want := []string{"a", "b", "last", "reply to b", "reply to a"}
	if !slices.Equal(calls, want) {
		t.Errorf("the calls were %q, want %q", calls, want)
	}
}

func TestChainDoesNotAllocate(t *testing.T) {
	pass := func(next Handler) Handler {
		return func(m *message.Message, reply Reply) { next(m, reply) }
	}
	handler := Chain(pass, pass).Then(func(*message.Message, Reply) {})
	if allocs := testing.AllocsPerRun(100, func() { handler(nil, nil) }); allocs != 0 {
		t.Errorf("a request made %v allocations, want 0", allocs)
	}
}

package probe

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"runtime/debug"
	"sync/atomic"
	"time"

	"dmalloc/client/mem"
)

// Serve is the main loop of the probe process. It returns at the end of its input.
func Serve(in io.Reader, out io.Writer) error {
	debug.SetPanicOnFault(true) // a SIGBUS then causes a panic, from which answer recovers
	var s server
	commands := json.NewDecoder(in)
	results := json.NewEncoder(out)
	for commands.More() {
		var o Command
		if err := commands.Decode(&o); err != nil {
			return err
		}
		if err := results.Encode(s.answer(o)); err != nil {
			return err
		}
	}
	return nil
}

// server is the state of the probe process. Its region is nil until the command open.
type server struct{ *mem.Region }

// answer runs and times a command, and reports any failure in the result.
func (s *server) answer(o Command) (r Result) {
	defer func() { // report a memory fault (SIGBUS) as Result.Lost and keep running (PROBE2)
		p := recover()
		_, r.Lost = p.(interface{ Addr() uintptr }) // the panic value of a memory fault has an address
		if p != nil && !r.Lost {
			panic(p)
		}
	}()

	began := time.Now()
	r, err := s.do(o)
	r.Took = time.Since(began)
	if err != nil {
		r.Failure = err.Error()
	}
	return r
}

// do runs a command.
func (s *server) do(o Command) (r Result, err error) {
	switch {
	case o.Verb == open:
		s.Region, err = mem.Open(context.Background(), o.Address.String(), 0) // maps the existing allocation
		if err == nil {
			err = s.Explicit() // fails if plain loads and stores do not work here without Acquire and Release
		}
		return r, err
	case s.Region == nil:
		return r, fmt.Errorf("%q must precede %q", open, o.Verb)
	case o.Address == 0: // only the verbs for a single word have an address; the others are measurements
		return s.measure(o)
	}

	p, err := mem.At[atomic.Uint64](s.Region, uint64(o.Address-s.Address())) // the word at that offset in the region
	if err != nil {
		return r, err
	}

	word := p.Get()
	switch o.Verb {
	case Load:
		r.Value = word.Load()
	case Swap:
		r.Value = word.Swap(o.Arg)
	case Add:
		r.Value = word.Add(o.Arg) - o.Arg
	case CompareAndSwap:
		r.Value = compareAndSwap(word, o.Old, o.Arg)
	}
	return r, nil
}

// compareAndSwap stores value if the word equals old, and returns the word's previous value in either case.
func compareAndSwap(word *atomic.Uint64, old, value uint64) uint64 {
	for {
		current := word.Load()
		if current != old {
			return current
		}
		if word.CompareAndSwap(old, value) {
			return current
		}
	}
}

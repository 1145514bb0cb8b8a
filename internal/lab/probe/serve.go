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
	debug.SetPanicOnFault(true)
	var s server
	for commands, results := json.NewDecoder(in), json.NewEncoder(out); commands.More(); {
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

type server struct{ *mem.Region }

func (s *server) answer(o Command) (r Result) {
	defer func() { // report a memory fault (SIGBUS) as Result.Lost and keep running (PROBE2)
		p := recover()
		if _, r.Lost = p.(interface{ Addr() uintptr }); p != nil && !r.Lost {
			panic(p)
		}
	}()
	began := time.Now()
	r, err := s.do(o)
	if r.Took = time.Since(began); err != nil {
		r.Failure = err.Error()
	}
	return r
}

func (s *server) do(o Command) (r Result, err error) {
	switch {
	case o.Verb == open:
		if s.Region, err = mem.Open(context.Background(), o.Address.String(), 0); err == nil {
			err = s.Explicit()
		}
		return r, err
	case s.Region == nil:
		return r, fmt.Errorf("%q must precede %q", open, o.Verb)
	case o.Address == 0: // only the verbs for a single word have an address; the others are measurements
		return s.measure(o)
	}
	p, err := mem.At[atomic.Uint64](s.Region, uint64(o.Address-s.Address()))
	if err != nil {
		return r, err
	}
	switch word := p.Get(); o.Verb {
	case Load:
		r.Value = word.Load()
	case Swap:
		r.Value = word.Swap(o.Arg)
	case Add:
		r.Value = word.Add(o.Arg) - o.Arg
	case CompareAndSwap:
		for r.Value = word.Load(); r.Value == o.Old && !word.CompareAndSwap(o.Old, o.Arg); {
			r.Value = word.Load()
		}
	}
	return r, nil
}

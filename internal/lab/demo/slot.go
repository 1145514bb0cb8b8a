package demo

import (
	"context"
	"math/rand/v2"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	meanInterval = 3 * time.Second        // between the turns of one slot
	retryPause   = 200 * time.Millisecond // after a failure, when a slot is being finished

	// The chances of a turn. An empty slot is refilled three times as readily as a full one is freed, so three in four are full.
	writeChance    = 0.20
	freeChance     = 0.06
	allocateChance = 3 * freeChance
)

// action is what a turn does after it has read its slot.
type action int

const (
	readOnly action = iota
	allocate
	write
	free
)

// change is a request that gives a slot another value.
type change struct {
	action action
	value  uint64
	size   uint64 // of an allocation
}

// slot is a name and the block that has it. One goroutine at a time uses a slot.
type slot struct {
	demo    *Demo
	name    string
	subject string
	company message.CompanyID

	value      uint64       // as last read or acknowledged
	version    uint64       // the highest that was ever sent, so that a version identifies its write
	generation uint64       // of the company, when the slot's block was last seen
	doubt      *change      // nil unless a change is in doubt
	calls      []history.Op // since the value was last certain
	own        ownership
}

// run takes turns until the demo is stopped, and then finishes the slot.
func (s *slot) run(ctx context.Context) {
	for s.demo.sleep(rand.N(2 * meanInterval)) {
		s.demo.whenAllowed(func() { s.advance(ctx, s.randomAction()) })
	}
	s.finish(ctx)
	wait.Signal(s.demo.progress)
}

func (s *slot) randomAction() action {
	chance := rand.Float64()
	switch {
	case s.value == absent && chance < allocateChance:
		return allocate
	case s.value == blank:
		return write
	case !isVersion(s.value): // another client's data stays for the user to see, until the demo stops
		return readOnly
	case chance < writeChance:
		return write
	case chance < writeChance+freeChance:
		return free
	}
	return readOnly
}

// advance takes a turn. After an allocation it takes a second one, which writes the new block. The next turn deals with any failure.
func (s *slot) advance(ctx context.Context, a action) {
	s.turn(ctx, a)
	if a == allocate && s.value == blank {
		s.turn(ctx, write)
	}
}

func (s *slot) turn(ctx context.Context, a action) {
	ctx = client.WithRestoreFence(ctx) // ties the turn's requests to the allocation that its lookup finds (DEMO1)
	seen, _, err := s.inspect(ctx)
	if err != nil {
		return
	}

	// The action was chosen before the slot was read, and may no longer suit it.
	writable := s.value == blank || isVersion(s.value)
	switch {
	case s.doubt != nil:
		_ = s.send(ctx, *s.doubt, seen)
	case a == allocate && s.value == absent && !seen.nameTaken:
		_ = s.send(ctx, change{action: allocate, value: blank, size: randomSize()}, seen)
	case a == write && writable:
		s.version++
		_ = s.send(ctx, change{action: write, value: s.version}, seen)
	case a == free && writable:
		_ = s.send(ctx, change{action: free, value: absent}, seen)
	}
}

// finish reads the block back and frees it. It retries until that is done or ctx ends (DEMO5).
func (s *slot) finish(ctx context.Context) {
	counted := false
	for ctx.Err() == nil {
		turn := client.WithRestoreFence(ctx)
		seen, lost, err := s.inspect(turn)
		if err != nil {
			wait.Sleep(ctx, retryPause)
			continue
		}

		if !counted {
			counted = true
			s.countReadBack(lost)
		}

		switch {
		case s.doubt != nil:
			err = s.send(turn, *s.doubt, seen)
		case s.value != absent:
			err = s.send(turn, change{action: free, value: absent}, seen)
		default:
			return
		}
		if err != nil {
			wait.Sleep(ctx, retryPause)
		} else if s.value == absent {
			return
		}
	}
}

// countReadBack adds the slot's last read to the report. lost says whether that read has revealed a loss.
func (s *slot) countReadBack(lost bool) {
	holdsOwnData := s.value != absent && s.value != foreign
	s.demo.note(func(r *Report) {
		if lost {
			r.Checked++
		} else if holdsOwnData {
			r.Checked++
			r.Intact++
		}
	})
}

// send makes a change to the slot that was seen, and records its outcome.
func (s *slot) send(ctx context.Context, c change, seen view) error {
	var address message.Addr // of a new block
	call := s.stamp()
	err := s.demo.timed(s, func() (err error) {
		address, err = s.request(ctx, c, seen)
		return err
	})
	if err != nil {
		s.demo.note(func(r *Report) { r.LastError = err })
	}

	switch {
	case err == nil:
		s.doubt = nil
		s.calls = append(s.calls, history.Op{Do: history.Write, Arg: c.value, Call: call, Return: call + 1})
		s.acknowledged(c, address)
	case isRefusal(err):
		s.doubt = nil // an earlier attempt may have caused the refusal, so that attempt stays in calls until the next read
	case s.doubt == nil:
		s.doubt = &c
		s.calls = append(s.calls, history.Op{Do: history.Write, Arg: c.value, Call: call, Return: history.Forever, Unknown: true})
		if c.action == allocate {
			s.own.expect(s.company, 0, c.size)
		}
	}
	return err
}

// request sends a change to the cluster. For an allocation, it returns the address.
func (s *slot) request(ctx context.Context, c change, seen view) (message.Addr, error) {
	if c.action == allocate {
		a, err := s.demo.heap.MallocIn(ctx, s.company, c.size, s.name)
		return a.Address, err
	}

	do := client.TxChange{Kind: client.TxFree, Address: seen.address}
	if c.action == write {
		do.Kind = client.TxWrite
		do.Data = text(s.subject, c.value, uint64(len(seen.contents)))
	}
	_, _, err := s.demo.heap.Transact(ctx, client.Transaction{
		If: []client.TxCheck{{Address: seen.address, Data: seen.contents}}, // DEMO2
		Do: []client.TxChange{do},
	})
	return 0, err
}

// acknowledged records a change that has succeeded.
func (s *slot) acknowledged(c change, address message.Addr) {
	s.setValue(c.value)
	if c.action == allocate {
		s.own.expect(s.company, address, c.size)
	}

	s.demo.note(func(r *Report) {
		switch c.action {
		case allocate:
			r.Allocations++
		case write:
			r.Writes++
		case free:
			r.Frees++
		}
	})
	wait.Signal(s.demo.progress)
}

func (s *slot) setValue(value uint64) {
	s.value = value
	s.demo.noteValue(s)
}

// isRefusal reports whether an error says that its request had no effect.
func isRefusal(err error) bool {
	switch message.CodeOf(err) {
	case message.Conflict, message.NotAllocated, message.AlreadyFree, message.Taken, message.OutOfMemory:
		return true
	}
	return false
}

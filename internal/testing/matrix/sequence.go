package matrix

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/memnet"
)

// family groups the operations that tend to affect each other.
type family int

const (
	fixedOnly family = iota // no sequence uses it, because it differs from another operation only by its world
	outages
	members
	backups
	resources
)

// sequence performs three to six operations. Most are of one family, because many bugs need several related steps.
func sequence(r *run) {
	focus := oneOf(r.dice, outages, members, members, backups, backups, resources)
	last := ""               // the name of the previous operation
	if r.dice.IntN(3) == 0 { // start from a restored cluster, which behaves differently from a new one ever after
		r.restore(r.snapshot())
	}

	rare := r.dice.Uint64N(3) // the round that performs world.madeFor, the operation whose requirements the world was drawn to meet
	for i := range 3 + r.dice.Uint64N(4) {
		// Each round has a new generator, because how many numbers the previous round has drawn depends on timing.
		r.dice = rand.New(rand.NewPCG(r.cfg.Seed, 1+i))
		anyFamily := r.dice.IntN(3) == 0
		op := r.drawOperation(func(op Operation) bool { return op.Name != last && (anyFamily || op.family == focus) })
		if i == rare && r.world.madeFor.suits(r.directory(), len(r.Nodes)) {
			op = r.world.madeFor
		}
		last = op.Name

		if r.dice.IntN(3) == 0 {
			r.snapshot() // it must survive all that follows
		}
		disturbed := r.dice.IntN(4) == 0
		r.round(op, disturbed)
		// Sometimes check that a cluster without faults serves every request, once it has had the time to notice that they are
		// over.
		if r.dice.IntN(3) == 0 {
			resume := r.load.Pause()
			r.endFaults()
			time.Sleep(detection)
			resume()
			r.checkHealthy()
		}
		r.compareReplicas() // a later restore or Raft snapshot would erase a difference
	}
}

// drawOperation chooses one of the wanted operations that the cluster is fit for.
func (r *run) drawOperation(wanted func(Operation) bool) Operation {
	d := r.directory()
	excluded := func(op Operation) bool { return !wanted(op) || !op.suits(d, len(r.Nodes)) }
	return oneOf(r.dice, slices.DeleteFunc(Operations(), excluded)...)
}

// burst starts a burst of requests, and returns in the middle of it, so that the caller's next action meets many requests in
// flight. Most races last only milliseconds, and a steady load that was high enough to hit them would cost too much. Only
// sequences have bursts.
func (r *run) burst() {
	if r.cfg.Operation.drawn {
		length := 4 * time.Millisecond << r.dice.IntN(6)
		r.load.Burst(r.world.rate, length)
		time.Sleep(r.between(0, length))
	}
}

// step is what an operator asks of a cluster. It may run on another goroutine, and so must not use the run.
type step func(context.Context, *client.Conn) error

// command is operate for a step whose first attempt may be disrupted; see try.
func (r *run) command(what string, do step) {
	if r.try(what, do) != nil {
		r.await(what, func(ctx context.Context) error { return do(ctx, r.admin) })
	}
}

// sweep runs a step of a few messages until it succeeds. It crashes the step's client in each attempt, each time after more
// writes to the network, until the client gets through. The crashes do not use up the patience, because their number grows
// with the step's length.
func (r *run) sweep(what string, do step) {
	r.note("%s", what)
	writes := int64(0)
	for crashed := true; crashed; time.Sleep(100 * time.Millisecond) {
		r.await(what, func(ctx context.Context) (err error) {
			writes += 1 + r.dice.Int64N(2+writes/2) // the steps grow, so that a long command also gets through
			if crashed, err = r.crashClient(ctx, do, writes); crashed {
				return nil
			}
			return err
		})
	}
}

// try attempts a step once. In a sequence, another operation may overlap it, or its client may be delayed or crash.
func (r *run) try(what string, do step) (err error) {
	r.burst()
	r.result.Operations++
	r.note("%s", what)
	ctx, cancel := context.WithTimeout(r.ctx, patience)
	defer cancel()

	switch trouble := r.dice.IntN(5); {
	case !r.cfg.Operation.drawn || r.overlapping || trouble > 2: // no disruption
		err = r.beside(ctx, do, 0, func() {}) // no delay, and no other operation
	case trouble == 0: // another operation overlaps the step, and either may begin first
		// headStart is how much earlier the step begins. If it is negative, the other operation begins first. Each side sleeps
		// for its own delay, and a negative sleep returns at once.
		headStart := time.Duration(r.dice.Int64N(int64(time.Millisecond << r.dice.IntN(10))))
		headStart *= oneOf[time.Duration](r.dice, 1, 1, -1)
		err = r.beside(ctx, do, -headStart, func() { r.meanwhile(headStart) })
	case trouble == 1:
		err = r.delayClient(ctx, do)
	default:
		writes := 1 + r.dice.Int64N(8<<r.dice.IntN(6))
		_, err = r.crashClient(ctx, do, writes)
		if err != nil && r.dice.IntN(2) == 0 {
			r.pass(r.lasts()) // nobody repeats it for now, so the nodes must clean up
		}
	}
	if err != nil {
		r.note("%s: the attempt failed: %v", what, err)
	}
	return err
}

// beside starts a step in a goroutine after a delay, and calls other meanwhile. It then keeps up the background faults until the
// step ends, and returns the step's error.
func (r *run) beside(ctx context.Context, do step, delay time.Duration, other func()) error {
	conn := r.admin
	result := make(chan error, 1)
	var running sync.WaitGroup
	defer running.Wait() // also if the run ends here
	running.Go(func() {
		time.Sleep(delay)
		result <- do(ctx, conn)
	})

	other()
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(100 * time.Millisecond):
		}
		r.pass(200 * time.Millisecond)
	}
}

// meanwhile performs another operation, after a delay, while one is in progress.
func (r *run) meanwhile(delay time.Duration) {
	r.overlapping = true
	defer func() { r.overlapping = false }()
	other := r.drawOperation(func(op Operation) bool {
		takesBadSnapshot := r.incomplete && op.family == backups // withoutSnapshots sets incomplete
		return op.overlaps && !takesBadSnapshot
	})
	time.Sleep(delay)
	r.note("meanwhile: %s", other.Name)
	other.perform(r)
}

// crashClient runs a step, and kills the host of its client after a number of writes to the network.
func (r *run) crashClient(ctx context.Context, do step, writes int64) (crashed bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	host := r.Network.NewHost()
	err = r.runOn(ctx, host, do, func(n int64) {
		if n == writes {
			host.Kill()
			cancel()
		}
	})
	crashed = err != nil && errors.Is(ctx.Err(), context.Canceled)
	if crashed {
		r.fault("its client has crashed after %d writes", writes)
	}
	return crashed, err
}

// delayClient runs a step, and holds up two of its client's messages for longer than the nodes wait.
func (r *run) delayClient(ctx context.Context, do step) error {
	delays := map[int64]time.Duration{ // by the number of the write
		1 + r.dice.Int64N(16): r.lasts(),
		1 + r.dice.Int64N(64): r.lasts(),
	}
	r.fault("its client is delayed after some writes: %v", delays)
	return r.runOn(ctx, r.Network.NewHost(), do, func(n int64) { wait.Sleep(ctx, delays[n]) })
}

// runOn runs a step with a new client on the given host. After each of the step's writes to the network, it calls wrote with the
// number of that write, counted from 1.
func (r *run) runOn(ctx context.Context, host *memnet.Host, do step, wrote func(n int64)) error {
	var writes atomic.Int64
	writes.Store(math.MinInt64) // so that the writes of the handshake get negative numbers, which match no fault
	options := r.Options()
	options.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := host.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return watchedConn{c, func() { wrote(writes.Add(1)) }}, nil
	}

	conn, err := client.DialWith(ctx, r.Address(r.running()[0]), options)
	if err != nil {
		return err
	}
	defer conn.Close()
	writes.Store(0)
	return do(ctx, conn)
}

// watchedConn calls a function after each write.
type watchedConn struct {
	net.Conn
	wrote func()
}

func (c watchedConn) Write(p []byte) (int, error) {
	defer c.wrote()
	return c.Conn.Write(p)
}

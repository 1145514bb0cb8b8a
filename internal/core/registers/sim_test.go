package registers

import (
	"container/heap"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "print the log of the simulation with this seed")
	histories = flag.Uint64("histories", 500, "how many seeds to simulate")
)

// simulate runs one seed. It injects faults, heals them and waits for all operations to finish, and finally reads every register.
func simulate(seed uint64, planted variants, logging bool) (*simulation, error) {
	w := &simulation{seed: seed, planted: planted, rng: rand.New(rand.NewPCG(seed, 1)), logging: logging}
	w.chooseSwarm()
	for i := range w.swarm.replicas + 2 {
		w.join(i)
	}
	w.config = message.Registers{Epoch: 1, Replicas: w.swarm.replicas}
	for _, n := range w.nodes[:w.swarm.replicas] {
		w.config.Members = append(w.config.Members, n.mem.Self)
	}
	for _, n := range w.nodes[:w.swarm.replicas] {
		n.mem.Adopt(w.config)
	}
	w.mover = &mover{w: w, id: message.ClientID{255}}
	w.mover.reset()
	w.logf("%+v", w.swarm)
	for i := range w.swarm.clients {
		w.after(w.rng.Int64N(30), w.addClient(i+1, w.swarm.ops).work)
	}
	w.after(w.rng.Int64N(100), w.fault)
	w.after(w.rng.Int64N(100), w.mover.tick)
	w.after(1500, w.heal)
	if err := w.run(w.idle); err != nil {
		return w, err
	}
	for id := range uint64(w.swarm.registers) {
		c := w.addClient(9+int(id), 0)
		c.start(message.RegisterID{Address: id}, false)
		if err := w.run(func() bool { return len(c.running) == 0 }); err != nil {
			return w, err
		}
	}
	return w, linearizable(w.history)
}

var errStuck = errors.New("the simulation did not finish")

// run processes timers until over returns true.
func (w *simulation) run(over func() bool) error {
	for range 200_000 {
		if over() {
			return nil
		}
		h := heap.Pop(&w.queue).(timer)
		w.now = h.at
		h.do()
	}
	return errStuck
}

func (w *simulation) heal() {
	w.logf("calm")
	w.healed = true
	for _, n := range w.nodes {
		n.down = false
		if n.frozen {
			n.thaw()
		}
	}
}

func (w *simulation) idle() bool {
	if !w.healed || w.config.Next != nil || w.survivors(w.config.Members) < len(w.config.Members) {
		return false
	}
	for _, c := range w.clients {
		if c.left > 0 || len(c.running) > 0 {
			return false
		}
	}
	return true
}

func replayLog(seed uint64, planted variants) string {
	w, err := simulate(seed, planted, true)
	return fmt.Sprintf("%s\nhistory:\n%s%v", strings.Join(w.log, "\n"), formatHistory(w.history), err)
}

// Every history of the correct protocol is linearizable, and all operations finish once the faults stop.
func TestSimulation(t *testing.T) {
	slow.Skip(t)
	if *seedFlag != 0 {
		t.Log(replayLog(*seedFlag, 0))
	}
	simulateSeeds(t, *histories)
}

func simulateSeeds(t *testing.T, count uint64) {
	var hash uint64
	var ops int
	for seed := range count {
		w, err := simulate(seed, 0, false)
		if err != nil {
			t.Fatalf("seed %d: %v; again with -seed %d\n%s", seed, err, seed, replayLog(seed, 0))
		}
		hash ^= w.hash
		ops += len(w.history)
	}
	t.Logf("%d histories, %d operations, trace %016x", count, ops, hash)
}

// A run depends only on its seed.
func TestSimulationReplays(t *testing.T) {
	for seed := range uint64(20) {
		a, _ := simulate(seed, 0, false)
		b, _ := simulate(seed, 0, true)
		if a.hash != b.hash || formatHistory(a.history) != formatHistory(b.history) {
			t.Errorf("seed %d: traces %016x and %016x", seed, a.hash, b.hash)
		}
	}
}

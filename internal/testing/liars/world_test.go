package liars

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// Config selects a history.
type Config struct {
	Seed    uint64
	Without signed.Rule // a rule of the protocol to disable, so that a test can show that it is needed
	Tell    bool        // record a trace in Result.Story
}

// Result is the verdict on a history.
type Result struct {
	Config     Config
	Err        error // the first violated invariant
	Story      []string
	Operations int // of honest clients
	Lies       int // replies of Byzantine replicas
	Convicted  int // pieces of evidence against liars
	Left       int // writes of the Byzantine client that took effect after its key was revoked
}

const (
	spares           = 3              // nodes that hold no registers at first
	registers        = 2              // the number of registers in use
	busyTime         = 600            // ticks during which operations and faults start
	resendIn         = 120            // ticks after which a client repeats a request
	operationTimeout = 100 * resendIn // time limit of an operation (LIARS4)
)

// key is a fake Ed25519 key. Anyone who has it can sign, so the adversary is given only its own keys.
type key message.PublicKey

func (k key) Public() message.PublicKey { return message.PublicKey(k) }

func (k key) Sign(d signed.Digest) (s signed.Signature) {
	n := copy(s[:], d[:])
	copy(s[n:], k[:])
	return s
}

func verify(k message.PublicKey, d signed.Digest, s signed.Signature) bool {
	return key(k).Sign(d) == s
}

// world is the state of one simulated history.
type world struct {
	Result
	rng    *rand.Rand
	now    int // in ticks
	events int // counts scheduled events and nonces, which makes values and nonces unique
	queue  Queue

	directory *directory.State
	trust     *signed.Trust // the newest membership and keys; replicas and clients may have older ones
	moves     int           // membership changes started
	replicas  []*replica    // by node
	adversary adversary
	history   recorder
}

// Run simulates one history.
func Run(cfg Config) Result {
	w := &world{Result: Result{Config: cfg}, rng: rand.New(rand.NewPCG(cfg.Seed, 0x6c69617273))} // "liars" in ASCII
	w.history.numbers = map[value]uint64{}
	sizes := []int{signed.MinReplicas, signed.MinReplicas, signed.MaxReplicas} // two histories in three use the small cluster
	w.createCluster(sizes[w.rng.IntN(len(sizes))])

	// Schedule the honest clients, the attacks, the restarts and perhaps a membership change.
	clients := make([]*client, 2+w.rng.IntN(3))
	for i := range clients {
		clients[i] = &client{
			w:      w,
			name:   fmt.Sprint("client ", i),
			key:    w.writer(),
			writes: i == 0 || w.chance(40),
			left:   3 + w.rng.IntN(6),
		}
		w.after(w.rng.IntN(busyTime/4), clients[i].next)
	}

	w.adversary.begin(w)
	for range w.rng.IntN(3) {
		w.after(w.rng.IntN(busyTime), w.restart)
	}
	if w.chance(35) {
		w.after(w.rng.IntN(busyTime), w.move)
	}

	// Run all that. Then test the revocation of the Byzantine client's key, and check the whole history.
	w.play()
	w.adversary.end(&client{w: w, name: "the last client", key: w.writer()})
	if w.Err == nil {
		w.Err = w.history.check()
	}
	return w.Result
}

// createCluster creates a cluster with n register replicas, and chooses the Byzantine ones.
func (w *world) createCluster(n int) {
	settings := message.Settings{
		Cluster:          "liars",
		Version:          message.LatestFormat,
		Nodes:            n,
		Replicas:         1,
		Companies:        1,
		RegisterReplicas: n,
		Signed:           true,
	}
	d := ring.Plan(settings, nil)
	for id := range message.NodeID(n + spares) {
		// The first byte of a key is 1 for a replica and 2 for a writer, so that they never collide.
		r := &replica{w: w, self: message.Member{Node: id}, key: key{0: 1, 1: byte(id)}}
		w.replicas = append(w.replicas, r)
		if int(id) >= n { // a spare node, which the plan does not have
			d.Nodes = append(d.Nodes, message.Node{ID: id})
			d.Signers = append(d.Signers, message.Signer{Member: r.self})
		}
		d.Signers[id].Key = r.key.Public() // Signers lists the replicas' public keys
	}

	w.directory = directory.New(d)
	for _, i := range w.rng.Perm(n)[:signed.MaxFaulty(n)] {
		w.replicas[i].lies = true
		w.trace("replica %d lies", i)
	}
}

// decide applies a change to the directory, and reports whether it succeeded. value is the message's Value: the kind of change
// for REGKEY, and the epoch for REGDONE. Replicas learn of a new key at once, and of other changes after individual delays.
func (w *world) decide(op message.Op, value uint64, payload any) bool {
	m := message.New(op)
	m.Value = value
	m.Data = message.JSON(payload)
	batch := &message.Batch{Messages: []*message.Message{m}}
	applied := w.directory.Apply(w.directory.Index()+1, batch)
	done := applied.Results[0].Code == message.Done

	w.trust = signed.NewTrust(w.directory.Current(), verify)
	w.trust.Without = w.Config.Without
	for _, r := range w.replicas {
		if op == message.REGKEY && value == message.KeyRegister {
			r.learn()
		} else {
			w.after(w.rng.IntN(resendIn), r.learn)
		}
	}
	return done
}

// writer creates a writer's key and registers it in the directory.
func (w *world) writer() key {
	k := key{0: 2, 1: byte(w.directory.Index()), 2: byte(w.rng.Uint32())} // the log index differs for each key
	w.decide(message.REGKEY, message.KeyRegister, message.Writer{Key: k.Public()})
	return k
}

// restart restarts some of the replicas. That changes nothing, unless the rule that they keep their promises is disabled.
func (w *world) restart() {
	for _, r := range w.replicas {
		if w.chance(60) {
			w.trace("replica %s restarts", r.self)
			if w.Config.Without == signed.KeepPromises {
				clear(r.promises[:])
			}
		}
	}
}

// move replaces some members by spare nodes.
func (w *world) move() {
	// Shuffle the original members, and overwrite the first few with spares.
	n := w.trust.Registers.Replicas
	nodes := make([]message.NodeID, n)
	for i, place := range w.rng.Perm(n) {
		nodes[i] = message.NodeID(place)
	}
	for i := range 1 + w.rng.IntN(spares) {
		nodes[i] = message.NodeID(n + i)
	}

	slices.Sort(nodes)
	w.moves++
	w.decide(message.REGCHANGE, 0, nodes)
	w.trace("registers move to nodes %v in epoch %d", nodes, w.trust.Registers.Epoch)
	w.copyFrom(0)
}

// copyFrom copies the registers from the given number onwards, and then completes the membership change.
func (w *world) copyFrom(number int) {
	if number == registers {
		w.decide(message.REGDONE, w.trust.Registers.Epoch, nil)
		w.trace("the move completes in epoch %d", w.trust.Registers.Epoch)
		return
	}
	c := &client{w: w, name: "the mover"}
	// A copy is an operation that reads a register from its old replicas, and stores it on its new ones.
	c.run(signed.NewCopy(w.trust, idOf(number), w.nonce()), func(signed.Record) { w.copyFrom(number + 1) })
}

func idOf(number int) message.RegisterID { return message.RegisterID{Address: uint64(number)} }

// register picks a register. It usually picks the first, so that operations conflict.
func (w *world) register() int {
	if w.chance(80) {
		return 0
	}
	return 1
}

func (w *world) chance(percent int) bool { return w.rng.IntN(100) < percent }

// nonce returns a nonce that is unique in this history.
func (w *world) nonce() (n signed.Nonce) {
	w.events++
	copy(n[:], fmt.Sprint(w.events))
	return n
}

// after schedules do to run after the given number of ticks.
func (w *world) after(ticks int, do func()) {
	w.events++
	w.queue.Push(int64(w.now+ticks), do)
}

// deliver delivers a message promptly (68%), late (20%), twice (3%) or never (9%).
func (w *world) deliver(arrive func()) {
	luck := w.rng.IntN(100)
	switch {
	case luck < 68:
		w.after(1+w.rng.IntN(3), arrive)
	case luck < 88:
		w.after(10+w.rng.IntN(resendIn), arrive)
	case luck < 91:
		w.after(1+w.rng.IntN(3), arrive)
		w.after(w.rng.IntN(2*resendIn), arrive)
	}
}

// play runs events until none remain or a check fails.
func (w *world) play() {
	for len(w.queue) > 0 && w.Err == nil {
		at, do := w.queue.Pop()
		w.now = int(at)
		do()
	}
}

func (w *world) fail(format string, args ...any) {
	if w.Err == nil {
		w.Err = fmt.Errorf(format, args...)
	}
}

func (w *world) trace(format string, args ...any) {
	if w.Config.Tell {
		w.Story = append(w.Story, fmt.Sprintf("%5d  ", w.now)+fmt.Sprintf(format, args...))
	}
}

// checkEvidence checks LIARS5 for one piece of evidence, and reports whether the evidence convicts a replica.
func (w *world) checkEvidence(e signed.Evidence) bool {
	offense, err := w.trust.Convicts(&e) // an error means that the evidence proves nothing
	if err == nil && !w.replicas[e.Member.Node].lies {
		w.fail("LIARS5: the evidence convicts honest replica %s: %s", e.Member, offense)
	}
	return err == nil
}

package quorum

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/fault"
	"dmalloc/internal/core/register"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/core/signed"
	"dmalloc/internal/server/quorum/disk"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Asker sends a request to a node and waits for the answer. The node's transport has it.
type Asker interface {
	Ask(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)
}

// Config is what a Keeper needs.
type Config struct {
	Self      message.Member
	Cluster   string
	Dir       string
	Known     bool              // the node has kept registers before: their files must be there
	Registers message.Registers // the configuration known without the files
	Ask       Asker
	Refresh   func(ctx context.Context) // asks the directory, and then calls Learn; may be nil
	Log       *slog.Logger
	Synced    func(took time.Duration) // of each fsync; may be nil
	Disk      disk.Disk                // asked before the files are changed; nil: always well
	Together  func(func())             // runs a function that answers many puts; nil: just run it
	Gap       *stall.Watch             // knows when this process stood still: puts that waited for the disk before are refused; nil: never
	Signing   *Signing                 // nil: registers are not signed
}

// Keeper is a node's part of the registers. All its methods may be called at once.
type Keeper struct {
	cfg     Config
	store   *disk.Store
	stores  []*disk.Store // all: also that of signs
	signing *signingState // nil: registers are not signed
	liar    liar

	// mu orders what is judged against what is adopted (QUORUM2): a put is judged and queued under its read
	// side, a configuration adopted and queued under its write side.
	mu      sync.RWMutex
	replica register.Replica
	place   *ring.Placement

	durableEpoch   atomic.Uint64 // the newest epoch that is on the disk
	directoryEpoch atomic.Uint64 // the newest epoch that the directory itself has told this node
	refreshing     atomic.Bool   // the directory is being asked for a client's sake
	counts         counts
	sweep          chan struct{} // one slot: registers of other members' shards are to be forgotten
	retrySave      chan struct{} // one slot: the configuration could not be kept
	failed         chan error    // one slot

	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

type counts struct {
	oneRound, twoRounds     atomic.Uint64 // reads, as clients report them
	stale, caughtUp, copied atomic.Uint64
	deleted, exchanges      atomic.Uint64
}

const configBlob = "registers" // of the configuration in the store

// Open reads the files and serves from then on.
func Open(cfg Config) (*Keeper, error) {
	k := &Keeper{cfg: cfg, sweep: make(chan struct{}, 1), retrySave: make(chan struct{}, 1), failed: make(chan error, 1)}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	if err := k.openStores(); err != nil {
		_ = k.Close() // the reason to give is why they were not opened
		return nil, err
	}
	config := cfg.Registers
	if b := k.store.Kept(configBlob); b != nil {
		var stored message.Registers
		if err := json.Unmarshal(b, &stored); err != nil {
			_ = k.Close()
			return nil, message.Errorf(message.Corrupt, "the register configuration in %s is not valid JSON (%v); restart the node with `revive %s --wipe`", cfg.Dir, err, cfg.Self.Node)
		}
		k.durableEpoch.Store(stored.Epoch)
		if stored.Epoch >= config.Epoch {
			config = stored
		}
	}
	k.replica = register.Replica{Self: cfg.Self}
	k.adopt(config, func(error) {})
	k.tasks.Go(k.catchUp)
	k.tasks.Go(k.sweeper)
	if k.signing != nil {
		k.tasks.Go(k.audit)
	}
	return k, nil
}

// openStores opens the files of the registers and, where they are signed, those of the promises.
func (k *Keeper) openStores() (err error) {
	if k.store, err = k.openStore(k.cfg.Dir); err != nil || k.cfg.Signing == nil {
		return err
	}
	k.signing = &signingState{Signing: *k.cfg.Signing, toAudit: make(chan message.RegisterID, 1), pending: map[message.RegisterID]*pendingPromises{}}
	k.LearnKeys(k.signing.Directory)
	if b := k.store.Kept(evidenceBlob); b != nil {
		if err := json.Unmarshal(b, &k.signing.evidence); err != nil {
			return message.Errorf(message.Corrupt, "cannot read the evidence against lying nodes in %s (%v); restart the node with `revive %s --wipe`", k.cfg.Dir, err, k.cfg.Self.Node)
		}
	}
	k.signing.promises, err = k.openStore(k.cfg.Dir + "-promised")
	return err
}

func (k *Keeper) openStore(dir string) (*disk.Store, error) {
	cfg := &k.cfg
	s, err := disk.Open(dir, disk.Identity{Cluster: cfg.Cluster, Node: cfg.Self.Node, Incarnation: cfg.Self.Incarnation}, disk.Options{
		Shards: ring.Shards, Shard: ring.Shard, Known: cfg.Known, Log: cfg.Log, Disk: cfg.Disk, Together: cfg.Together, Gap: cfg.Gap,
		Synced: func(d time.Duration, _ int) {
			if cfg.Synced != nil {
				cfg.Synced(d)
			}
		},
	})
	if err != nil {
		return nil, err
	}
	k.stores = append(k.stores, s)
	k.tasks.Go(func() {
		select {
		case err := <-s.Failed():
			select {
			case k.failed <- err:
			default: // the other store has failed first
			}
		case <-k.ctx.Done():
		}
	})
	return s, nil
}

// Close ends all tasks and closes the files.
func (k *Keeper) Close() (err error) {
	k.cancel()
	k.tasks.Wait()
	for _, s := range k.stores {
		err = errors.Join(err, s.Close())
	}
	return err
}

// Failed gives the reason for which nothing more can be kept, when there is one.
func (k *Keeper) Failed() <-chan error { return k.failed }

// Registers is the configuration by which the Keeper answers.
func (k *Keeper) Registers() message.Registers {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.replica.Config
}

func (k *Keeper) placement() *ring.Placement {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.place
}

// Learn takes in a configuration of the directory, if it is newer than the one known.
func (k *Keeper) Learn(c message.Registers) {
	for old := k.directoryEpoch.Load(); old < c.Epoch && !k.directoryEpoch.CompareAndSwap(old, c.Epoch); old = k.directoryEpoch.Load() {
	}
	k.adopt(c, func(error) {})
	k.wakeSweeper()
}

// poke has the sweeper look whether there is something to forget.
func (k *Keeper) wakeSweeper() {
	wait.Signal(k.sweep)
}

// adopt takes a newer configuration in and calls done when the one that is then known is on the disk.
func (k *Keeper) adopt(c message.Registers, done func(error)) {
	k.mu.Lock()
	if k.replica.Adopt(c) {
		k.place = ring.Place(k.replica.Config)
	}
	epoch := k.replica.Config.Epoch
	if k.durableEpoch.Load() >= epoch {
		k.mu.Unlock()
		done(nil)
		return
	}
	defer k.mu.Unlock()
	// Queued even if the same epoch is on its way: its place in the queue is what QUORUM2 needs. Keep calls
	// back under this lock only to refuse.
	k.store.Keep(configBlob, message.JSON(k.replica.Config), func(err error) {
		if err == nil {
			for old := k.durableEpoch.Load(); old < epoch && !k.durableEpoch.CompareAndSwap(old, epoch); old = k.durableEpoch.Load() {
			}
			k.wakeSweeper()
		} else if k.ctx.Err() == nil {
			k.cfg.Log.Warn("saving the register configuration failed", "epoch", epoch, "error", err)
			wait.Signal(k.retrySave)
		}
		done(err)
	})
}

// Handle answers an op of registers.
func (k *Keeper) Handle(m *message.Message, reply func(*message.Message)) {
	if !message.Space(m.Company).Valid() || m.Company > 255 {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("unknown register space %d", m.Company)))
		return
	}
	if err := k.checkProtocol(m); err != nil {
		reply(m.Fail(err))
		return
	}
	if k.liar.mode() == fault.Silent && m.Op != message.REGLIARS {
		return
	}
	switch m.Op {
	case message.REGSHOW, message.REGPERMIT, message.REGSTORE:
		k.handleSigned(m, reply)
	case message.REGLIARS:
		k.handleLiars(m, reply)
	case message.REGTAG, message.REGGET:
		k.counts.oneRound.Add(m.Seq)
		k.counts.twoRounds.Add(m.Low)
		k.handleGet(m, reply)
	case message.REGPUT:
		k.handlePut(m, reply)
	case message.REGCONF:
		k.handleConfig(m, reply)
	case message.REGLIST:
		k.handleList(m, reply)
	case message.REGDIGEST:
		a := m.Answer(message.Done, "")
		for _, sum := range k.store.Digests() {
			a.Data = binary.LittleEndian.AppendUint64(a.Data, sum)
		}
		reply(a)
	default:
		reply(m.Answer(message.Unsupported, fmt.Sprintf("%s is not a register operation", m.Op)))
	}
}

// speaks refuses the operations of plain registers where they are signed, and the other way round.
func (k *Keeper) checkProtocol(m *message.Message) error {
	switch m.Op {
	case message.REGTAG, message.REGGET, message.REGPUT:
		if k.signing != nil && (m.Op != message.REGGET || m.Term != 0) {
			return message.Errorf(message.Unsupported, "this cluster uses signed registers, but %s is for plain registers; use a client that supports signing", m.Op)
		}
	case message.REGSHOW, message.REGPERMIT, message.REGSTORE, message.REGLIARS:
		if k.signing == nil {
			return message.Errorf(message.Unsupported, "this cluster does not use signed registers; start one that does with --registers signed")
		}
	}
	return nil
}

// Count takes in how many reads a client did in one round and in two.
func (k *Keeper) Count(one, two uint64) {
	k.counts.oneRound.Add(one)
	k.counts.twoRounds.Add(two)
}

// Reads are how many reads took one round and two, as far as clients have said.
func (k *Keeper) Reads() (one, two uint64) {
	return k.counts.oneRound.Load(), k.counts.twoRounds.Load()
}

// request is a message as the protocol sees it.
func (k *Keeper) decodeRequest(m *message.Message) register.Request {
	q := register.Request{To: message.Member{Node: k.cfg.Self.Node, Incarnation: m.Index}, Register: m.Register(), Epoch: m.Term, Tag: m.Tag(), Value: m.Data, Most: m.Size}
	switch m.Op {
	case message.REGTAG:
		q.Kind = register.GetTag
	case message.REGPUT:
		q.Kind = register.Put
	default:
		q.Kind = register.Get
	}
	return q
}

// answer is a reply of the protocol as a message.
func (k *Keeper) encodeReply(m *message.Message, r register.Reply) *message.Message {
	if r.Behind {
		k.counts.stale.Add(1)
		a := m.Answer(message.Stale, fmt.Sprintf("node %s is in register epoch %d, as member %s", k.cfg.Self.Node, r.Epoch, k.cfg.Self))
		a.Term = r.Epoch
		if r.Config != nil {
			a.Data = message.JSON(r.Config)
		}
		return a
	}
	a := m.Answer(message.Done, "")
	a.Term, a.Index, a.Size, a.Data = r.Epoch, k.cfg.Self.Incarnation, r.Size, r.Value
	a.SetTag(r.Tag)
	return a
}

// get answers what is on the disk. The replica judges twice: what it shows must be of an epoch that it
// still serves after it was read.
func (k *Keeper) handleGet(m *message.Message, reply func(*message.Message)) {
	if m.Term == 0 {
		k.handleInspect(m, reply)
		return
	}
	q := k.decodeRequest(m)
	k.mu.RLock()
	verdict, epoch := k.replica.Judge(q), k.replica.Config.Epoch
	k.mu.RUnlock()
	if verdict == register.Show && k.durableEpoch.Load() < epoch {
		reply(m.Answer(message.Unavailable, "a new register configuration is being written to disk"))
		return
	}
	var have disk.Record
	if verdict == register.Show {
		var err error
		if lie := k.liar.nextLie(); lie != 0 {
			have = k.falseValue(lie, q.Register)
		} else if q.Kind == register.GetTag {
			have.Tag, have.Size, _ = k.store.Tag(q.Register)
		} else if have, _, err = k.store.Get(q.Register, int(min(m.Size, message.MaxData))); err != nil {
			reply(m.Fail(err))
			return
		}
	}
	k.mu.RLock()
	r := k.replica.Shown(q, have.Tag, uint64(have.Size), have.Value)
	k.mu.RUnlock()
	reply(k.encodeReply(m, r))
}

// look answers what is here, for a person: it is no part of a quorum.
func (k *Keeper) handleInspect(m *message.Message, reply func(*message.Message)) {
	id, place := m.Register(), k.placement()
	if !place.Holds(ring.Shard(id), k.cfg.Self) {
		reply(m.Answer(message.NotWritten, fmt.Sprintf("node %s is not a replica of %s; its replicas are %s", k.cfg.Self.Node, id, formatGroups(place.Groups(ring.Shard(id))))))
		return
	}
	have, found, err := k.store.Get(id, message.MaxData)
	if found && err == nil && k.signing != nil {
		var r signed.Record
		r, err = signed.ParseRecord(have.Value)
		have.Size, have.Value = len(r.Value), r.Value
	}
	switch {
	case err != nil:
		reply(m.Fail(err))
	case !found:
		reply(m.Answer(message.NotWritten, fmt.Sprintf("node %s is a replica of %s but has no value for it", k.cfg.Self.Node, id)))
	default:
		a := m.Answer(message.Done, "")
		a.Size, a.Data = uint64(have.Size), have.Value
		a.SetTag(have.Tag)
		reply(a)
	}
}

func (k *Keeper) handlePut(m *message.Message, reply func(*message.Message)) {
	q := k.decodeRequest(m)
	if q.Tag.TS == 0 {
		reply(m.Answer(message.InvalidArgument, "a put requires a tag with ts of at least 1"))
		return
	}
	k.rememberOld(q.Register)
	k.mu.RLock()
	defer k.mu.RUnlock()
	if k.replica.Judge(q) != register.Store {
		reply(k.encodeReply(m, k.replica.Refused(q)))
		return
	}
	k.store.PutSince(k.cfg.Gap.Now(), q.Register, q.Tag, q.Value, func(err error) {
		if err != nil { // it may come at once, under the lock
			reply(m.Fail(err))
			return
		}
		k.mu.RLock()
		r := k.replica.Acknowledged(q)
		k.mu.RUnlock()
		r.Size = 0
		reply(k.encodeReply(m, r))
	})
}

func (k *Keeper) handleConfig(m *message.Message, reply func(*message.Message)) {
	var c message.Registers
	if len(m.Data) > 0 {
		if err := json.Unmarshal(m.Data, &c); err != nil {
			reply(m.Answer(message.InvalidArgument, "the register configuration is not valid JSON"))
			return
		}
		if err := c.Check(); err != nil {
			reply(m.Fail(err))
			return
		}
		if c.Cluster != k.cfg.Cluster {
			reply(m.Answer(message.Forbidden, fmt.Sprintf("the register configuration is for a different cluster than node %s; reconnect to the node", k.cfg.Self.Node)))
			return
		}
	}
	answer := func(err error) {
		config := k.Registers()
		if err == nil && k.durableEpoch.Load() < config.Epoch { // a newer one came meanwhile
			err = message.Errorf(message.Busy, "a newer register configuration is being written to disk")
		}
		if err != nil {
			reply(m.Fail(err))
			return
		}
		a := m.Answer(message.Done, "")
		a.Term, a.Index, a.Data = config.Epoch, k.cfg.Self.Incarnation, message.JSON(config)
		reply(a)
	}
	// Clients are not believed, nor nodes where they may lie: which registers are kept, and which are forgotten, hangs on it.
	if (m.Source == message.NoNode || k.signing != nil) && c.Epoch > k.Registers().Epoch {
		k.refreshDirectory(func() { k.adopt(message.Registers{}, answer) })
		return
	}
	k.adopt(c, answer)
}

// consult has the directory asked, because somebody says that there is a newer one, and calls then after that. While it is being asked
// already, it calls then at once.
func (k *Keeper) refreshDirectory(then func()) {
	if k.cfg.Refresh == nil || k.ctx.Err() != nil || !k.refreshing.CompareAndSwap(false, true) {
		then()
		return
	}
	k.tasks.Go(func() {
		defer k.refreshing.Store(false)
		ctx, cancel := context.WithTimeout(k.ctx, requestTimeout)
		defer cancel()
		k.cfg.Refresh(ctx)
		then()
	})
}

// registerBytes is about what the index takes for a register.
const indexBytesPerRegister = 160

// Memory is about how many bytes the registers take in memory: the index, what waits for the disk, and small values that
// were read lately.
func (k *Keeper) Memory() (bytes uint64) {
	for _, store := range k.stores {
		s := store.Stats()
		bytes += indexBytesPerRegister*uint64(s.Registers) + uint64(s.QueuedBytes) + uint64(s.RecentBytes)
	}
	return bytes
}

// Counters are the Keeper's numbers, for STATS and metrics.
func (k *Keeper) Counters() []message.Counter {
	s := k.store.Stats()
	return []message.Counter{
		{Name: "register_reads", Value: k.counts.oneRound.Load() + k.counts.twoRounds.Load()},
		{Name: "register_reads_one_round", Value: k.counts.oneRound.Load()},
		{Name: "register_reads_two_rounds", Value: k.counts.twoRounds.Load()},
		{Name: "register_requests_stale", Value: k.counts.stale.Load()},
		{Name: "registers_caught_up", Value: k.counts.caughtUp.Load()},
		{Name: "registers_copied", Value: k.counts.copied.Load()},
		{Name: "registers_forgotten", Value: k.counts.deleted.Load()},
		{Name: "register_exchanges", Value: k.counts.exchanges.Load()},
		{Name: "register_syncs", Value: uint64(s.Syncs)},
		{Name: "register_compactions", Value: uint64(s.Compactions)},
	}
}

// Gauges are numbers that also go down.
func (k *Keeper) Gauges() []message.Counter {
	s := k.store.Stats()
	return []message.Counter{
		{Name: "registers", Value: uint64(s.Registers)},
		{Name: "register_live_bytes", Value: uint64(s.LiveBytes)},
		{Name: "register_disk_bytes", Value: uint64(s.DiskBytes)},
		{Name: "register_epoch", Value: k.Registers().Epoch},
	}
}

// rewriteAfter is how long after a failure the configuration is written again.
const saveRetryDelay = time.Second

// settled says whether what this node keeps is final: the directory itself has said it, it is on the disk,
// and no change is under way that may be taken back.
func (k *Keeper) configIsFinal() bool {
	config := k.Registers()
	return len(config.Next) == 0 && k.durableEpoch.Load() >= config.Epoch && k.directoryEpoch.Load() == config.Epoch
}

// sweeper forgets the registers whose shards are kept by others now (QUORUM3).
func (k *Keeper) sweeper() {
	for {
		select {
		case <-k.ctx.Done():
			return
		case <-k.retrySave:
			select {
			case <-time.After(saveRetryDelay):
				k.adopt(message.Registers{}, func(error) {})
			case <-k.ctx.Done():
			}
			continue
		case <-k.sweep:
		}
		if !k.configIsFinal() {
			continue
		}
		for _, store := range k.stores {
			n, err := store.Forget(k.shardsToKeep)
			if err != nil {
				k.cfg.Log.Warn("deleting registers that moved to other nodes failed", "error", err)
			}
			if store == k.store {
				k.counts.deleted.Add(uint64(n))
			}
		}
	}
}

// keeps says which shards are kept. A store's writer asks where it stands: a put of a later epoch comes behind.
func (k *Keeper) shardsToKeep() func(shard int) bool {
	if !k.configIsFinal() {
		return func(int) bool { return true }
	}
	place := k.placement()
	return func(shard int) bool { return place.Holds(shard, k.cfg.Self) }
}

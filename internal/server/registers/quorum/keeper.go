package quorum

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has the Server, which is one node's replica of the registers. Handle answers requests from the store on disk, but
// only if they name the epoch of the Server's configuration. The hard part is a change of that configuration. A new one passes
// three stages, each of which has its own epoch in the Server:
//
//	stage                 its epoch              from then on
//	adopted, in memory    replica.Config.Epoch   requests of older epochs are rejected
//	saved in the store    durableEpoch           requests of this epoch are answered, and so is the REGCONF that brought it
//	seen in a directory   directoryEpoch         once it is also saved, the sweeper may delete the shards that have moved away
//
// adopt performs the first two stages. A configuration comes either from a peer (handleConfig) or from the directory (Learn), and
// only Learn sets directoryEpoch. The receiver of the Server's methods is k throughout the package.

// Transport sends a request to a node and waits for the reply. The node's transport implements it.
type Transport interface {
	Ask(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)
}

// Config configures a Server.
type Config struct {
	Self         message.Member            // this node and its incarnation
	Cluster      string                    // the cluster's ID
	Dir          string                    // the directory of the store's files
	MustExist    bool                      // the node has stored registers before, so their files must exist
	Registers    message.Registers         // the initial configuration; a stored one of the same or a later epoch wins
	Ask          Transport                 // reaches the other nodes
	Refresh      func(ctx context.Context) // fetches the directory and then calls Learn; may be nil
	Directory    func() *message.Directory // returns the node's copy; may be nil if nothing is ever restored
	Log          *slog.Logger
	Synced       func(took time.Duration) // called with the duration of each fsync; may be nil
	Moved        func(count uint64)       // called when Move makes progress; see moveProgress; may be nil
	Disk         disk.FaultInjector       // injects disk faults; may be nil
	BatchReplies func(func())             // runs a function that replies to many puts, to batch the replies; may be nil
	Stalls       *stall.Watch             // detects process stalls; puts queued before one are rejected; may be nil
	Signing      *Signing                 // nil if registers are not signed
	AwaitConfirm bool                     // serve no value until Confirm is called (QUORUM7)
	Thresholds   message.Thresholds
}

// Server is a node's register replica. Its methods are safe for concurrent use.
type Server struct {
	cfg     Config
	store   *disk.Store   // holds the registers and the configuration
	stores  []*disk.Store // store and, with signed registers, the store of promises
	signing *signingState // nil if registers are not signed
	liar    liar          // the state of the injected fault `lie`

	// mu orders puts against configuration changes (QUORUM2). A put is checked and queued under the read lock. A configuration is
	// adopted and queued under the write lock.
	mu      sync.RWMutex
	replica registers.Replica // the current configuration, and the protocol's rules for requests
	place   *ring.Placement   // the replicas of each shard, computed from that configuration

	durableEpoch   atomic.Uint64 // the newest epoch that is on disk; it lags behind replica's while adopt is saving
	directoryEpoch atomic.Uint64 // the newest epoch that Learn has got from the directory itself, not from a peer
	confirmed      atomic.Bool   // Confirm has been called, so the Server knows every earlier recovery (QUORUM7)
	refreshing     atomic.Bool   // a call of cfg.Refresh is in progress
	pausedUpTo     atomic.Uint64 // a restore has paused writes while the directory's epoch is at most this (restore.go)
	delayedUpTo    atomic.Uint64 // pausedUpTo when the pause last delayed a write
	counts         counts        // for metrics
	furthest       moveProgress  // how far Move has come
	sweep          chan struct{} // capacity 1; tells the sweeper to look for shards to delete
	retrySave      chan struct{} // capacity 1; tells the sweeper that saving the configuration failed
	failed         chan error    // capacity 1; see Failed

	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// counts holds the values that Counters reports.
type counts struct {
	oneRound  atomic.Uint64 // reads that took one round, as reported by clients
	twoRounds atomic.Uint64 // reads that took two rounds, as reported by clients
	stale     atomic.Uint64 // requests rejected with Stale
	caughtUp  atomic.Uint64 // registers that anti-entropy has fetched
	copied    atomic.Uint64 // registers that a move has copied
	deleted   atomic.Uint64 // registers deleted because their shard moved away
	exchanges atomic.Uint64 // rounds of anti-entropy
}

// ConfigBlob is the name of the store's blob that holds the configuration.
const ConfigBlob = "registers"

// Open loads the register files and starts the background tasks. The Server is then ready to handle requests.
func Open(cfg Config) (*Server, error) {
	k := &Server{
		cfg:       cfg,
		sweep:     make(chan struct{}, 1),
		retrySave: make(chan struct{}, 1),
		failed:    make(chan error, 1),
	}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	if err := k.openStores(); err != nil {
		_ = k.Close() // the open error is the one to report
		return nil, err
	}

	// Use the stored configuration, unless the given one is newer.
	config := cfg.Registers
	if b := k.store.Blob(ConfigBlob); b != nil {
		var stored message.Registers
		if err := json.Unmarshal(b, &stored); err != nil {
			_ = k.Close()
			return nil, message.Errorf(message.Corrupt,
				"the register configuration in %s is not valid JSON (%v); restart the node with `revive %s --wipe`",
				cfg.Dir, err, cfg.Self.Node)
		}
		k.durableEpoch.Store(stored.Epoch)
		if stored.Epoch >= config.Epoch {
			config = stored
		}
	}

	// The replica starts without a configuration. adopt gives it one, and saves that unless it is already on disk.
	k.replica = registers.Replica{Self: cfg.Self}
	k.adopt(config, func(error) {}) // adopt itself logs and retries a failed save

	k.tasks.Go(k.catchUp)
	k.tasks.Go(k.sweeper)
	if k.signing != nil {
		k.tasks.Go(k.audit)
	}
	return k, nil
}

// openStores opens the store of registers and, with signed registers, the store of promises.
func (k *Server) openStores() (err error) {
	k.store, err = k.openStore(k.cfg.Dir)
	if err != nil || k.cfg.Signing == nil {
		return err
	}

	k.signing = &signingState{
		Signing: *k.cfg.Signing,
		toAudit: make(chan message.RegisterID, 1),
		pending: map[message.RegisterID]*pendingPromises{},
	}
	k.LearnKeys(k.signing.Directory)
	if b := k.store.Blob(evidenceBlob); b != nil {
		if err := json.Unmarshal(b, &k.signing.evidence); err != nil {
			return message.Errorf(message.Corrupt,
				"cannot read the evidence against lying nodes in %s (%v); restart the node with `revive %s --wipe`",
				k.cfg.Dir, err, k.cfg.Self.Node)
		}
	}

	k.signing.promises, err = k.openStore(k.cfg.Dir + "-promised")
	return err
}

// openStore opens the store in dir, and forwards its failure to Failed.
func (k *Server) openStore(dir string) (*disk.Store, error) {
	cfg := &k.cfg
	identity := disk.Identity{Cluster: cfg.Cluster, Node: cfg.Self.Node, Incarnation: cfg.Self.Incarnation}
	s, err := disk.Open(dir, identity, disk.Options{
		Shards:       ring.Shards,
		Shard:        ring.Shard,
		MustExist:    cfg.MustExist,
		Log:          cfg.Log,
		Disk:         cfg.Disk,
		BatchReplies: cfg.BatchReplies,
		Stalls:       cfg.Stalls,
		SegmentSize:  int64(cfg.Thresholds.SegmentBytes),
		MinDead:      int64(cfg.Thresholds.SegmentBytes),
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
			default: // the other store failed first
			}
		case <-k.ctx.Done():
		}
	})
	return s, nil
}

// Close stops the background tasks and closes the stores.
func (k *Server) Close() (err error) {
	k.cancel()
	k.tasks.Wait()
	for _, s := range k.stores {
		err = errors.Join(err, s.Close())
	}
	return err
}

// Failed returns a channel that receives the error when a store fails permanently.
func (k *Server) Failed() <-chan error { return k.failed }

// Registers returns the Server's current configuration.
func (k *Server) Registers() message.Registers {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.replica.Config
}

func (k *Server) placement() *ring.Placement {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.place
}

// Learn adopts a configuration from the directory, if it is newer than the current one. Only a configuration that was passed to
// Learn can cause registers to be deleted.
func (k *Server) Learn(c message.Registers) {
	raiseEpoch(&k.directoryEpoch, c.Epoch)
	k.adopt(c, func(error) {}) // adopt itself logs and retries a failed save
	k.wakeSweeper()
}

// raiseEpoch sets current to epoch, unless it is already at least that high.
func raiseEpoch(current *atomic.Uint64, epoch uint64) {
	for {
		old := current.Load()
		if old >= epoch || current.CompareAndSwap(old, epoch) {
			return
		}
	}
}

// wakeSweeper makes the sweeper check for shards to delete.
func (k *Server) wakeSweeper() {
	wait.Signal(k.sweep)
}

// adopt switches to c if it is newer than the current configuration. In either case, it calls done once the resulting
// configuration is durable, or with the error of saving it. Passing the zero configuration therefore only makes the current one
// durable. With an error, done may run while k.mu is held.
func (k *Server) adopt(c message.Registers, done func(error)) {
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

	// Queue the write even if the same epoch is already queued, because QUORUM2 depends on the position in the queue. The store
	// runs the callback synchronously, with k.mu held, only when it rejects the write.
	save := k.store.PutBlob
	if k.mustDiscard() {
		save = k.store.Reset // also deletes all registers, because a recovery has left this node out (QUORUM8)
	}
	save(ConfigBlob, message.JSON(k.replica.Config), func(err error) {
		if err == nil {
			raiseEpoch(&k.durableEpoch, epoch)
			k.wakeSweeper()
		} else if k.ctx.Err() == nil {
			k.cfg.Log.Warn("saving the register configuration failed", "epoch", epoch, "error", err)
			wait.Signal(k.retrySave)
		}
		done(err)
	})
}

// Handle serves a register request. It may call reply after it returns, from another goroutine. It does not reply at all if the
// injected fault Silent applies.
func (k *Server) Handle(m *message.Message, reply func(*message.Message)) {
	// A register is identified by a space and a number, and a request has the space in its field Company. A Space is one byte, so
	// the conversion alone would hide a larger number.
	if !message.Space(m.Company).Valid() || m.Company > 255 {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("unknown register space %d", m.Company)))
		return
	}
	// checkCurrent refuses requests for values until Confirm is called.
	if err := cmp.Or(k.checkProtocol(m), k.checkCurrent(m)); err != nil {
		reply(m.Fail(err))
		return
	}

	if k.liar.mode() == faults.Silent && m.Op != message.REGLIARS { // an injected fault
		return
	}

	if m.Op == message.REGGET || m.Op == message.REGLIST {
		raiseEpoch(&k.pausedUpTo, m.RegisterPause()) // before anything is read (QUORUM9)
	}

	switch m.Op {
	case message.REGSHOW, message.REGPERMIT, message.REGSTORE:
		k.handleSigned(m, reply)
	case message.REGLIARS:
		k.handleLiars(m, reply)
	case message.REGTAG, message.REGGET:
		k.RecordReads(m.ReadCounts()) // statistics that the client sends along with its requests
		k.handleGet(m, reply)
	case message.REGPUT:
		k.handlePut(m, reply)
	case message.REGCONF:
		k.handleConfig(m, reply)
	case message.REGLIST:
		k.handleList(m, reply)
	case message.REGDIGEST:
		k.handleDigest(m, reply)
	default:
		reply(m.Answer(message.Unsupported, fmt.Sprintf("%s is not a register operation", m.Op)))
	}
}

// handleDigest serves REGDIGEST, which returns the digest of every shard for anti-entropy.
func (k *Server) handleDigest(m *message.Message, reply func(*message.Message)) {
	a := m.Answer(message.Done, "")
	for _, sum := range k.store.Digests() {
		a.Data = binary.LittleEndian.AppendUint64(a.Data, sum)
	}
	reply(a)
}

// checkProtocol rejects plain operations in a cluster with signed registers, and vice versa. A REGGET with epoch 0 only inspects
// the replica, and is allowed in both.
func (k *Server) checkProtocol(m *message.Message) error {
	switch m.Op {
	case message.REGTAG, message.REGGET, message.REGPUT:
		if k.signing == nil {
			return nil
		}
		inspects := m.Op == message.REGGET && m.RegisterEpoch() == 0
		if !inspects {
			return message.Errorf(message.Unsupported,
				"this cluster uses signed registers, but %s is for plain registers; use a client that supports signing", m.Op)
		}
	case message.REGSHOW, message.REGPERMIT, message.REGSTORE, message.REGLIARS:
		if k.signing == nil {
			return message.Errorf(message.Unsupported,
				"this cluster does not use signed registers; start one that does with --registers signed")
		}
	}
	return nil
}

// RecordReads records a client's report of how many of its reads took one round and how many took two.
func (k *Server) RecordReads(one, two uint64) {
	k.counts.oneRound.Add(one)
	k.counts.twoRounds.Add(two)
}

// Reads returns the numbers of one-round and two-round reads that clients have reported.
func (k *Server) Reads() (one, two uint64) {
	return k.counts.oneRound.Load(), k.counts.twoRounds.Load()
}

// decodeRequest converts a message to a request of package registers.
func (k *Server) decodeRequest(m *message.Message) registers.Request {
	q := registers.Request{
		To:           message.Member{Node: k.cfg.Self.Node, Incarnation: m.Incarnation()},
		Register:     m.Register(),
		Epoch:        m.RegisterEpoch(),
		Tag:          m.Tag(),
		Value:        m.Data,
		MaxValueSize: m.Size,
	}
	switch m.Op {
	case message.REGTAG:
		q.Kind = registers.GetTag
	case message.REGPUT:
		q.Kind = registers.Put
	default:
		q.Kind = registers.Get
	}
	return q
}

// encodeReply converts a reply of package registers to the message that answers m.
func (k *Server) encodeReply(m *message.Message, r registers.Reply) *message.Message {
	if r.Rejected {
		k.counts.stale.Add(1)
		why := fmt.Sprintf("node %s is in register epoch %d, as member %s", k.cfg.Self.Node, r.Epoch, k.cfg.Self)
		a := m.Answer(message.Stale, why)
		a.SetReplica(r.Epoch, 0)
		if r.Config != nil {
			a.Data = message.JSON(r.Config)
		}
		return a
	}

	a := m.Answer(message.Done, "")
	a.SetReplica(r.Epoch, k.cfg.Self.Incarnation)
	a.Size = r.Size
	a.Data = r.Value
	a.SetTag(r.Tag)
	k.reportRestore(m, a)
	return a
}

// handleGet serves REGTAG and REGGET from durable state. It checks the epoch both before and after the read, because the replica
// must still serve the request's epoch when it replies.
func (k *Server) handleGet(m *message.Message, reply func(*message.Message)) {
	if m.RegisterEpoch() == 0 { // not part of a read; a user is looking at this replica's copy
		k.handleInspect(m, reply)
		return
	}

	q := k.decodeRequest(m)
	k.mu.RLock()
	verdict := k.replica.Decide(q) // registers.Show if the replica may serve the request, and otherwise registers.Refuse
	epoch := k.replica.Config.Epoch
	k.mu.RUnlock()
	if verdict == registers.Show && k.durableEpoch.Load() < epoch { // a replica may reply only in an epoch that is on its disk
		reply(m.Answer(message.Unavailable, "a new register configuration is being written to disk"))
		return
	}

	var have disk.Record
	if verdict == registers.Show {
		var err error
		have, err = k.readForReply(q)
		if err != nil {
			reply(m.Fail(err))
			return
		}
	}

	// ReadReply makes the second check, and builds a rejection if either has failed.
	k.mu.RLock()
	r := k.replica.ReadReply(q, have.Tag, uint64(have.Size), have.Value)
	k.mu.RUnlock()
	reply(k.encodeReply(m, r))
}

// readForReply returns the stored tag and size of a register, and its value if q asks for it. A liar returns a false record.
func (k *Server) readForReply(q registers.Request) (have disk.Record, err error) {
	if lie := k.liar.nextLie(); lie != 0 {
		return k.falseValue(lie, q.Register), nil
	}
	if q.Kind == registers.GetTag {
		have.Tag, have.Size, _ = k.store.Tag(q.Register)
		return have, nil
	}

	limit := int(min(q.MaxValueSize, message.MaxData))
	have, _, err = k.store.Get(q.Register, limit)
	return have, err
}

// handleInspect serves a REGGET with epoch 0, which lets a user see this replica's copy. The reply must not count toward a
// quorum.
func (k *Server) handleInspect(m *message.Message, reply func(*message.Message)) {
	id := m.Register()
	place := k.placement()
	if !place.HasReplica(ring.Shard(id), k.cfg.Self) {
		replicas := formatGroups(place.Groups(ring.Shard(id)))
		why := fmt.Sprintf("node %s is not a replica of %s; its replicas are %s", k.cfg.Self.Node, id, replicas)
		reply(m.Answer(message.NotWritten, why))
		return
	}

	have, found, err := k.store.Get(id, message.MaxData)
	if found && err == nil && k.signing != nil {
		// Show the value without its certificate.
		var r signed.Record
		r, err = signed.ParseRecord(have.Value)
		have.Size = len(r.Value)
		have.Value = r.Value
	}

	switch {
	case err != nil:
		reply(m.Fail(err))
	case !found:
		reply(m.Answer(message.NotWritten, fmt.Sprintf("node %s is a replica of %s but has no value for it", k.cfg.Self.Node, id)))
	default:
		a := m.Answer(message.Done, "")
		a.Size = uint64(have.Size)
		a.Data = have.Value
		a.SetTag(have.Tag)
		reply(a)
	}
}

// handlePut serves REGPUT. It replies once the value, or a newer one, is durable.
func (k *Server) handlePut(m *message.Message, reply func(*message.Message)) {
	q := k.decodeRequest(m)
	if q.Tag.TS == 0 {
		reply(m.Answer(message.InvalidArgument, "a put requires a tag with ts of at least 1"))
		return
	}

	k.rememberOld(q.Register) // only for the injected fault `lie`
	k.mu.RLock()
	defer k.mu.RUnlock()
	if k.replica.Decide(q) != registers.Store { // wrong epoch, or meant for another member
		reply(k.encodeReply(m, k.replica.Refused(q)))
		return
	}
	// After a recovery that left this node out, wait until its old registers are deleted. One of them could have a higher tag,
	// and hide this write.
	if k.mustDiscard() {
		reply(m.Fail(errDiscarding))
		return
	}

	// PutSince fails the put if the process stalls before it is written, because the client may have given up by then.
	k.store.PutSince(k.cfg.Stalls.Now(), q.Register, q.Tag, q.Value, func(err error) {
		if err != nil { // a rejection arrives synchronously, with k.mu held
			reply(m.Fail(err))
			return
		}
		k.mu.RLock()
		r := k.replica.Acknowledged(q) // checks the epoch again
		k.mu.RUnlock()
		r.Size = 0 // Acknowledged sets the size of the value, which the reply to REGPUT omits
		reply(k.encodeReply(m, r))
	})
}

// handleConfig serves REGCONF. It adopts the configuration in the request if that is newer, and replies with the replica's
// configuration once that is durable.
func (k *Server) handleConfig(m *message.Message, reply func(*message.Message)) {
	var c message.Registers // stays zero if the request only asks for the replica's configuration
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
			why := fmt.Sprintf("the register configuration is for a different cluster than node %s; reconnect to the node", k.cfg.Self.Node)
			reply(m.Answer(message.Forbidden, why))
			return
		}
	}

	// answer replies once adopt has made the configuration durable.
	answer := func(err error) {
		if err != nil { // k.mu may be held
			reply(m.Fail(err))
			return
		}
		config := k.Registers()
		if k.durableEpoch.Load() < config.Epoch { // a newer configuration arrived in the meantime
			reply(m.Fail(message.Errorf(message.Busy, "a newer register configuration is being written to disk")))
			return
		}
		a := m.Answer(message.Done, "")
		a.SetReplica(config.Epoch, k.cfg.Self.Incarnation)
		a.Data = message.JSON(config)
		reply(a)
	}

	// The configuration decides which registers are deleted, so do not accept it from a client, or from a node if nodes may lie.
	// Ask the directory instead.
	untrusted := m.Source == message.NoNode || k.signing != nil // a client's request has no source node
	if untrusted && c.Epoch > k.Registers().Epoch {
		k.refreshDirectory(func() { k.adopt(message.Registers{}, answer) }) // answer once the current configuration is durable
		return
	}
	k.adopt(c, answer)
}

// refreshDirectory fetches the directory in the background, and afterward calls its argument. It is used when a request claims
// that a newer directory exists. If a fetch is already in progress or none is possible, it calls the argument immediately.
func (k *Server) refreshDirectory(then func()) {
	possible := k.cfg.Refresh != nil && k.ctx.Err() == nil
	claimed := possible && k.refreshing.CompareAndSwap(false, true)
	if !claimed {
		then()
		return
	}

	k.tasks.Go(func() {
		defer k.refreshing.Store(false)
		ctx, cancel := wait.Within(k.ctx, requestTimeout)
		defer cancel()
		k.cfg.Refresh(ctx)
		then()
	})
}

// indexBytesPerRegister estimates the memory that one register takes in the index.
const indexBytesPerRegister = 160

// Memory estimates the memory that the registers use: the index, the queued writes, and the cache of small values.
func (k *Server) Memory() (bytes uint64) {
	for _, store := range k.stores {
		s := store.Stats()
		bytes += indexBytesPerRegister*uint64(s.Registers) + uint64(s.QueuedBytes) + uint64(s.CacheBytes)
	}
	return bytes
}

// Counters returns the Server's counters, for STATS and metrics.
func (k *Server) Counters() []message.Counter {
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

// Gauges returns the Server's metrics that can also decrease.
func (k *Server) Gauges() []message.Counter {
	s := k.store.Stats()
	return []message.Counter{
		{Name: "registers", Value: uint64(s.Registers)},
		{Name: "register_live_bytes", Value: uint64(s.LiveBytes)},
		{Name: "register_disk_bytes", Value: uint64(s.DiskBytes)},
		{Name: "register_epoch", Value: k.Registers().Epoch},
	}
}

// saveRetryDelay is the delay before a failed save of the configuration is retried.
const saveRetryDelay = time.Second

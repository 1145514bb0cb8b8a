//go:build linux

package mapd

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/programs/mapd/board"
	"dmalloc/internal/server/programs/mapd/stash"
	"dmalloc/internal/server/programs/mapd/swap"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/nonblock"
	"dmalloc/internal/sys/uffd"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

const (
	tickInterval   = 50 * time.Millisecond
	watchdogGrace  = 300 * time.Millisecond // how late a worker may be in freezing a memory
	requestTimeout = 10 * time.Second       // for a request to the cluster
	orphanTime     = time.Minute            // once its node has been gone this long, mapd makes other nodes move their pages away
	unsavedTime    = time.Hour              // how long mapd, without its node, tries to save memories that no program uses
	maxConns       = 4096                   // per listener; further connections wait
	maxPending     = 256                    // peer connections before their hello; beyond this the oldest is closed
)

// worker is the process that serves programs and peers. Its goroutines end when the process exits.
type worker struct {
	nonblock.Poller // its method Expect busy-polls briefly, to cut the latency of a message that is about to arrive

	self   message.Mapper         // this node as a member of mappings
	config atomic.Pointer[config] // the node's latest configuration
	full   atomic.Bool            // this machine is short of memory

	// The shutdown: see run.
	leaving     atomic.Bool // Config.Leave, or the input has ended: the memories must be saved and left
	outlives    atomic.Bool // Config.Outlive, until the input ends: mapd may keep running after its node has stopped
	handingOver atomic.Bool // other nodes must move their pages away from stash

	heartbeat *heartbeat // tells the supervisor when to replace this worker

	// The cluster, and the workers of other nodes.
	certs   *certs.Config
	guard   *auth.Guard  // authenticates other workers by token or Unix user; nil with certificates, and if all are admitted
	pending auth.Pending // connections of other workers that have not completed their handshake
	cluster *cluster     // sends requests to the nodes
	links   links        // the connections to other workers

	// The programs.
	faults       faultRouter // passes on their page faults
	board        *board.Board
	heaps        *swap.Heaps   // the private heaps of this node's programs
	stash        *stash.Server // the pages that this node stores for the programs of other nodes
	programSlots connLimiter   // limits the connections to the control sockets
	aliasFile    *os.File      // the Config.AliasListener that alias was made from
	alias        net.Listener  // the node's second control socket; see serveAlias

	stateMu sync.Mutex    // serializes the messages on state
	state   *ctlsock.Conn // to the supervisor, which saves state for the next worker; see keep and inherit

	mu       sync.Mutex // guards what follows
	memories map[message.Addr]*memory
	opening  map[message.Addr]bool // the mappings that the node is joining
}

// Work is the main function of the worker process. It returns after its standard input is closed, or when nothing needs it.
func Work() (err error) {
	configs := ctlsock.ReadConfigs()
	cfg := <-configs
	w := &worker{
		memories:     map[message.Addr]*memory{},
		opening:      map[message.Addr]bool{},
		programSlots: make(connLimiter, maxConns),
		pending:      auth.Pending{Max: maxPending},
	}
	if cfg.Certs != "" {
		if w.certs, err = certs.Load(cfg.Certs, certs.Node(cfg.Node)); err != nil {
			return err
		}
	} else {
		w.guard = auth.NewGuard(cfg.Tokens).OrOwner(cfg.Insecure)
	}

	// Open the descriptors that the supervisor has passed.
	programs, programsErr := net.FileListener(os.NewFile(controlFD, "door")) // the control socket
	peers, peersErr := net.FileListener(os.NewFile(peersFD, "peers"))
	w.state, err = ctlsock.Socket(stateFD)
	if errors.Join(err, programsErr, peersErr) != nil {
		return errors.New("a mapd worker must be started by its supervisor")
	}
	page, err := memfile.File(heartbeatFD).Mapped()
	if err != nil {
		return err
	}
	w.heartbeat = &memfile.As[heartbeat](page)[0]
	if w.board, err = board.Map(boardFD); err != nil {
		return err
	}
	w.board.Changes.Add(1) // makes programs ask again about their locks, in case the previous worker died before it announced a change

	// Set up the worker's parts, and take over the previous worker's state.
	w.self = message.Mapper{Node: cfg.Node, Session: w.heartbeat.session, Listens: peers.Addr().String()}
	if at := peers.Addr().(*net.TCPAddr); at.IP.IsUnspecified() && cfg.AdvertiseHost != "" {
		w.self.Listens = net.JoinHostPort(cfg.AdvertiseHost, fmt.Sprint(at.Port))
	}
	if w.cluster, err = newCluster(w); err != nil {
		return err
	}
	w.links.w = w
	w.heaps = swap.New(w, w.self)
	w.stash = stash.NewServer(w)
	w.applyConfig(cfg)
	w.inherit()

	// Start to serve.
	raisePriority()
	w.heaps.Start()
	go w.programSlots.accept(programs, w.serveProgram)
	w.serveAlias()
	go make(connLimiter, maxConns).accept(peers, w.servePeer)
	go w.watchMemoryPressure()
	go func() { must("poll", w.Poller.Run(w.links.flushDeferred)) }() // does the busy-polling that Expect asks for
	w.run(configs)
	return nil
}

// config is a ctlsock.Config together with the peers and faults decoded from its NodeState field.
type config struct {
	ctlsock.Config `json:"-"`
	Peers          []message.Node
	Faults         faults.View
}

// applyConfig makes cfg the worker's configuration. Injected faults (Frozen and Faults) end when the node starts to leave.
func (w *worker) applyConfig(cfg ctlsock.Config) {
	next := &config{Config: cfg}
	_ = json.Unmarshal([]byte(cfg.NodeState), next) // NodeState may still be empty
	if cfg.Leave {                                  // the node is stopping
		next.Frozen = false
		next.Faults = faults.View{}
	}

	w.config.Store(next)
	w.guard.Replace(cfg.Tokens)
	w.outlives.Store(cfg.Outlive)
	w.leaving.Store(cfg.Leave)
	w.cluster.updatePeers()
}

// run does the periodic work, and drives the shutdown. configs delivers the node's configurations from the worker's input.
//
// The shutdown begins with Config.Leave, or when the input ends. It has two steps:
//
//  1. Each memory saves its pages and leaves its mapping, in memory.tick.
//  2. w.leave returns the evicted pages of private heaps. Its result is the answer for the node: Left or Stays.
//
// run returns once the shutdown is complete and the input has ended.
//
// With Config.Outlive, mapd keeps running after its node has exited, and is then an orphan (Config.Orphan). Its input does not
// end, because a new process of the node may adopt it. An orphan returns as soon as nothing depends on it (MAPD5).
func (w *worker) run(configs <-chan ctlsock.Config) {
	// Each of these times is the start of a condition. While its condition does not hold, the loop keeps resetting it to now.
	leaveBegan := time.Now()  // the shutdown is in progress
	orphanSince := time.Now() // mapd is an orphan
	unusedSince := time.Now() // mapd is an orphan, and no program uses a memory
	left := false             // the shutdown is complete
	answered := false         // the node has been sent the answer to Config.Leave

	tick := time.Tick(tickInterval)
	for configs != nil || !left { // configs is nil once the input has ended
		select {
		case cfg, more := <-configs:
			if more {
				w.applyConfig(cfg)
			} else { // the supervisor has closed the input: stop in any case
				configs = nil
				w.outlives.Store(false)
				w.leaving.Store(true)
			}
		case <-tick:
		}
		w.serveAlias() // a new configuration may have brought a second control socket

		// Do each memory's periodic work. The next heartbeat is due when the first lease ends (MAPD2).
		late := time.Since(leaveBegan) > ctlsock.LeaveTime // the time for the shutdown is over
		due := boottime.Exact() + usableLease
		claimed := false  // some program uses a memory
		stopping := false // some memory has yet to be saved and left
		for _, m := range w.all() {
			m.do(func() {
				due = min(due, m.tick(late))
				claimed = claimed || len(m.claims) > 0
				stillOpen := m.holder != nil // tick may have closed it
				stopping = stopping || (stillOpen && m.stopping())
			})
		}
		w.heartbeat.due.Store(int64(due + watchdogGrace))

		// Update the times of the orphan state. Other nodes must take their pages away once this node stops, or has long been
		// gone.
		cfg := w.config.Load()
		outlive := cfg.Outlive && configs != nil
		orphan := cfg.Orphan && configs != nil
		if !orphan {
			orphanSince = time.Now()
		}
		if !orphan || claimed {
			unusedSince = time.Now()
		}
		w.handingOver.Store(outlive && (cfg.Leave || time.Since(orphanSince) > orphanTime))

		// Continue the shutdown, and answer Config.Leave once.
		switch {
		case !w.leaving.Load(): // also if the node was restarted before the worker had left
			leaveBegan = time.Now()
			left = false
			answered = false
		case !left && !stopping: // step 1 is done
			answer := w.leave(outlive, late)
			// While a job's ranks still run here, restart the clock, so that its heap gets the full time to be saved afterward.
			if answer == ctlsock.Stays && claimed {
				leaveBegan = time.Now()
			}
			left = answer == ctlsock.Left
			if answer != "" && !answered && !orphan {
				answered = true
				fmt.Print(answer) // the node reads the worker's standard output
			}
		}

		// An orphan exits when its shutdown is complete, or nothing needs it.
		if orphan && (left || w.unused(time.Since(unusedSince) > unsavedTime)) {
			return
		}
	}
}

// leave continues the shutdown of private heaps, by returning their evicted pages to the programs. It returns the answer to
// Config.Leave: Left if mapd can exit, Stays if programs still depend on it, or "" if it needs more time. outlive means that mapd
// may keep running without its node, so that it can answer Stays. late means that the time for the shutdown is over.
func (w *worker) leave(outlive, late bool) string {
	if !outlive {
		if len(w.all()) == 0 && (w.heaps.Recall() || late) { // Recall reports whether all pages are back
			return ctlsock.Left
		}
		return ""
	}

	// Return only the heaps that fit into memory. stays means that some do not.
	spare := func(pid uint64) int64 { return swap.Spare(os.DirFS("/"), pid, swap.ShortShare) }
	done, stays := w.heaps.RecallFitting(spare)
	switch {
	case !done || !w.stash.Released(): // Released: other nodes no longer need the pages stored here
		return ""
	case stays || len(w.all()) > 0:
		return ctlsock.Stays
	}
	return ctlsock.Left
}

// unused reports whether the worker serves no program on any node. Memories that it has yet to save count, unless giveUp is set.
func (w *worker) unused(giveUp bool) bool {
	hasUnsaved := !giveUp && len(w.all()) > 0
	if hasUnsaved || !w.heaps.Empty() {
		return false
	}
	if w.stash.Bytes() == 0 {
		return true
	}
	return w.handingOver.Load() && w.stash.Released()
}

func (w *worker) all() []*memory {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.memories))
}

func (w *worker) memory(a message.Addr) *memory {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.memories[a]
}

// keep saves a record and descriptors with the supervisor, under the key (kind, id). A nil record deletes them.
func (w *worker) keep(kind uint32, id uint64, record any, fds ...int) {
	l := ctlsock.Message{Op: kind, Args: [6]uint64{id}, FDs: fds}
	if record != nil {
		l.Data = message.JSON(record)
	}
	w.stateMu.Lock()
	defer w.stateMu.Unlock()
	_ = w.state.Send(l) // if the supervisor is gone, the worker is shutting down
}

// decodeRecord decodes a record that keep has saved.
func decodeRecord[T any](l ctlsock.Message) (record T) {
	must("decode the supervisor's state", json.Unmarshal(l.Data, &record))
	return record
}

// inherit restores the state that the previous worker saved with the supervisor.
func (w *worker) inherit() {
	spares := map[uint64]memfile.File{}  // each memory's file of spares, by the ID of its record
	mailboxes := map[mailboxRecord]int{} // their sockets
	var claims []*claim
	for {
		l, err := w.state.Receive()
		must("receive from the supervisor", err)
		f := memfile.File(-1)
		if len(l.FDs) > 0 {
			f = memfile.File(l.FDs[0])
		}

		// l.Op is the kind of the saved state, and l.Args[0] is its ID (see keep).
		switch l.Op {
		case keptSpares:
			spares[l.Args[0]] = f
		case keptMemory:
			record := decodeRecord[memoryRecord](l)
			if uint64(f.Stat().Size) == record.Size { // otherwise it was being abandoned or resized
				w.memories[record.Address], err = newMemory(w, record, f, spares[l.Args[0]])
			}
		case keptClaim:
			claims = append(claims, &claim{claimRecord: decodeRecord[claimRecord](l), uffd: uffd.FD(f)})
		case keptStash:
			w.stash.Restore(message.NodeID(l.Args[0]), decodeRecord[uint64](l), f) // the ID is the node, and the record its session
		case keptMailbox:
			mailboxes[decodeRecord[mailboxRecord](l)] = int(f)
		case 0: // the end of the state
			w.resume(claims)
			for record, fd := range mailboxes {
				w.serveMailbox(w.memory(record.Memory), record.ID, fd)
			}
			return
		default: // state of package swap
			err = w.heaps.Restore(swap.Kind(l.Op-keptSwap), l.Args[0], l.Data, int(f))
		}
		must("take over from the previous worker", err)
	}
}

// resume starts to serve the inherited memories. It adopts all claims of a memory in one step.
func (w *worker) resume(claims []*claim) {
	for _, m := range w.all() {
		m.do(func() {
			for _, c := range claims {
				if c.Memory == m.Address {
					m.adopt(c)
				}
			}
			const late = false
			m.tick(late) // freezes the memory if its lease ran out while there was no worker
		})
		go m.runMembership()
	}

	// Drop the claims whose memory no longer exists.
	for _, c := range claims {
		if w.memory(c.Memory) == nil {
			c.wake()
			w.keep(keptClaim, c.ID, nil) // deletes its record
		}
	}
}

// connLimiter is a semaphore that limits the number of connections served at a time.
type connLimiter chan struct{}

// serve waits for a free slot, and then serves the connection in a new goroutine.
func (slots connLimiter) serve(c net.Conn, f func(net.Conn)) {
	slots <- struct{}{}
	go func() {
		defer func() {
			_ = c.Close()
			<-slots
		}()
		f(c)
	}()
}

// accept serves the connections of a listener until it is closed.
func (slots connLimiter) accept(l net.Listener, f func(net.Conn)) {
	for {
		if c, err := l.Accept(); err == nil {
			slots.serve(c, f)
		} else if errors.Is(err, net.ErrClosed) {
			return
		} else {
			time.Sleep(tickInterval) // out of file descriptors
		}
	}
}

// must crashes the worker if err is not nil. The supervisor then restarts it (MAPD1).
func must(action string, err error) {
	if err != nil {
		panic(fmt.Sprintf("mapd cannot %s: %v", action, err))
	}
}

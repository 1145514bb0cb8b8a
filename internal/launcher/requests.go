package launcher

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"dmalloc/message"
)

// This file serves the requests of clients. handleRequest checks a request and takes a slot for it. execute then runs in a
// goroutine of its own: it filters out duplicates (requestTable.once), and calls the operation's function in handlers.

const (
	maxActiveRequests = 64                     // further requests fail with Busy
	maxCachedReplies  = 1024                   // for deduplication; the oldest is evicted first
	requestTimeout    = 2 * time.Minute        // without progress, as when a revived node cannot catch up
	selfStopDelay     = 200 * time.Millisecond // for a node to forward the reply before it is killed or paused
)

// requestTable limits the number of concurrent client requests, and deduplicates them so that each is executed once (CLUSTER12).
type requestTable struct {
	slots       chan struct{} // a semaphore, with one value for each request in progress
	readerSlots chan struct{} // separate slots for CHRONICLE, whose long polls must not block other requests

	mu   sync.Mutex // guards what follows
	byID map[requestID]*trackedRequest
	ids  []requestID // the keys of byID, oldest first
}

// requestID identifies a client's request across retries.
type requestID struct {
	client message.ClientID
	seq    uint64
}

// trackedRequest is a request that is in progress or complete.
type trackedRequest struct {
	done  chan struct{} // closed once reply is set
	reply *message.Message
}

func newRequestTable() *requestTable {
	return &requestTable{
		slots:       make(chan struct{}, maxActiveRequests),
		readerSlots: make(chan struct{}, maxActiveRequests),
		byID:        map[requestID]*trackedRequest{},
	}
}

// once calls do unless the request is a duplicate, in which case it waits for the original's reply. Requests without a client ID
// are not deduplicated.
func (t *requestTable) once(m *message.Message, do func() *message.Message) *message.Message {
	id := requestID{client: m.Client, seq: m.Seq}
	if id.client == (message.ClientID{}) {
		return do()
	}

	t.mu.Lock()
	req, duplicate := t.byID[id]
	if !duplicate {
		req = &trackedRequest{done: make(chan struct{})}
		t.byID[id] = req
		t.ids = append(t.ids, id)
		t.evictOldest()
	}
	t.mu.Unlock()

	if duplicate {
		<-req.done
		return req.reply
	}
	req.reply = do()
	close(req.done)
	return req.reply
}

// evictOldest drops the oldest completed request if the table is over its limit. Requests in progress are never dropped; there
// are far fewer of them than the limit. t.mu is held.
func (t *requestTable) evictOldest() {
	if len(t.ids) <= maxCachedReplies {
		return
	}
	for i, id := range t.ids {
		select {
		case <-t.byID[id].done:
			delete(t.byID, id)
			t.ids = append(t.ids[:i], t.ids[i+1:]...)
			return
		default:
		}
	}
}

// fromLauncher sets the Value of a reply to show that it comes from the launcher, and not from a node that relayed the request.
func fromLauncher(a *message.Message) *message.Message {
	a.Value = message.FromLauncher
	return a
}

// handleRequest handles a client's request. via is the node whose pipe delivered it, or NoNode for the control port. reply may be
// called before handleRequest returns.
//
// Requests to the launcher use three general fields of a message. Token is the ID of the cluster that the client expects, or 0 for
// any cluster. Value is the ID of the target node. Size selects a variant of the operation, such as message.ReviveWipe.
func (l *Launcher) handleRequest(m *message.Message, via message.NodeID, reply func(*message.Message)) {
	cluster, _ := strconv.ParseUint(l.Settings().Cluster, 16, 64)
	if m.Token != 0 && m.Token != cluster {
		text := fmt.Sprintf("this launcher manages cluster %016x, but the request is for cluster %016x; connect to a node of that cluster",
			cluster, m.Token)
		reply(m.Answer(message.Forbidden, text))
		return
	}

	// Listing the nodes returns at once, so it needs no slot.
	listsNodes := m.Op == message.STATUS || (m.Op == message.FAULTS && m.Size == message.AllProcesses)
	if listsNodes {
		nodes, err := l.Nodes(l.stopping)
		reply(replyWith(m, nodes, err))
		return
	}

	handler := handlers[m.Op]
	if handler == nil {
		reply(fromLauncher(m.Answer(message.Unsupported, "the launcher does not support "+m.Op.String())))
		return
	}
	if m.Value > uint64(message.MaxNodes) { // MaxNodes itself is allowed, because it stands for all nodes
		reply(fromLauncher(m.Answer(message.NoSuchNode, "no such node; run `nodes` to list the nodes")))
		return
	}

	// Take a slot, or refuse. Requests for the event log (CHRONICLE) may wait for long, so they have their own slots.
	slots := l.requests.slots
	if m.Op == message.CHRONICLE {
		slots = l.requests.readerSlots
	}
	select {
	case slots <- struct{}{}:
	default:
		text := fmt.Sprintf("the launcher is busy with %d requests; try again", maxActiveRequests)
		reply(fromLauncher(m.Answer(message.Busy, text)))
		return
	}

	l.mu.Lock()
	closing := l.closing
	if !closing {
		l.tasks.Go(func() { // ends with the request, or soon after the launcher starts closing
			defer func() { <-slots }()
			l.execute(m, via, handler, reply)
		})
	}
	l.mu.Unlock()
	if closing {
		<-slots
		reply(fromLauncher(m.Answer(message.Unavailable, "the cluster is shutting down")))
	}
}

// execute runs a request that has acquired a slot. The read-only requests, FAULTS and CHRONICLE, bypass deduplication, because
// repeating them is harmless.
func (l *Launcher) execute(
	m *message.Message,
	via message.NodeID,
	handler requestHandler,
	reply func(*message.Message),
) {
	do := func() *message.Message {
		ctx, cancel := l.withStallTimeout(l.stopping, requestTimeout)
		defer cancel()
		if l.deferSelfStop(m, via, handler) { // it would kill or pause the node that must deliver the reply, so reply first
			return fromLauncher(m.Answer(message.Done, ""))
		}
		v, err := handler(ctx, l, m)
		return replyWith(m, v, err)
	}

	if m.Op == message.FAULTS || m.Op == message.CHRONICLE {
		reply(do())
		return
	}
	reply(l.requests.once(m, do))
}

// replyWith builds the reply to m from err if it is set, and otherwise from v as JSON. A nil v means no data.
func replyWith(m *message.Message, v any, err error) *message.Message {
	if err != nil {
		return fromLauncher(m.Fail(err))
	}
	a := m.Answer(message.Done, "")
	if v != nil {
		a.Data = message.JSON(v)
	}
	return fromLauncher(a)
}

// deferSelfStop handles a request to kill or pause the node that forwarded it. Only that node can deliver the reply, so the
// request is acknowledged first and executed after selfStopDelay. deferSelfStop returns false if the request needs no delay or is
// going to be refused.
func (l *Launcher) deferSelfStop(m *message.Message, via message.NodeID, handler requestHandler) bool {
	targetsForwarder := message.NodeID(m.Value) == via
	stopsNode := m.Op == message.DIE || m.Op == message.PAUSE
	if !targetsForwarder || !stopsNode {
		return false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.find(via)
	if n == nil || l.closing {
		return false
	}
	stoppable := n.state == Alive && !n.killing && !n.selfStopping
	killsLastNode := m.Op == message.DIE && l.living() == 1
	if !stoppable || killsLastNode {
		return false
	}

	n.selfStopping = true
	n.returnDelay = 0
	l.tasks.Go(func() { l.stopForwarder(n, m, handler) })
	return true
}

// stopForwarder executes the request that deferSelfStop has deferred. It returns when that is done, or soon after the launcher
// starts closing.
func (l *Launcher) stopForwarder(n *member, m *message.Message, handler requestHandler) {
	select {
	case <-time.After(selfStopDelay):
	case <-l.stopping.Done():
	}
	_, err := handler(l.stopping, l, m)

	l.mu.Lock()
	n.selfStopping = false
	after := n.returnDelay // set by Return if a client has asked meanwhile to revive or resume the node after a delay
	l.mu.Unlock()
	if err == nil && after > 0 {
		err = l.Return(l.stopping, n.id, after)
	}

	if err != nil && l.stopping.Err() == nil && message.CodeOf(err) != message.AlreadyDead {
		l.cfg.Notice(fmt.Sprintf("node %s could not be killed or paused as it requested: %v", n.id, err))
	}
}

// requestHandler executes a request. Its result is sent back as JSON; nil means no data.
type requestHandler func(ctx context.Context, l *Launcher, m *message.Message) (any, error)

// handlers maps each operation that the launcher supports, except STATUS, to its handler. It is set in init to avoid an
// initialization cycle: handlers indirectly refer to handleRequest.
var handlers map[message.Op]requestHandler

func init() {
	handlers = map[message.Op]requestHandler{
		message.DIE:        handleDie,
		message.REVIVE:     handleRevive,
		message.PAUSE:      handlePause,
		message.RESUME:     handleResume,
		message.FAULT:      handleFault,
		message.HEAL:       handleHeal,
		message.FAULTS:     handleFaults,
		message.CHRONICLE:  handleChronicle,
		message.ANNOUNCE:   handleAnnounce,
		message.MONKEY:     handleMonkey,
		message.NODEADD:    handleNodeAdd,
		message.NODEREMOVE: handleNodeRemove,
		message.RAISE:      handleRaise,
		message.CORRUPT:    handleCorrupt,
	}
}

func handleDie(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	return nil, l.die(ctx, m)
}

// handleRevive revives a node now, or schedules its return if the request has a delay.
func handleRevive(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	q, err := decodeArgs[message.ReturnRequest](m)
	if err != nil {
		return nil, err
	}

	id := message.NodeID(m.Value)
	if q.AfterMS != 0 {
		after, err := milliseconds(q.AfterMS)
		if err != nil {
			return nil, err
		}
		return nil, l.Return(ctx, id, after)
	}
	wipe := m.Size == message.ReviveWipe
	return nil, l.Revive(ctx, id, wipe, func(string) {}) // progress is not reported
}

func handlePause(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	id := message.NodeID(m.Value)
	if m.Size == message.PauseMachine {
		return nil, l.PauseMachine(ctx, id)
	}
	return nil, l.Pause(ctx, id)
}

func handleResume(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	return nil, l.Resume(ctx, message.NodeID(m.Value))
}

func handleFault(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	q, err := decodeArgs[message.FaultRequest](m)
	if err != nil {
		return nil, err
	}
	duration, err := milliseconds(q.ForMS)
	if err != nil {
		return nil, err
	}
	return l.Fault(ctx, q.Fault, duration)
}

func handleHeal(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	q, err := decodeArgs[message.FaultRequest](m)
	if err != nil {
		return nil, err
	}
	return l.Heal(ctx, q.Fault)
}

func handleFaults(ctx context.Context, l *Launcher, _ *message.Message) (any, error) {
	return l.Faults(ctx)
}

// handleChronicle reads the event log.
func handleChronicle(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	q, err := decodeArgs[message.ChronicleRequest](m)
	if err != nil {
		return nil, err
	}
	waitMS := min(max(0, q.WaitMS), maxEventWait.Milliseconds())
	events, err := l.Chronicle(ctx, q.After, time.Duration(waitMS)*time.Millisecond)
	return message.Chronicle{NowMS: time.Now().UnixMilli(), Happenings: events}, err
}

func handleAnnounce(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	return nil, l.Announce(ctx, string(m.Data))
}

func handleMonkey(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	q, err := decodeArgs[message.MonkeyRequest](m)
	if err != nil {
		return nil, err
	}
	return l.Monkey(ctx, q)
}

func handleNodeAdd(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	q, err := decodeArgs[message.AddRequest](m)
	if err != nil {
		return nil, err
	}
	return l.AddNode(ctx, q.Host, nil)
}

func handleNodeRemove(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	polling := m.Size == message.RemovePoll // the client is asking about a removal that it has already begun
	return l.Remove(ctx, message.NodeID(m.Value), polling)
}

// handleRaise upgrades the data format.
func handleRaise(ctx context.Context, l *Launcher, _ *message.Message) (any, error) {
	return l.Upgrade(ctx)
}

func handleCorrupt(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
	q, err := decodeArgs[message.CorruptRequest](m)
	if err != nil {
		return nil, err
	}
	return l.Corrupt(ctx, message.NodeID(m.Value), q.Seed)
}

// die handles a DIE request. m.Value is the node or AllNodes. m.Size holds the flags DieMachine, which kills the node's mapd too,
// and DiePower, which simulates a power failure.
func (l *Launcher) die(ctx context.Context, m *message.Message) error {
	id := message.NodeID(m.Value)
	machine := m.Size&message.DieMachine != 0
	switch {
	case m.Size == message.DiePower && m.Value == message.AllNodes:
		q, err := decodeArgs[message.ReturnRequest](m)
		if err != nil {
			return err
		}
		off, err := milliseconds(q.AfterMS) // how long the power stays off
		if err != nil {
			return err
		}
		return l.FailPowerAll(ctx, off)
	case m.Size&message.DiePower != 0:
		return l.FailPower(ctx, id, machine)
	case machine:
		return l.KillMachine(ctx, id)
	}
	return l.Kill(ctx, id)
}

// milliseconds converts a duration from a request. It rejects one that is negative or would overflow.
func milliseconds(n int64) (time.Duration, error) {
	if n > math.MaxInt64/int64(time.Millisecond) || n < 0 {
		return 0, message.Errorf(message.InvalidArgument, "invalid fault duration %d ms; specify a shorter duration, or none", n)
	}
	return time.Duration(n) * time.Millisecond, nil
}

// decodeArgs decodes the JSON arguments of a request. A request without data yields the zero value.
func decodeArgs[T any](m *message.Message) (q T, err error) {
	if len(m.Data) == 0 {
		return q, nil
	}
	if err := strictJSON(m.Data, &q); err != nil {
		return q, message.Errorf(message.InvalidArgument, "invalid %s request to the launcher: %v", m.Op, err)
	}
	return q, nil
}

package registers

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/health"
	"dmalloc/internal/core/register"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/core/signed"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	DefaultHedge = 30 * time.Millisecond  // without an answer for four times a usual round, but at least this and
	hedgeMost    = 200 * time.Millisecond // at most that, the replicas that were spared are asked too
	resendAfter  = 250 * time.Millisecond // without an end, those that are silent are asked again; grows
	resendMost   = time.Second
	doubtFor     = time.Second // how long a replica that did not answer in time is asked last
	inlineBytes  = 16 << 10    // a value up to this size comes from every replica that is asked, a larger one from the first
)

// quorums is what a Heap knows for its registers.
type quorums struct {
	cfg    Config
	writer message.ClientID // of this instance's tags, whatever its requests to companies are known by
	mu     sync.Mutex       // guards config, place and nodes
	config message.Registers
	place  *ring.Placement
	nodes  map[message.NodeID]seen
	ops    atomic.Uint64 // numbers operations, and turns the order of replicas
	one    atomic.Uint64 // reads that ended in one round, not yet reported
	two    atomic.Uint64
	pace   atomic.Int64 // nanoseconds of a usual round
	signs  *signing     // for a cluster whose registers are signed
}

// paced takes the length of a round into the mean by which hedges are timed.
func (q *quorums) paced(d time.Duration) {
	old := q.pace.Load()
	q.pace.Store(old + (int64(d)-old)/8) // a lost update of several at once does no harm
}

// hedge is how long a round may take before others are asked too. Under load all rounds are slow, and to
// ask more would make them slower.
func (q *quorums) hedge(least time.Duration) time.Duration {
	return max(least, min(4*time.Duration(q.pace.Load()), hedgeMost))
}

// Learn takes in a configuration that is newer than the one known.
func Learn(h RegisterClient, c message.Registers) {
	h.regs.mu.Lock()
	defer h.regs.mu.Unlock()
	if h.regs.place == nil || c.Epoch > h.regs.config.Epoch {
		h.regs.config, h.regs.place = c.Clone(), ring.Place(c)
	}
}

func (h RegisterClient) placement() *ring.Placement {
	h.regs.mu.Lock()
	defer h.regs.mu.Unlock()
	return h.regs.place
}

// ReadRegister reads the register with a number. Registers are cells beside the heap that need no leader: they work while a
// majority of their replicas answers. The read returns the value of the last write that had ended before it began, or of one that is
// under way. The caller owns the value. NotWritten means that the register was never written.
func (h RegisterClient) ReadRegister(ctx context.Context, address uint64) (Register, error) {
	return Read(ctx, h, message.RegisterID{Address: address})
}

func Read(ctx context.Context, h RegisterClient, id message.RegisterID) (Register, error) {
	if h.backend.Directory().Settings.Signed {
		return h.readSigned(ctx, id)
	}
	run := h.newRun(id)
	defer run.end()
	c := run.call()
	run.values = run.order.nearest(run.values[:0])
	c.Values, c.Inline = run.values, inlineBytes
	if err := run.do(ctx, register.NewRead(c)); err != nil {
		return Register{}, err
	}
	got := run.op.Result()
	return h.wasRead(id, Register{Address: id.Address, Value: got.Value, Tag: got.Tag, Rounds: got.Rounds})
}

// wasRead counts a read, and is its result.
func (h RegisterClient) wasRead(id message.RegisterID, got Register) (Register, error) {
	if got.Rounds > 1 {
		h.regs.two.Add(1)
	} else {
		h.regs.one.Add(1)
	}
	if got.Tag.IsZero() {
		return Register{}, message.Errorf(message.NotWritten, "%s was never written", id)
	}
	return got, nil
}

// WriteRegister writes a value of up to message.MaxData bytes to a register, and returns the tag that the value got. The caller
// must not change value before it returns. A signed register holds message.MaxSigned bytes.
//
// InvalidArgument means that the value is too long, and Forbidden that this client is shut out. The text of any other error says whether the value may still appear.
func (h RegisterClient) WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error) {
	id := message.RegisterID{Address: address}
	if h.backend.Key() != nil && len(value) <= message.MaxData && !h.backend.Directory().Settings.Signed { // a signed tag is certified for one writer
		if rpc.Supports(ctx, h.backend, directory.CanDeduplicate) == nil {
			return h.writeRegisterOnce(ctx, id, value)
		}
	}
	return Write(ctx, h, id, value)
}

// writeRegisterOnce is WriteRegister for a keyed request. Replicas keep no log, so the directory pins the write's tag. Storing
// the same tag again has no effect, however late it comes.
func (h RegisterClient) writeRegisterOnce(ctx context.Context, id message.RegisterID, value []byte) (message.Tag, error) {
	h.backend = idempotency.Subkey(h.backend, "register")
	tag, err := idempotency.Pin(ctx, h.backend, fmt.Sprintf("tag %d %x", id.Address, sha256.Sum256(value)), func() (message.Tag, error) {
		old, err := Read(ctx, h, id)
		switch {
		case err != nil && message.CodeOf(err) != message.NotWritten:
			return message.Tag{}, err
		case old.Tag.TS == math.MaxUint64:
			return message.Tag{}, message.Errorf(message.Unsupported, "%s has the greatest possible timestamp and cannot be written again; use another register", id)
		}
		return message.Tag{TS: old.Tag.TS + 1, Writer: h.regs.writer, Op: h.regs.ops.Add(1)}, nil
	})
	if err != nil {
		return message.Tag{}, err
	}
	run := h.newRun(id)
	defer run.end()
	return tag, run.do(ctx, register.NewWriteWithTag(run.call(), tag, value))
}

func Write(ctx context.Context, h RegisterClient, id message.RegisterID, value []byte) (message.Tag, error) {
	if h.backend.Directory().Settings.Signed {
		return h.writeSigned(ctx, id, value)
	}
	if len(value) > message.MaxData {
		return message.Tag{}, message.Errorf(message.InvalidArgument, "%s cannot hold %s; at most %s fit", id, message.SizeText(uint64(len(value))), message.SizeText(message.MaxData))
	}
	run := h.newRun(id)
	defer run.end()
	err := run.do(ctx, register.NewWrite(run.call(), h.regs.writer, run.number, value))
	return run.op.Result().Tag, err
}

// RegisterAt returns what one node stores of a register, which may be older than what ReadRegister returns. NotWritten means
// that the node stores nothing of it, and NoSuchNode that there is no such node.
func (h RegisterClient) RegisterAt(ctx context.Context, node message.NodeID, address uint64) (Register, error) {
	m := message.New(message.REGGET)
	m.SetRegister(message.RegisterID{Address: address})
	a, err := h.say1(ctx, node, m)
	if err != nil {
		return Register{}, err
	}
	return Register{Address: address, Value: a.Data, Tag: a.Tag()}, nil
}

// ListRegisters lists the registers that one node stores, at most so many, in the order of their numbers and beginning at
// from. Fewer than most mean that there are no more.
func (h RegisterClient) ListRegisters(ctx context.Context, node message.NodeID, from uint64, most int) ([]Entry, error) {
	all := []Entry{}
	for len(all) < most {
		m := message.New(message.REGLIST)
		m.SetRegister(message.RegisterID{Address: from})
		m.Value = uint64(min(most-len(all), 1000))
		a, err := h.say1(ctx, node, m)
		if err != nil {
			return nil, err
		}
		var rows []struct {
			Space message.Space `json:"space"`
			Entry
		}
		if err := json.Unmarshal(a.Data, &rows); err != nil {
			return nil, fmt.Errorf("node %s lists registers: %w", node, err)
		}
		for _, r := range rows {
			if r.Space == message.UserSpace {
				all = append(all, r.Entry)
			}
		}
		if len(rows) < int(m.Value) || rows[len(rows)-1].Space != message.UserSpace || rows[len(rows)-1].Address == 1<<64-1 {
			break
		}
		from = rows[len(rows)-1].Address + 1
	}
	return all, nil
}

// say1 asks one node for what only that node knows.
func (h RegisterClient) say1(ctx context.Context, node message.NodeID, m *message.Message) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	d := h.backend.Directory()
	if d.Node(node) == nil {
		return nil, message.Errorf(message.NoSuchNode, "node %s does not exist; there are 0 to %d", node, len(d.Nodes)-1)
	}
	a, err := h.backend.Call(ctx, node, m, 5*time.Second)
	switch {
	case ctx.Err() != nil || errors.Is(err, rpc.ErrSilent):
		return nil, message.Errorf(message.Timeout, "node %s does not answer; it may be paused: resume it, or ask another", node)
	case err != nil:
		return nil, message.Errorf(message.Unavailable, "node %s cannot be reached: %v; revive it, or ask another", node, err)
	}
	return a, a.Err()
}

// RegisterPlace says which nodes keep a register. It audits the replicas of a signed one, and names those that have lied.
func (h RegisterClient) RegisterPlace(ctx context.Context, address uint64) (Placement, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Placement{}, err
	}
	h.backend.Refresh(ctx)
	place := h.placement()
	shard := ring.Shard(message.RegisterID{Address: address})
	out := Placement{Address: address, Shard: shard, Epoch: place.Epoch}
	for i, g := range place.Groups(shard) {
		nodes := make([]message.NodeID, len(g))
		for j, m := range g {
			nodes[j] = m.Node
		}
		sort.Slice(nodes, func(a, b int) bool { return nodes[a] < nodes[b] })
		if i == 0 {
			out.Nodes = nodes
		} else {
			out.Next = nodes
		}
	}
	if out.Signed = h.backend.Directory().Settings.Signed; out.Signed {
		out.Liars = slices.DeleteFunc(h.liars(ctx, &message.RegisterID{Address: address}), func(l health.Liar) bool {
			return !slices.Contains(out.Nodes, l.Node) && !slices.Contains(out.Next, l.Node)
		})
	}
	return out, ctx.Err()
}

// RegisterMembers says which nodes keep registers.
func (h RegisterClient) RegisterMembers(ctx context.Context) (message.Registers, error) {
	d, err := h.refreshed(ctx)
	return d.Registers, err
}

// SpreadRegisters moves the registers to exactly these nodes, and returns when they are there. progress may be nil; it is called
// with a line for people. If ctx ends first, the move goes on, and the error is a Timeout.
//
// Unavailable means that too few of the nodes answer, and Fenced that another change came first; then nothing was changed.
func (h RegisterClient) SpreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error {
	_, err := idempotency.Decide(ctx, h.backend, message.REGCHANGE,
		func(b Backend) (struct{}, error) {
			return struct{}{}, Derive(h, b).spreadRegisters(ctx, nodes, progress)
		},
		func(b Backend, _ []byte) (struct{}, error) { return struct{}{}, Derive(h, b).awaitRegisterMove(ctx) })
	return err
}

// registerPoll is how often a client checks whether the registers have moved.
const registerPoll = 50 * time.Millisecond

var errRegistersMoving = message.Errorf(message.Timeout, "the registers are still moving, and go on without this command; reg members shows when they are done")

// awaitRegisterMove waits until no change of the registers' members is in progress.
func (h RegisterClient) awaitRegisterMove(ctx context.Context) error {
	for {
		if d, err := h.backend.Decided(ctx); err == nil && len(d.Registers.Next) == 0 {
			return nil
		}
		if !wait.Sleep(ctx, registerPoll) {
			return errRegistersMoving
		}
	}
}

func (h RegisterClient) spreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error {
	d, err := h.backend.Decided(ctx)
	if err != nil {
		return err
	}
	wanted := slices.Clone(nodes)
	slices.Sort(wanted)
	wanted = slices.Compact(wanted)
	are := func(members []message.Member) bool {
		return slices.EqualFunc(members, wanted, func(m message.Member, n message.NodeID) bool { return m.Node == n })
	}
	if !are(d.Registers.Members) { // where they are they can stay
		if err := h.takers(ctx, d, wanted); err != nil {
			return err
		}
	}
	m := message.New(message.REGCHANGE)
	m.Data, m.Size = message.JSON(nodes), d.Registers.Epoch
	if err := h.backend.Commit(ctx, m); err != nil {
		return err
	}
	told := ""
	for {
		d, err := h.refreshed(ctx)
		if err != nil {
			return errRegistersMoving
		}
		r := d.Registers
		if len(r.Next) == 0 && are(r.Members) {
			return nil // a directory that has not yet heard of the change has other members
		}
		if text := fmt.Sprintf("registers move from nodes %s to %s", memberList(r.Members), rpc.NodeList(wanted)); progress != nil && text != told {
			progress(text)
			told = text
		}
		select {
		case <-time.After(registerPoll):
		case <-ctx.Done():
		}
	}
}

// takers refuses to have registers kept where, of some shard, no quorum answers: from the moment at which the change
// begins every operation needs the new replicas, too, and without them it never ends.
func (h RegisterClient) takers(ctx context.Context, d *message.Directory, nodes []message.NodeID) error {
	next := d.Registers
	next.Members, next.Next = nil, nil
	for _, id := range nodes {
		if n := d.Node(id); n != nil { // the directory refuses others
			next.Members = append(next.Members, message.Member{Node: id, Incarnation: n.Incarnation})
		}
	}
	var (
		wg    sync.WaitGroup
		mu    sync.Mutex // guards there
		there = map[message.Member]bool{}
	)
	for _, to := range next.Members {
		wg.Go(func() {
			a, err := h.backend.Call(ctx, to.Node, message.New(message.REGCONF), takersWait)
			if err == nil && a.Status == message.Done && a.Index == to.Incarnation {
				mu.Lock()
				there[to] = true
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	short, few := ring.Short(next, quorumOf(d), func(m message.Member) bool { return there[m] })
	if err := ctx.Err(); err != nil || !few {
		return err
	}
	var silent []message.Member
	for _, m := range short {
		if !there[m] {
			silent = append(silent, m)
		}
	}
	return message.Errorf(message.Unavailable, "the registers cannot move to nodes %s: some would be on nodes %s, of which %s do not answer or have lost their disk; nothing was changed; revive those, or name others",
		rpc.NodeList(nodes), memberList(short), memberList(silent))
}

// quorumOf is how many of n replicas of a register make a quorum in a cluster.
func quorumOf(d *message.Directory) func(n int) int {
	if d.Settings.Signed {
		return signed.Quorum
	}
	return register.Quorum
}

// takersWait is for what a node says of its disk, which may be slow.
const takersWait = 2 * time.Second

func memberList(members []message.Member) string {
	nodes := make([]message.NodeID, len(members))
	for i, m := range members {
		nodes[i] = m.Node
	}
	return rpc.NodeList(nodes)
}

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/server/job"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

const (
	jobTime   = 35 * time.Second // for a job and its way, where the asker names no shorter one
	jobAddSum = 10 * time.Second // for reading and judging a module that is added
	placeTime = 2 * time.Second  // for finding out who holds the addresses
)

// addJob judges a module before the directory gets its name, whoever wrote its pieces.
func addJob(n *Node, m *message.Message, reply func(*message.Message)) {
	started := n.spawn(func() {
		ctx, cancel := context.WithTimeout(n.ctx, jobAddSum)
		defer cancel()
		if err := n.judgeJob(ctx, m.Data); err != nil {
			reply(m.Fail(err))
			return
		}
		directoryLogged(n, m, reply)
	})
	if !started {
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was done"))
	}
}

func (n *Node) judgeJob(ctx context.Context, data []byte) error {
	var j message.Job
	if err := json.Unmarshal(data, &j); err != nil {
		return message.Errorf(message.InvalidArgument, "the description of a job is not JSON")
	}
	if job.Builtin(j.Name) {
		return message.Errorf(message.InvalidArgument, "%s is built in; give the module another name", j.Name)
	}
	module, err := n.heap.JobModule(ctx, j)
	if err != nil {
		return err
	}
	return job.Check(module)
}

// runJob has a job done: where most of what it is about lies, or as near to that as can be.
func runJob(n *Node, m *message.Message, reply func(*message.Message)) {
	n.jobTask(m, reply, func(ctx context.Context, q message.JobRequest, e *errand) (message.JobResult, bool, error) {
		holders, err := n.holders(ctx, q.Addresses)
		if err != nil {
			return message.JobResult{}, false, err
		}
		loads := map[message.NodeID]int{}
		for _, b := range n.members.View() {
			loads[b.Node] = int(b.Load)
		}
		loads[n.cfg.ID] = n.jobs.Running()
		d := n.directory.Load()
		nodes := make([]message.NodeID, len(d.Nodes))
		for i := range nodes {
			nodes[i] = d.Nodes[i].ID
		}
		order := job.Place(holders, nodes, func(id message.NodeID) int { return loads[id] }, func(id message.NodeID) bool { return id == n.cfg.ID || !n.doubt(id) })
		var last error
		lost := 0
		for _, to := range order {
			var out message.JobResult
			begun := false
			if to == n.cfg.ID {
				out, begun, err = n.doJob(ctx, q, holders, e)
			} else {
				out, begun, err = n.sendJob(ctx, to, q, e)
			}
			if err == nil || ctx.Err() != nil || e.writes || begun && !went(err) {
				return out, begun, err
			}
			if begun && message.CodeOf(err) != message.Busy {
				lost++
			}
			if lost == message.MaxJobLost {
				return out, begun, err
			}
			if last == nil || message.CodeOf(last) == message.Unavailable { // any other says more
				last = err
			}
		}
		return message.JobResult{}, false, last
	})
}

// went says whether an error is that of a node that went away or had no room: another one may do better.
func went(err error) bool {
	var link interface{ MaybeSent() bool }
	return errors.As(err, &link) || message.CodeOf(err) == message.Busy
}

// jobHere does a job on this node, which another one has chosen.
func jobHere(n *Node, m *message.Message, reply func(*message.Message)) {
	n.jobTask(m, reply, func(ctx context.Context, q message.JobRequest, e *errand) (message.JobResult, bool, error) {
		holders, err := n.holders(ctx, q.Addresses)
		if err != nil {
			return message.JobResult{}, false, err
		}
		return n.doJob(ctx, q, holders, e)
	})
}

// jobTask answers a request about a job from a task of its own. How many there are is bounded by the
// transport's limit on open requests, how many run by the runner.
func (n *Node) jobTask(m *message.Message, reply func(*message.Message), do func(ctx context.Context, q message.JobRequest, e *errand) (out message.JobResult, begun bool, err error)) {
	if m.Token != 0 {
		n.goOn(m, reply)
		return
	}
	var q message.JobRequest
	if err := json.Unmarshal(m.Data, &q); err != nil {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("the description of the job cannot be read: %v", err)))
		return
	}
	if len(q.Addresses) > message.MaxJobAddresses || len(q.Args) > message.MaxJobArgs {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("a job has at most %d addresses and %d bytes of arguments", message.MaxJobAddresses, message.MaxJobArgs)))
		return
	}
	limit := jobTime
	if m.Value > 0 && m.Value < uint64(limit.Milliseconds()) {
		limit = time.Duration(m.Value) * time.Millisecond
	}
	end := boottime.Exact() + limit
	started := n.spawn(func() {
		ctx, cancel := context.WithTimeout(n.ctx, limit)
		defer cancel()
		ctx, cancel = stall.For(ctx, func() bool { return boottime.Exact() < end }) // also where this process stood still
		defer cancel()
		e := &errand{n: n, m: m, reply: reply}
		out, begun, err := do(ctx, q, e)
		if err != nil {
			a := e.m.Fail(err)
			switch {
			case n.ctx.Err() != nil && !e.writes:
				a.Value = message.JobLeft
			case !begun:
				a.Value = message.JobNotBegun
			}
			e.reply(a)
			return
		}
		a := e.m.Answer(message.Done, "")
		a.Data = message.JSON(out)
		e.reply(a)
	})
	if !started {
		a := m.Answer(message.Unavailable, "the node is stopping; nothing was done")
		a.Value = message.JobLeft
		reply(a)
	}
}

// sendJob has another node do it, and waits. If the job wants to write, its asker decides, and hears the rest from that
// node; if the asker left it to this node, the job goes on.
func (n *Node) sendJob(ctx context.Context, to message.NodeID, q message.JobRequest, e *errand) (out message.JobResult, begun bool, err error) {
	m := message.New(message.JOBRUN)
	m.Flags, m.Data = message.AskFirst, message.JSON(q)
	if deadline, ok := ctx.Deadline(); ok {
		m.Value = uint64(max(time.Until(deadline).Milliseconds(), 1))
	}
	a, err := n.heap.Ask(ctx, to, m) // resends, which is safe until the job may write
	if a != nil {
		err = nil // refusals are handled below
	}
	wrote := "it has written nothing"
	if err == nil && a.Flags&message.AskFirst != 0 {
		e.writes = true
		if e.m.Flags&message.AskFirst != 0 {
			e.pass(a.Token, to)
			return out, true, nil
		}
		m = message.New(message.JOBRUN)
		m.Token = a.Token
		a, err = asker{carrier{n}}.Ask(ctx, to, m)
		wrote = "some of what the job wrote may be there"
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return out, true, message.Errorf(message.Timeout, "node %s did not finish the job in time; %s", to, wrote)
	}
	if err != nil {
		var link interface{ MaybeSent() bool }
		begun = !errors.As(err, &link) || link.MaybeSent()
		return out, begun, &message.Error{Code: message.Unavailable, Text: fmt.Sprintf("node %s went away during the job; %s", to, wrote), Err: err}
	}
	if err := a.Err(); err != nil {
		return out, a.Value == 0, err
	}
	err = json.Unmarshal(a.Data, &out)
	return out, true, err
}

// holders lists, for each address, the nodes that hold it.
func (n *Node) holders(ctx context.Context, addresses []message.JobAddress) ([][]message.NodeID, error) {
	ctx, cancel := context.WithTimeout(ctx, placeTime)
	defer cancel()
	all := make([][]message.NodeID, len(addresses))
	for i, a := range addresses {
		if !a.Heap {
			all[i] = n.registerNodes(a.Register())
			continue
		}
		allocation, err := n.heap.Lookup(ctx, message.Addr(a.Number))
		if err != nil {
			return nil, fmt.Errorf("address %s: %w", a, err)
		}
		for _, b := range allocation.Blocks {
			all[i] = append(all[i], b.Nodes...)
		}
	}
	return all, nil
}

// registerNodes are the nodes that keep a register now, its replicas to come last.
func (n *Node) registerNodes(id message.RegisterID) (nodes []message.NodeID) {
	for _, g := range ring.Groups(n.keeper.Registers(), ring.Shard(id)) {
		for _, m := range g {
			if !slices.Contains(nodes, m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
	}
	return nodes
}

// doJob does a job here. begun says whether it had its turn: only then can it have written anything.
func (n *Node) doJob(ctx context.Context, q message.JobRequest, holders [][]message.NodeID, e *errand) (_ message.JobResult, begun bool, _ error) {
	var module job.Module
	if !job.Builtin(q.Job) {
		j, err := n.heap.FindJob(ctx, q.Job)
		if err != nil {
			return message.JobResult{}, false, err
		}
		module = func(ctx context.Context) (string, []byte, error) {
			begun = true
			bytes, err := n.modules.get(j.SHA256, func() ([]byte, error) { return n.heap.JobModule(ctx, j) })
			return j.SHA256, bytes, err
		}
	}
	begin := time.Now()
	data := &jobData{heap: n.near, ask: e.ask}
	result, read, err := n.jobs.Run(ctx, q, module, data)
	begun = begun || data.touched
	if err != nil {
		return message.JobResult{}, begun, err
	}
	out := message.JobResult{Job: q.Job, Node: n.cfg.ID, Result: result, Holds: job.Holds(holders), Millis: float64(time.Since(begin).Microseconds()) / 1000}
	for i, bytes := range read {
		if slices.Contains(holders[i], n.cfg.ID) {
			out.LocalBytes += bytes
		} else {
			out.RemoteBytes += bytes
		}
	}
	return out, true, nil
}

// modules keeps the bytes of modules that were read. Which it keeps is of no matter: what is not there is
// read again.
type modules struct {
	mu  sync.Mutex
	all map[string][]byte // by digest
	sum int               // bytes
}

const modulesMost = 2 * message.MaxJobModule // bytes that are kept

func (m *modules) get(digest string, read func() ([]byte, error)) ([]byte, error) {
	m.mu.Lock()
	have, ok := m.all[digest]
	m.mu.Unlock()
	if ok {
		return have, nil
	}
	have, err := read()
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sum+len(have) > modulesMost || m.all == nil {
		m.all, m.sum = map[string][]byte{}, 0
	}
	if _, ok := m.all[digest]; !ok {
		m.all[digest] = have
		m.sum += len(have)
	}
	return have, nil
}

// jobData is how a job reaches its addresses: through a client that prefers this node's own replicas. A
// register is read once and then served from what was read, so that a job that reads it in pieces sees
// one value.
type jobData struct {
	heap    *client.Heap
	ask     func(context.Context) error // whether the job may write
	touched bool
	at      message.JobAddress // of the register that was read last
	have    *client.Register
}

func (d *jobData) register(ctx context.Context, a message.JobAddress, offset uint64) (*client.Register, error) {
	if d.have == nil || d.at != a || offset == 0 {
		r, err := d.heap.ReadRegister(ctx, a.Number)
		if err != nil {
			return nil, err
		}
		d.at, d.have = a, &r
	}
	return d.have, nil
}

func (d *jobData) Size(ctx context.Context, a message.JobAddress) (uint64, error) {
	d.touched = true
	if !a.Heap {
		r, err := d.register(ctx, a, 0)
		if err != nil {
			return 0, err
		}
		return uint64(len(r.Value)), nil
	}
	allocation, err := d.heap.Lookup(ctx, message.Addr(a.Number))
	if err != nil {
		return 0, err
	}
	return allocation.Size - (a.Number - uint64(allocation.Address)), nil
}

func (d *jobData) ReadAt(ctx context.Context, p []byte, a message.JobAddress, offset uint64) (int, error) {
	if !a.Heap {
		r, err := d.register(ctx, a, offset)
		if err != nil {
			return 0, err
		}
		if offset >= uint64(len(r.Value)) {
			return 0, io.EOF
		}
		return copy(p, r.Value[offset:]), nil
	}
	size, err := d.Size(ctx, a)
	if err != nil {
		return 0, err
	}
	if offset >= size {
		return 0, io.EOF
	}
	p = p[:min(uint64(len(p)), size-offset)]
	if err := d.heap.ReadAt(ctx, p, message.Addr(a.Number+offset)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (d *jobData) WriteAt(ctx context.Context, p []byte, a message.JobAddress, offset uint64) error {
	d.touched = true
	if err := d.ask(ctx); err != nil {
		return err
	}
	if a.Heap {
		_, err := d.heap.WriteAt(ctx, p, message.Addr(a.Number+offset))
		return err
	}
	d.have = nil
	_, err := d.heap.WriteRegister(ctx, a.Number, p)
	return err
}

package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/job"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

const (
	jobTime   = 35 * time.Second // for a job and its way, where the asker names no shorter one
	jobAddSum = 10 * time.Second // for reading and judging a module that is added
	placeTime = 2 * time.Second  // for finding out who holds the addresses
)

// Config is what a Dispatcher needs from its node besides the Host. The functions are called only while it serves a request.
type Config struct {
	// Runner runs the jobs that are placed on this node. The node closes it.
	Runner *job.Runner
	// Near returns a client that prefers this node's own replicas.
	Near func() *client.Heap
	// Loads returns a new map with the number of jobs that each node has last reported.
	Loads func() map[message.NodeID]int
	// Suspected reports whether the failure detector believes that a node is dead or frozen.
	Suspected func(message.NodeID) bool
	// RegisterNodes returns the nodes that store a register.
	RegisterNodes func(message.RegisterID) []message.NodeID
	// AskOnce sends a request to a node and waits for the reply. It never resends.
	AskOnce func(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)
}

// Dispatcher serves JOB, JOBRUN and JOBADD on one node.
type Dispatcher struct {
	host    service.Host
	cfg     Config
	modules modules
	halted  halted
}

// New returns a node's dispatcher.
func New(host service.Host, cfg Config) *Dispatcher { return &Dispatcher{host: host, cfg: cfg} }

// Service returns the dispatcher's handlers.
func (s *Dispatcher) Service() service.Service {
	return service.Service{
		Name:     "jobs",
		Handlers: map[message.Op]service.Handler{message.JOB: s.runJob, message.JOBRUN: s.jobHere, message.JOBADD: s.addJob},
	}
}

// addJob judges a module before the directory gets its name, whoever wrote its pieces.
func (s *Dispatcher) addJob(m *message.Message, reply service.Reply) {
	started := s.host.Go(func() {
		ctx, cancel := context.WithTimeout(s.host.Context(), jobAddSum)
		defer cancel()
		if err := s.judgeJob(ctx, m.Data); err != nil {
			reply(m.Fail(err))
			return
		}
		s.host.Submit(m, reply)
	})
	if !started {
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was done"))
	}
}

func (s *Dispatcher) judgeJob(ctx context.Context, data []byte) error {
	var j message.Job
	if err := json.Unmarshal(data, &j); err != nil {
		return message.Errorf(message.InvalidArgument, "the description of a job is not JSON")
	}
	if job.Builtin(j.Name) {
		return message.Errorf(message.InvalidArgument, "%s is built in; give the module another name", j.Name)
	}
	module, err := s.host.Heap().JobModule(ctx, j)
	if err != nil {
		return err
	}
	return job.Check(module)
}

// runJob has a job done: where most of what it is about lies, or as near to that as can be.
func (s *Dispatcher) runJob(m *message.Message, reply service.Reply) {
	s.jobTask(m, reply, func(ctx context.Context, q message.JobRequest, e *errand) (message.JobResult, bool, error) {
		holders, err := s.holders(ctx, q.Addresses)
		if err != nil {
			return message.JobResult{}, false, err
		}
		loads := s.cfg.Loads()
		loads[s.host.ID()] = s.cfg.Runner.Running()
		d := s.host.Directory()
		nodes := make([]message.NodeID, len(d.Nodes))
		for i := range nodes {
			nodes[i] = d.Nodes[i].ID
		}
		order := job.Place(holders, nodes, func(id message.NodeID) int { return loads[id] }, func(id message.NodeID) bool { return id == s.host.ID() || !s.cfg.Suspected(id) })
		var last error
		lost := 0
		for _, to := range order {
			var out message.JobResult
			begun := false
			if to == s.host.ID() {
				out, begun, err = s.doJob(ctx, q, holders, e)
			} else {
				out, begun, err = s.sendJob(ctx, to, q, e)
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
func (s *Dispatcher) jobHere(m *message.Message, reply service.Reply) {
	s.jobTask(m, reply, func(ctx context.Context, q message.JobRequest, e *errand) (message.JobResult, bool, error) {
		holders, err := s.holders(ctx, q.Addresses)
		if err != nil {
			return message.JobResult{}, false, err
		}
		return s.doJob(ctx, q, holders, e)
	})
}

// jobTask answers a request about a job from a task of its own. How many there are is bounded by the
// transport's limit on open requests, how many run by the runner.
func (s *Dispatcher) jobTask(m *message.Message, reply service.Reply, do func(ctx context.Context, q message.JobRequest, e *errand) (out message.JobResult, begun bool, err error)) {
	if m.Token != 0 {
		s.goOn(m, reply)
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
	started := s.host.Go(func() {
		ctx, cancel := context.WithTimeout(s.host.Context(), limit)
		defer cancel()
		ctx, cancel = stall.For(ctx, func() bool { return boottime.Exact() < end }) // also where this process stood still
		defer cancel()
		e := &errand{s: s, m: m, reply: reply}
		out, begun, err := do(ctx, q, e)
		if err != nil {
			a := e.m.Fail(err)
			switch {
			case s.host.Context().Err() != nil && !e.writes:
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
func (s *Dispatcher) sendJob(ctx context.Context, to message.NodeID, q message.JobRequest, e *errand) (out message.JobResult, begun bool, err error) {
	m := message.New(message.JOBRUN)
	m.Flags, m.Data = message.AskFirst, message.JSON(q)
	if deadline, ok := ctx.Deadline(); ok {
		m.Value = uint64(max(time.Until(deadline).Milliseconds(), 1))
	}
	a, err := s.host.Heap().Ask(ctx, to, m) // resends, which is safe until the job may write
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
		a, err = s.cfg.AskOnce(ctx, to, m)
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
func (s *Dispatcher) holders(ctx context.Context, addresses []message.JobAddress) ([][]message.NodeID, error) {
	ctx, cancel := context.WithTimeout(ctx, placeTime)
	defer cancel()
	all := make([][]message.NodeID, len(addresses))
	for i, a := range addresses {
		if !a.Heap {
			all[i] = s.cfg.RegisterNodes(a.Register())
			continue
		}
		allocation, err := s.host.Heap().Lookup(ctx, message.Addr(a.Number))
		if err != nil {
			return nil, fmt.Errorf("address %s: %w", a, err)
		}
		for _, b := range allocation.Blocks {
			all[i] = append(all[i], b.Nodes...)
		}
	}
	return all, nil
}

// doJob does a job here. begun says whether it had its turn: only then can it have written anything.
func (s *Dispatcher) doJob(ctx context.Context, q message.JobRequest, holders [][]message.NodeID, e *errand) (_ message.JobResult, begun bool, _ error) {
	var module job.Module
	if !job.Builtin(q.Job) {
		j, err := s.host.Heap().FindJob(ctx, q.Job)
		if err != nil {
			return message.JobResult{}, false, err
		}
		module = func(ctx context.Context) (string, []byte, error) {
			begun = true
			bytes, err := s.modules.get(j.SHA256, func() ([]byte, error) { return s.host.Heap().JobModule(ctx, j) })
			return j.SHA256, bytes, err
		}
	}
	begin := time.Now()
	data := &jobData{heap: s.cfg.Near(), ask: e.ask}
	result, read, err := s.cfg.Runner.Run(ctx, q, module, data)
	begun = begun || data.touched
	if err != nil {
		return message.JobResult{}, begun, err
	}
	out := message.JobResult{Job: q.Job, Node: s.host.ID(), Result: result, Holds: job.Holds(holders), Millis: float64(time.Since(begin).Microseconds()) / 1000}
	for i, bytes := range read {
		if slices.Contains(holders[i], s.host.ID()) {
			out.LocalBytes += bytes
		} else {
			out.RemoteBytes += bytes
		}
	}
	return out, true, nil
}

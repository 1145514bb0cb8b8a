package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/client/jobs"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/server/programs/job"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/caller"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// A client sends JOB to any node. That node ranks the nodes by how much of the job's data they hold, and runs the job itself or
// forwards it with JOBRUN:
//
//	JOB ────▶ serve ──▶ runWithFailover ──▶ runLocally, or forward to the next node in the ranking
//	JOBRUN ─▶ serve ──▶ runLocally
//
// If the chosen node fails, runWithFailover tries the next one, but only if the job cannot have written anything. To make that
// certain, a job pauses before its first write, and its node replies with a token. The job continues only when it gets a permit,
// which is a second request with that token (see doc.go).
//
// Two flags decide whether a failed job is tried on the next node, provided that time remains. The result begun says that the job
// may have started to run. run.mayHaveWritten says that it has been allowed to write.
//
//	not begun                     any error leads to the next node
//	begun, not allowed to write   only an unreachable or busy node does (canFailOver)
//	allowed to write              the error is final

const (
	jobTimeout      = 35 * time.Second // for a whole request, unless the client sets a shorter one
	validateTimeout = 10 * time.Second // for reading and validating a new module
	locateTimeout   = 2 * time.Second  // for finding the nodes that hold a job's addresses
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
	// Uptime measures the time limits of jobs.
	Uptime boottime.Source
}

// Dispatcher serves JOB, JOBRUN and JOBADD on one node.
type Dispatcher struct {
	host    service.Host
	cfg     Config
	modules moduleCache
	paused  pausedJobs // jobs that wait for a permit to write

	leftovers leftovers // pieces of modules that may be garbage
}

// New returns a node's dispatcher.
func New(host service.Host, cfg Config) *Dispatcher { return &Dispatcher{host: host, cfg: cfg} }

// Service returns the dispatcher's handlers and its background loop.
func (s *Dispatcher) Service() service.Service {
	return service.Service{
		Name: "jobs",
		Run:  s.collectLeftovers,
		Handlers: map[message.Op]service.Handler{
			message.JOB:    s.handleJob,
			message.JOBRUN: s.handleForwarded,
			message.JOBADD: s.handleAdd,
		},
	}
}

// handleAdd serves JOBADD. It validates the module itself, because any client may have uploaded it (DISPATCH2).
func (s *Dispatcher) handleAdd(m *message.Message, reply service.Reply) {
	started := s.host.Go(func() {
		ctx, cancel := context.WithTimeout(s.host.Context(), validateTimeout)
		defer cancel()
		if err := s.validateModule(ctx, m.Data); err != nil {
			reply(m.Fail(err))
			return
		}
		s.host.Submit(m, reply) // adds the module to the directory
	})
	if !started {
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was changed"))
	}
}

// validateModule reads the module that the JSON in data describes, and checks that it can run as a job.
func (s *Dispatcher) validateModule(ctx context.Context, data []byte) error {
	var j message.Job
	if err := json.Unmarshal(data, &j); err != nil {
		return message.Errorf(message.InvalidArgument, "the job description is not valid JSON")
	}
	if job.Builtin(j.Name) {
		return message.Errorf(message.InvalidArgument, "%s is a built-in job; choose another name for the module", j.Name)
	}

	s.leftovers.spare(j) // keep the module's pieces from being removed as garbage in the meantime (DISPATCH3)
	module, err := jobs.Module(ctx, s.host.Heap().JobClient, j)
	if err != nil {
		return err
	}
	return job.Check(module)
}

// handleJob serves JOB.
func (s *Dispatcher) handleJob(m *message.Message, reply service.Reply) {
	s.serve(m, reply, s.runWithFailover)
}

// runWithFailover serves a JOB. It tries the nodes in the order of job.Place, and fails over while that is safe (DISPATCH1). It
// gives up once message.MaxJobLost nodes have become unreachable while they ran the job. If it fails, its second result reports
// whether the job may have started.
func (s *Dispatcher) runWithFailover(
	ctx context.Context, q message.JobRequest, run *runningJob,
) (message.JobResult, bool, error) {
	holders, err := s.locate(ctx, q.Addresses)
	if err != nil {
		return message.JobResult{}, false, err
	}

	var last error
	lost := 0 // nodes that became unreachable while they ran the job
	for _, to := range s.rankNodes(holders) {
		var out message.JobResult
		begun := false
		if to == s.host.ID() {
			out, begun, err = s.runLocally(ctx, q, holders, run)
		} else {
			out, begun, err = s.forward(ctx, to, q, run)
		}
		if err == nil || ctx.Err() != nil || run.mayHaveWritten {
			return out, begun, err
		}
		if begun && !canFailOver(err) { // the job itself failed
			return out, begun, err
		}

		if begun && message.CodeOf(err) != message.Busy { // of the two errors that canFailOver accepts, this leaves "unreachable"
			lost++
		}
		if lost == message.MaxJobLost {
			return out, begun, err
		}
		if last == nil || message.CodeOf(last) == message.Unavailable { // any other error is more informative
			last = err
		}
	}
	return message.JobResult{}, false, last
}

// rankNodes returns the nodes that may run a job, best first. holders lists the nodes that hold each of its addresses.
func (s *Dispatcher) rankNodes(holders [][]message.NodeID) []message.NodeID {
	loads := s.cfg.Loads()
	loads[s.host.ID()] = s.cfg.Runner.Running()

	d := s.host.Directory()
	nodes := make([]message.NodeID, len(d.Nodes))
	for i := range nodes {
		nodes[i] = d.Nodes[i].ID
	}

	load := func(id message.NodeID) int { return loads[id] }
	usable := func(id message.NodeID) bool { return id == s.host.ID() || !s.cfg.Suspected(id) }
	return job.Place(holders, nodes, load, usable)
}

// canFailOver reports whether err means that the node is unreachable or full, so that another node may succeed.
func canFailOver(err error) bool {
	var link interface{ MaybeSent() bool } // an error of the transport
	return errors.As(err, &link) || message.CodeOf(err) == message.Busy
}

// handleForwarded serves JOBRUN: another node has placed the job on this one.
func (s *Dispatcher) handleForwarded(m *message.Message, reply service.Reply) {
	runHere := func(ctx context.Context, q message.JobRequest, run *runningJob) (message.JobResult, bool, error) {
		holders, err := s.locate(ctx, q.Addresses)
		if err != nil {
			return message.JobResult{}, false, err
		}
		return s.runLocally(ctx, q, holders, run)
	}
	s.serve(m, reply, runHere)
}

// runFunc runs a job somewhere. If it fails, begun reports whether the job may have started.
type runFunc = func(context.Context, message.JobRequest, *runningJob) (out message.JobResult, begun bool, err error)

// serve decodes a JOB or JOBRUN, calls do in a new goroutine, and replies. A request with a token resumes a paused job.
func (s *Dispatcher) serve(m *message.Message, reply service.Reply, do runFunc) {
	if m.Token != 0 {
		s.resume(m, reply)
		return
	}

	var q message.JobRequest
	if err := json.Unmarshal(m.Data, &q); err != nil {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("invalid job request: %v", err)))
		return
	}
	if max(len(q.Addresses), len(q.References)) > message.MaxJobAddresses || len(q.Args) > message.MaxJobArgs {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("a job accepts at most %d addresses and %d bytes of arguments", message.MaxJobAddresses, message.MaxJobArgs)))
		return
	}

	limit := jobTimeout
	if m.Value > 0 && m.Value < uint64(limit.Milliseconds()) { // the client's timeout, in milliseconds
		limit = time.Duration(m.Value) * time.Millisecond
	}
	end := s.cfg.Uptime.Exact() + limit

	started := s.host.Go(func() {
		// The job's requests check that the names through which the client found its addresses (References) are still valid.
		ctx := byname.Begin(s.host.Context(), q.References...)
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		inTime := func() bool { return s.cfg.Uptime.Exact() < end } // expires also if the machine was suspended
		// The job's client stops sending requests once inTime is false.
		ctx, cancel = stall.WithCaller(ctx, inTime)
		defer cancel()
		ctx = caller.With(ctx, caller.Job{For: uint64(m.Caller)}) // the job's requests are made on behalf of its sender

		// If the job pauses, run.m and run.reply change to those of the permit, which then gets the result.
		run := &runningJob{s: s, m: m, reply: reply}
		out, begun, err := do(ctx, q, run)
		if err != nil {
			a := run.m.Fail(err)
			// A nonzero Value tells the sender that the job had no effects, so that it can run elsewhere.
			switch {
			case s.host.Context().Err() != nil && !run.mayHaveWritten:
				a.Value = message.JobAbandoned
			case !begun:
				a.Value = message.JobNotStarted
			}
			run.reply(a)
			return
		}
		a := run.m.Answer(message.Done, "")
		a.Data = message.JSON(out)
		run.reply(a)
	})
	if !started {
		a := m.Answer(message.Unavailable, "the node is stopping; nothing was changed")
		a.Value = message.JobAbandoned
		reply(a)
	}
}

// forward runs the job on another node and waits. That node always pauses the job before its first write, and replies with a
// token. If the client set AskFirst, forward passes the token on, and the client then resumes the job and gets the result
// directly from that node. Otherwise forward resumes the job itself.
func (s *Dispatcher) forward(
	ctx context.Context, to message.NodeID, q message.JobRequest, run *runningJob,
) (out message.JobResult, begun bool, err error) {
	m := message.New(message.JOBRUN)
	m.Flags = message.AskFirst
	m.Data = message.JSON(q)
	if deadline, ok := ctx.Deadline(); ok {
		m.Value = uint64(max(time.Until(deadline).Milliseconds(), 1)) // the timeout; 0 would mean the default
	}
	a, err := s.host.Heap().RPC.AskNode(ctx, to, m) // resends, which is safe until the job may write
	if a != nil {
		err = nil // refusals are handled below
	}

	wrote := "nothing was changed"                        // what the errors below say about the job's effects
	paused := err == nil && a.Flags&message.AskFirst != 0 // in a reply, the flag means that the job waits for a permit
	if paused {
		run.mayHaveWritten = true
		if run.m.Flags&message.AskFirst != 0 {
			run.reportPaused(a.Token, to) // answers the client, so the result below goes nowhere
			return out, true, nil
		}
		// Send the permit, and wait for the result. It is sent only once, because the job may write from now on.
		m = message.New(message.JOBRUN)
		m.Token = a.Token
		a, err = s.cfg.AskOnce(ctx, to, m)
		wrote = "some of the job's writes may have been applied"
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return out, true, message.Errorf(message.Timeout, "node %s did not finish the job in time; %s", to, wrote)
	}
	if err != nil {
		var link interface{ MaybeSent() bool }
		begun = !errors.As(err, &link) || link.MaybeSent() // unless the transport knows that the request never left
		text := fmt.Sprintf("node %s became unreachable during the job; %s", to, wrote)
		return out, begun, &message.Error{Code: message.Unavailable, Text: text, Err: err}
	}
	if err := a.Err(); err != nil {
		begun = a.Value == 0 // otherwise it is JobNotStarted or JobAbandoned
		return out, begun, err
	}
	err = json.Unmarshal(a.Data, &out)
	return out, true, err
}

// locate returns the nodes that hold each address.
func (s *Dispatcher) locate(ctx context.Context, addresses []message.JobAddress) ([][]message.NodeID, error) {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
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

// runLocally runs a job on this node. holders lists the nodes that hold each address, for the statistics. begun reports whether
// the job left the queue: only then can it have written.
func (s *Dispatcher) runLocally(
	ctx context.Context, q message.JobRequest, holders [][]message.NodeID, run *runningJob,
) (_ message.JobResult, begun bool, _ error) {
	var module job.Module
	if !job.Builtin(q.Job) {
		j, err := jobs.Find(ctx, s.host.Heap().JobClient, q.Job)
		if err != nil {
			return message.JobResult{}, false, err
		}
		module = func(ctx context.Context) (string, []byte, error) {
			begun = true // the Runner calls this once the job has left the queue
			bytes, err := s.modules.get(j.SHA256, func() ([]byte, error) { return jobs.Module(ctx, s.host.Heap().JobClient, j) })
			return j.SHA256, bytes, err
		}
	}

	begin := time.Now()
	heap := s.cfg.Near()
	data := &jobData{heap: heap, readRegister: heap.ReadRegister, beforeWrite: run.awaitPermit}
	result, read, err := s.cfg.Runner.Run(ctx, q, module, data) // read has the bytes that the job has read from each address
	// A built-in job has no module, so only an access to its data shows that it has started.
	begun = begun || data.touched
	if err != nil {
		return message.JobResult{}, begun, err
	}

	out := message.JobResult{
		Job:    q.Job,
		Node:   s.host.ID(),
		Result: result,
		Holds:  job.CountStored(holders),
		Millis: float64(time.Since(begin).Microseconds()) / 1000,
	}
	for i, bytes := range read {
		if slices.Contains(holders[i], s.host.ID()) {
			out.LocalBytes += bytes
		} else {
			out.RemoteBytes += bytes
		}
	}
	return out, true, nil
}

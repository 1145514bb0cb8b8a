package matrix

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Operation is something that happens to a cluster, or that its operator does.
type Operation struct {
	Name string

	perform func(*run) // leaves every node running and every fault healed
	nodes   int        // that it needs at least
	options []testcluster.Option
	skew    time.Duration // the largest difference between two clocks that it causes
	fills   bool          // it fills the heap
	packed  bool          // the cluster has three nodes, and fills its companies one after another
	resizes bool          // half of the seeds use --learn, with which it changes the size of every quorum
}

// Operations lists the columns of the matrix.
func Operations() []Operation {
	return []Operation{
		{Name: "kill", perform: outage(kill)},
		{Name: "power failure of one node", perform: outage(func(r *run) { r.powerFailure(r.running()[:1]) })},
		{Name: "power failure of all nodes", perform: outage(func(r *run) { r.powerFailure(r.running()) })},
		{Name: "stall", perform: outage(stall)},
		{Name: "partition", perform: outage(partition)},
		{Name: "one-way cut", perform: outage(oneWayCut)},
		{Name: "half-open connections", perform: outage(halfOpen)},
		clockSteps("small clock steps", 500*time.Millisecond),
		clockSteps("large clock steps", time.Hour),
		{Name: "lead", perform: func(r *run) { r.lead(false) }},
		{Name: "lead to a stalled node", perform: func(r *run) { r.lead(true) }},
		{Name: "rolling restart", perform: rollingRestart},
		{Name: "node add and remove", perform: addAndRemove, resizes: true},
		{Name: "snapshot", perform: func(r *run) { r.dropSnapshot(r.snapshot()) }},
		{Name: "restore", perform: func(r *run) { r.whileCompacting(restore) }},
		{Name: "recover", perform: outage(func(r *run) { r.recover(false) }), nodes: 5},
		{Name: "recover from a stale replica", perform: outage(func(r *run) { r.recover(true) }), nodes: 5},
		{Name: "recover registers", perform: outage(recoverRegisters), nodes: 5},
		{Name: "salvage", perform: outage(salvage)},
		{Name: "salvage from stale nodes", perform: outage(salvageStale)},
		{Name: "upgrade", perform: upgrade, options: []testcluster.Option{testcluster.Format(5)}},
		{Name: "upgrade from format 6", perform: upgrade, options: []testcluster.Option{testcluster.Format(6)}},
		{Name: "upgrade from format 7", perform: upgrade, options: []testcluster.Option{testcluster.Format(7)}},
		{Name: "full heap", perform: fullHeap, fills: true},
		{Name: "nearly full disk", perform: nearlyFullDisk, fills: true},
		{Name: "change of memory", perform: changeMemory},
		{Name: "another cluster", perform: outage(anotherCluster)},
		{Name: "trace", perform: outage(traceKill)},
		{Name: "full packed heap", perform: fullHeap, fills: true, packed: true},
		{Name: "widen a packed heap", perform: func(r *run) { widen(r); outage(kill)(r) }, packed: true},
		{Name: "node add and remove in a packed heap", perform: addAndRemove, packed: true},
		{Name: "sql", perform: queryPageTables},
		{Name: "abandoned drop", perform: func(r *run) { r.whileCompacting(abandonDrop) }},
		{Name: "killed restore", perform: killedRestore},
	}
}

// lasts is the length of a fault: some are shorter than an election timeout, and some longer than a request's.
func (r *run) lasts() time.Duration { return r.between(100*time.Millisecond, 2500*time.Millisecond) }

func kill(r *run) {
	ids := r.running()[:1+r.dice.IntN(2)]
	r.fault("kill nodes %v", ids)
	r.Kill(ids...)
	r.pass(r.lasts())
	r.restart(ids...)
}

// traceKill kills nodes while all nodes record their events, and then orders the events as the shell's `trace` does.
func traceKill(r *run) {
	fetch := func() (lanes []trace.Lane) {
		for _, id := range r.running() {
			r.operate("fetch the events of node "+id.String(), func(ctx context.Context) error {
				var cursor trace.Cursor
				a, err := r.admin.Ask(ctx, id, cursor.Request(true))
				if err != nil {
					return err
				}
				b, err := cursor.Read(a)
				lanes = append(lanes, trace.Lane{Node: id, Events: b.Events})
				return err
			})
		}
		return lanes
	}
	fetch()
	kill(r)
	if t := trace.Build(fetch(), r.directory()); !slices.ContainsFunc(t.Steps, func(s trace.Step) bool { return s.Kind == trace.Start }) {
		r.fail(history.Stuck, "the trace of a restart has %d events, but no start", len(t.Steps))
	}
	r.compareLogs()
	r.checkElections()
}

// compareLogs checks the view of `raft`: replicas that know an entry to be committed must have the same entry.
func (r *run) compareLogs() {
	for _, c := range r.directory().Companies {
		r.operate("compare the Raft logs of company "+c.ID.String(), func(ctx context.Context) error {
			v, err := r.admin.RaftLogs(ctx, c.ID, raftlog.View{})
			terms, compared := map[uint64]uint64{}, false // by index
			for _, x := range v.Replicas {
				for _, e := range x.Entries {
					if !x.Answered() || e.Index > x.Commit {
						continue
					}
					term, seen := terms[e.Index]
					if seen && term != e.Term {
						r.fail(history.Diverged, "committed entry %d of company %s has the terms %d and %d: %+v", e.Index, c.ID, term, e.Term, v)
					}
					terms[e.Index], compared = e.Term, compared || seen
				}
			}
			if err == nil && !compared && !slices.ContainsFunc(v.Replicas, func(x raftlog.Replica) bool { return x.First > x.Last }) {
				return errors.New("no two replicas have reported the same committed entry") // and no snapshot has emptied a log
			}
			return err
		})
	}
}

// checkElections checks the report of `leaders`: a node votes for at most one candidate in a term.
func (r *run) checkElections() {
	r.operate("list the elections", func(ctx context.Context) error {
		report, err := r.admin.ExplainElections(ctx)
		counted := false
		for _, t := range report.Terms {
			counted = counted || len(t.Votes) > 1
			for _, f := range report.Failures {
				if f.Company == t.Company && f.Term == t.Term && slices.ContainsFunc(f.Votes, func(n message.NodeID) bool { return slices.Contains(t.Votes, n) }) {
					r.fail(history.Diverged, "a node voted twice in one term: %+v and %+v", t, f)
				}
			}
		}
		if err == nil && !counted {
			return errors.New("no election has its votes")
		}
		return err
	})
}

func (r *run) powerFailure(ids []message.NodeID) {
	r.fault("power failure of nodes %v", ids)
	r.PowerOff(r.dice, ids...)
	r.pass(r.lasts())
	r.restart(ids...)
}

func stall(r *run) {
	id := r.running()[0]
	r.fault("stall node %s", id)
	r.Host(id).Stall(true)
	r.pass(r.lasts())
	r.Host(id).Stall(false)
}

// partition separates a minority from the other nodes. Clients reach both sides.
func partition(r *run) {
	ids := r.running()
	minority, majority := ids[:len(ids)/2], ids[len(ids)/2:]
	block := func(on bool) {
		for _, a := range minority {
			for _, b := range majority {
				r.Network.Block(r.Host(a), r.Host(b), on)
				r.Network.Block(r.Host(b), r.Host(a), on)
			}
		}
	}
	r.fault("partition %v from %v", minority, majority)
	block(true)
	r.pass(r.lasts())
	block(false)
}

// oneWayCut drops the messages that a node sends to some others, or that it receives from them.
func oneWayCut(r *run) {
	ids, outgoing := r.running(), r.dice.IntN(2) == 0
	cut := func(on bool) {
		for _, other := range ids[1 : 2+len(ids)/2] {
			if outgoing {
				r.view(ids[0]).Links[other] = faults.Link{Cut: on}
			} else {
				r.view(other).Links[ids[0]] = faults.Link{Cut: on}
			}
		}
		r.inject()
	}
	r.fault("cut one way between node %s and %v; outgoing: %t", ids[0], ids[1:2+len(ids)/2], outgoing)
	cut(true)
	r.pass(r.lasts())
	cut(false)
}

// halfOpen silences the connections of a node, or those of the clients. New connections work.
func halfOpen(r *run) {
	id := r.running()[0]
	host, whose := r.Host(id), "node "+id.String()
	if r.dice.IntN(3) == 0 {
		host, whose = r.Clients, "the clients"
	}
	r.fault("the connections of %s are half-open", whose)
	host.DropConnections()
	r.pass(2 * r.lasts())
	host.Boot()
}

// clockSteps sets the clocks of two nodes wrong by up to most, each in its own direction, and then right again.
func clockSteps(name string, most time.Duration) Operation {
	return Operation{Name: name, skew: 2 * most, perform: func(r *run) {
		ids := r.running()[:2]
		for _, id := range ids {
			r.view(id).Clock = r.between(-most, most)
			r.fault("the clock of node %s is off by %v", id, r.view(id).Clock)
			r.pass(r.lasts())
		}
		for _, id := range ids {
			r.view(id).Clock = 0
		}
		r.inject()
	}}
}

// lead transfers the leadership of each company. With stalled, the successor stands still for the first part of the transfer.
func (r *run) lead(stalled bool) {
	d := r.directory()
	for _, c := range shuffled(r.dice, d.Companies) {
		to := r.owners(&c)[0]
		if stalled {
			r.relieve(d, to)
			length, host := r.between(300*time.Millisecond, 1500*time.Millisecond), r.Host(to)
			r.fault("stall node %s for %v", to, length)
			host.Stall(true)
			time.AfterFunc(length, func() { host.Stall(false) })
		}
		r.transfer(c.ID, to)
		r.pass(r.between(100*time.Millisecond, 400*time.Millisecond))
	}
}

func (r *run) transfer(c message.CompanyID, to message.NodeID) {
	r.operate("lead "+c.String()+" "+to.String(), func(ctx context.Context) error { return r.admin.Lead(ctx, c, to) })
}

// relieve takes all leaderships from a node, so that stalling it deposes no leader.
func (r *run) relieve(d *message.Directory, id message.NodeID) {
	for _, c := range d.Companies {
		if owners := r.owners(&c); slices.Contains(owners, id) {
			r.transfer(c.ID, slices.DeleteFunc(owners, func(o message.NodeID) bool { return o == id })[0])
		}
	}
}

// stopGracefully stops a node as SIGTERM does.
func (r *run) stopGracefully(id message.NodeID) {
	r.result.Operations++
	r.note("stop node %s", id)
	if err := r.Nodes[id].Drain(r.ctx); err != nil {
		r.note("node %s did not drain completely: %v", id, err)
		defer r.load.MayLoseLeader()()
		defer time.Sleep(election)
	}
	r.Stop(id)
}

func rollingRestart(r *run) {
	for _, id := range r.running() {
		r.stopGracefully(id)
		r.pass(r.between(0, 300*time.Millisecond))
		r.restart(id)
		r.awaitHealth()
	}
}

// addAndRemove replaces a node: replicas, registers and snapshots move to the new one, and away from the old one.
func addAndRemove(r *run) {
	old, id := r.running()[0], r.snapshot()
	r.result.Operations++
	r.note("add a node")
	r.Join(1 + r.dice.Uint64N(1<<32))
	r.Announce()
	r.publish()
	r.pass(r.lasts())
	r.operate("remove node "+old.String(), func(ctx context.Context) error {
		_, err := r.admin.Control.RemoveNode(ctx, old, func(string) { r.pass(200 * time.Millisecond) })
		return err
	})
	r.Stop(old)
	r.publish()
	r.operate("read the snapshot", func(ctx context.Context) error {
		_, err := r.admin.SaveSnapshot(ctx, io.Discard, id, "", nil)
		return err
	})
}

// upgrade raises the format in the first round. In later ones the cluster has the data of both formats.
func upgrade(r *run) {
	rollingRestart(r)
	r.operate("upgrade", func(ctx context.Context) error { _, err := r.admin.Control.Upgrade(ctx); return err })
	r.await("start the other workloads", r.load.Upgraded)
}

// fullHeap allocates all memory, and frees it after a while.
func fullHeap(r *run) {
	var blocks []message.Addr
	for size := uint64(4 << 20); size >= 16; size /= 8 {
		r.await("fill the heap", func(ctx context.Context) error {
			for {
				a, err := r.admin.Malloc(ctx, size)
				if message.CodeOf(err) == message.OutOfMemory {
					return nil
				} else if err != nil {
					return err
				}
				blocks = append(blocks, a.Address)
			}
		})
	}
	r.fault("the heap is full")
	r.pass(time.Second + r.lasts())
	r.note("free the heap")
	for _, a := range blocks {
		r.await("free "+a.String(), func(ctx context.Context) error { return r.admin.Free(ctx, a) })
	}
}

package matrix

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Operation is something that happens to a cluster, or that its operator does.
type Operation struct {
	Name string

	perform func(*run) // leaves every node running and every fault healed
	nodes   int        // the minimum size of the cluster
	drawn   bool       // it is a Sequence, whose world is drawn from the seed

	// These describe its world when it runs alone, as a fixed cell.
	options  []testcluster.Option
	previous bool // the nodes run the previous release; this also holds for a world that is drawn for the operation
	packed   bool // the cluster fills its companies one after another
	small    bool // the cluster has three nodes
	zoned    bool // the cluster has six nodes in three zones
	resizes  bool // half of the seeds use --learn, so that adding or removing a node changes the size of every quorum

	// These say how a sequence may use it.
	family   family                        // a sequence prefers operations of one family; without one, no sequence uses it
	fits     func(*message.Directory) bool // nil if any cluster will do
	overlaps bool                          // it may run during another operation
}

// Sequence is the operation whose seed chooses a world, and several other operations.
func Sequence() Operation { return Operation{Name: "sequence", perform: sequence, drawn: true} }

// Operations lists the columns of the matrix.
func Operations() []Operation { return slices.Concat(commonOperations(), rareOperations()) }

// FixedCells lists the runs with which CI covers every operation. An odd seed adds an ordinary fault to the operation.
func FixedCells() (all []Config) {
	for _, op := range commonOperations() {
		all = append(all, Config{Operation: op, Seed: 1}, Config{Operation: op, Seed: 2})
	}
	for _, op := range rareOperations() {
		all = append(all, Config{Operation: op, Seed: 1})
	}
	return all
}

// commonOperations lists those that CI runs both with and without an ordinary fault.
//
// Two wrappers recur. outage(f) tells the workloads that f may depose leaders. r.whileCompacting(f) first leaves gaps between
// values, so that the companies compact them while f runs. An operation without a family runs only as a fixed cell.
func commonOperations() []Operation {
	fault := func(name string, perform func(*run)) Operation {
		return Operation{Name: name, perform: outage(perform), family: outages, overlaps: true}
	}
	// clock sets clocks wrong by up to most.
	clock := func(name string, most time.Duration) Operation {
		return Operation{Name: name, perform: clockSteps(most), family: outages}
	}

	return []Operation{
		fault("kill", kill),
		fault("power failure of one node", powerFailureOfOne),
		fault("power failure of all nodes", func(r *run) { r.powerFailure(r.running()) }),
		fault("stall", stall),
		fault("partition", partition),
		fault("one-way cut", oneWayCut),
		fault("half-open connections", halfOpen),
		clock("small clock steps", 500*time.Millisecond),
		clock("large clock steps", time.Hour),
		{Name: "lead", perform: func(r *run) { r.lead(false) }, family: members, overlaps: true},
		{Name: "lead to a stalled node", perform: func(r *run) { r.lead(true) }, family: members, fits: replicated},
		{Name: "rolling restart", perform: rollingRestart, family: members},
		{Name: "node add and remove", perform: addAndRemove, resizes: true, family: members},
		{Name: "snapshot", perform: rotateSnapshots, family: backups, overlaps: true},
		{Name: "restore", perform: func(r *run) { r.whileCompacting(restore) }},
		{
			Name:    "recover",
			perform: outage(func(r *run) { r.recover(false) }),
			nodes:   5,
			family:  members,
			fits:    recoverable,
		},
		{
			Name:    "recover from a stale replica",
			perform: outage(func(r *run) { r.recover(true) }),
			nodes:   5,
			family:  backups,
			fits:    recoverable,
		},
		{Name: "recover registers", perform: outage(recoverRegisters), nodes: 5, family: members, fits: recoverable},
		{Name: "salvage", perform: outage(salvage), family: backups},
		{Name: "salvage from stale nodes", perform: outage(salvageStale), nodes: 3, family: backups, fits: recoverable},
		{Name: "upgrade", perform: upgrade, previous: true, family: members, fits: canUpgrade},
		{Name: "restore across an upgrade", perform: restoreAcrossUpgrade, previous: true, family: backups, fits: canUpgrade},
		{Name: "full heap", perform: fullHeap, family: resources},
		{Name: "nearly full disk", perform: nearlyFullDisk, family: resources},
		{Name: "full heap on a small machine", perform: smallMachine, family: resources},
		{Name: "change of memory", perform: changeMemory, family: resources},
		{Name: "another cluster", perform: outage(anotherCluster), family: outages, fits: hasOriginalNodes},
		{Name: "trace", perform: outage(traceKill), family: outages, fits: replicated},
		{Name: "full packed heap", perform: fullHeap, packed: true},
		{Name: "widen a packed heap", perform: widenAndKill, packed: true, family: resources, fits: canWiden},
		{Name: "node add and remove in a packed heap", perform: addAndRemove, packed: true},
		{Name: "abandoned drop", perform: func(r *run) { r.whileCompacting(abandonDrop) }},
		{Name: "abandoned switch of pager", perform: abandonSwitches, family: outages},
		{Name: "step through Raft", perform: outage(stepRaft), nodes: 3, family: outages, fits: replicated},
		{Name: "killed restore", perform: killedRestore, family: backups},
	}
}

// rareOperations lists those that CI runs once, because they are expensive or vary a common one.
func rareOperations() []Operation {
	createdIn := func(format int) []testcluster.Option { return []testcluster.Option{testcluster.Format(format)} }

	return []Operation{
		{Name: "storm", perform: outage(storm), nodes: 3, family: outages, overlaps: true},
		{Name: "restores", perform: restore, family: backups, overlaps: true},
		{Name: "backup to a new cluster", perform: outage(backUp), family: backups},
		{Name: "salvage copies", perform: outage(salvageCopies), family: backups},
		{Name: "scheduled snapshots", perform: scheduleSnapshots, family: backups},
		{Name: "destroy the tolerated nodes", perform: outage(destroyTolerated), family: members, fits: replicated},
		{
			Name:    "return over a slow link",
			perform: outage(slowReturn),
			options: []testcluster.Option{shortLogs},
			family:  members,
			fits:    survivesANode,
		},
		{Name: "demo", perform: outage(demoAmongKills)},
		{Name: "node add", perform: addNode, family: members},
		{Name: "node remove", perform: removeSomeNode, nodes: 4, family: members, fits: hasSpareNode},
		{Name: "lose a node", perform: outage(loseNode), nodes: 4, family: members, fits: hasSpareNode},
		{Name: "lose a zone", perform: outage(loseZone), nodes: 4, family: outages, fits: canLoseZone},
		{
			Name:    "replace nodes of a filled heap",
			perform: outage(replaceInFilledHeap),
			nodes:   4,
			zoned:   true,
			options: []testcluster.Option{testcluster.ReplaceAfter(2 * time.Second)},
			family:  members,
			fits:    replacesNodes,
		},
		{Name: "move registers", perform: spreadRegisters, nodes: 4, family: members, fits: hasSpareNode},
		{Name: "change of replicas", perform: outage(changeReplicas), nodes: 5, family: members, fits: canChangeReplicas},
		{Name: "master", perform: chooseMaster, family: members},
		{Name: "compaction", perform: func(r *run) { r.whileCompacting(outage(kill)) }, family: resources},
		{Name: "spanning allocation", perform: spanCompanies, family: resources, fits: canSpan},
		{Name: "damaged snapshots", perform: outage(damageSnapshots), family: backups, fits: replicated},
		{Name: "damaged snapshot files of a running node", perform: damageRunningNode, family: backups, fits: replicated},
		{Name: "damaged snapshot files of a stopped node", perform: outage(damageStoppedNode), family: backups, fits: replicated},
		{
			Name:    "damaged files of any kind",
			perform: outage(damageSomeFiles),
			options: []testcluster.Option{shortLogs},
			family:  backups,
			fits:    survivesANode,
		},
		{Name: "lost snapshot files", perform: outage(loseSnapshotFiles), family: backups},
		{Name: "restore of a damaged snapshot", perform: restoreDamaged, family: backups},
		{Name: "rolled-back node", perform: outage(rollBackNode), nodes: 3, family: outages, fits: mirrored},
		{Name: "flipped bits", perform: outage(flipBits), family: outages, fits: replicated},
		{Name: "missed writes", perform: outage(missWrites), small: true, family: outages, fits: mirrored},
		{
			Name:    "cached writes",
			perform: cacheWrites,
			nodes:   3,
			options: []testcluster.Option{writeBack},
			family:  outages,
			fits:    func(d *message.Directory) bool { return d.Settings.WriteBack },
		},
		{Name: "cache fills", perform: raceFills, nodes: 3},
		{Name: "new address", perform: outage(changeAddress), nodes: 3, family: members},
		{
			Name:    "lie",
			perform: lie,
			nodes:   4,
			options: []testcluster.Option{signed},
			family:  outages,
			fits:    func(d *message.Directory) bool { return d.Settings.Signed },
		},
		{Name: "slow disks", perform: outage(slowDisks), nodes: 3, family: resources},
		{Name: "slow network", perform: outage(slowNetwork), nodes: 3, family: outages},
		{Name: "slow client", perform: slowClient, family: resources},
		{Name: "overload", perform: overload, family: resources},
		{Name: "large transfers", perform: largeTransfers, family: resources},
		{Name: "idle", perform: idle, family: resources},
		{Name: "abandoned upload and transaction", perform: abandonUploadAndTransaction, family: resources},
		{Name: "backup across an upgrade", perform: backUpAcrossUpgrade, previous: true, family: backups, fits: canUpgrade},
		{Name: "upgrade of a cluster created in format 5", perform: upgrade, previous: true, options: createdIn(5)},
		{Name: "node add and remove in a cluster created in format 7", perform: addAndRemove, options: createdIn(7)},
		{Name: "crash before replying", perform: outage(crashBeforeReplying), family: outages},
	}
}

// suits reports whether a sequence may use the operation on a cluster.
func (op Operation) suits(d *message.Directory, running int) bool {
	return op.family != fixedOnly && op.possibleIn(d, running)
}

// possibleIn reports whether a cluster meets the operation's requirements.
func (op Operation) possibleIn(d *message.Directory, running int) bool {
	return running >= op.nodes && (op.fits == nil || op.fits(d))
}

func replicated(d *message.Directory) bool { return d.Settings.Replicas >= 3 }

// survivesANode reports whether writes succeed while a node is down.
func survivesANode(d *message.Directory) bool { return replicated(d) && d.Settings.Acks != "all" }

// hasOriginalNodes reports whether no node has joined or left.
func hasOriginalNodes(d *message.Directory) bool {
	return len(d.Nodes) == d.Settings.Nodes && len(d.Present()) == len(d.Nodes)
}

func widenAndKill(r *run) {
	widen(r)
	outage(kill)(r)
}

func removeSomeNode(r *run) { r.removeNode(r.running()[0]) }

// idle pauses the load until the companies are quiescent, and sometimes until old records expire. Then it performs a random
// operation on the idle cluster.
func idle(r *run) {
	resume := r.load.Pause()
	defer resume()
	time.Sleep(oneOf(r.dice, 5*time.Second, 15*time.Second, 70*time.Second))
	r.meanwhile(0) // draws the operation, and performs it without a delay
}

// lead transfers the leadership of each company to a random owner. If stalled is set, that owner is stalled during the first
// part of the transfer.
func (r *run) lead(stalled bool) {
	if stalled && r.Settings.WriteBack { // a stalled holder cannot flush its cache before its lease ends
		endOutage := r.load.MayLoseLeader()
		defer endOutage()
	}
	d := r.directory()
	for _, c := range shuffled(r.dice, d.Companies) {
		to := r.owners(&c)[0]
		if stalled {
			r.relieve(d, to)
			r.stallFor(to, r.between(300*time.Millisecond, 1500*time.Millisecond))
		}
		r.transfer(c.ID, to)
		r.pass(r.between(100*time.Millisecond, 400*time.Millisecond))
	}
}

// transfer makes a node the leader of a company.
func (r *run) transfer(c message.CompanyID, to message.NodeID) {
	r.operate("lead "+c.String()+" "+to.String(), func(ctx context.Context) error {
		d := r.directory()
		if !slices.Contains(d.Company(c).OwnerNodes(), to) || d.Node(to).Leaving { // its replica has moved, or is about to
			return nil
		}
		return r.admin.Lead(ctx, c, to)
	})
}

// relieve takes all leaderships from a node, so that stalling it deposes no leader.
func (r *run) relieve(d *message.Directory, id message.NodeID) {
	for _, c := range d.Companies {
		owners := r.owners(&c)
		if slices.Contains(owners, id) {
			others := slices.DeleteFunc(owners, func(o message.NodeID) bool { return o == id })
			r.transfer(c.ID, others[0])
		}
	}
}

// stopGracefully stops a node as SIGTERM does.
func (r *run) stopGracefully(id message.NodeID) {
	r.burst() // in a sequence, the stop meets many requests in flight
	r.result.Operations++
	r.note("stop node %s", id)
	// Drain hands the node's leaderships over. If that fails, the stop may depose a leader, so announce that to the workloads
	// until an election has had time to end.
	if err := r.Nodes[id].Drain(r.ctx); err != nil {
		r.note("node %s did not drain completely: %v", id, err)
		endOutage := r.load.MayLoseLeader()
		defer endOutage()
		defer time.Sleep(election)
	}
	r.Stop(id)
}

func rollingRestart(r *run) {
	for _, id := range r.running() {
		r.restartGracefully(id)
	}
}

// restartGracefully stops a node as SIGTERM does, starts it again, and waits until the cluster is healthy.
func (r *run) restartGracefully(id message.NodeID) {
	r.stopGracefully(id)
	r.pass(r.between(0, 300*time.Millisecond))
	r.restart(id)
	r.awaitHealth()
}

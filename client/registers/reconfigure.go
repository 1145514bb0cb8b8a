package registers

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file moves the registers to another set of nodes. The client only starts the move and waits for it:
//
//  1. checkNewMembers makes sure that enough of the new nodes answer.
//  2. reconfigure sends REGCHANGE to the directory, which records the new members in Registers.Next, beside the current ones in
//     Registers.Members. From then on, every read and write needs a quorum of both.
//  3. The cluster copies the registers, makes the new members the current ones, and empties Registers.Next. awaitMove polls for
//     that.

// RegisterMembers returns the configuration of the registers: their epoch and the nodes that store them.
func (rc RegisterClient) RegisterMembers(ctx context.Context) (message.Registers, error) {
	d, err := rc.refreshDirectory(ctx)
	config := d.Registers
	config.Replicas = ring.RegisterFactor(d) // the actual number of replicas, where the directory may store only an upper limit
	return config, err
}

// SpreadRegisters moves the registers to exactly these nodes, and returns when the move is complete. progress, which may be
// nil, receives status lines for the user. If ctx ends first, the error is Timeout and the move continues.
//
// Unavailable means that too few of the nodes answer, and Fenced that another change came first. In both cases nothing was
// changed.
func (rc RegisterClient) SpreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error {
	// Under an idempotency key, Decide calls the second function instead of the first if an earlier attempt has already committed
	// the change. Both must send through the client that Decide passes, and Derive returns a client that does so.
	_, err := idempotency.Decide(ctx, rc.rpc, message.REGCHANGE,
		func(cl *rpc.Client) (struct{}, error) {
			return struct{}{}, Derive(rc, cl).reconfigure(ctx, nodes, progress)
		},
		func(cl *rpc.Client, _ []byte) (struct{}, error) {
			return struct{}{}, Derive(rc, cl).awaitReconfiguration(ctx)
		})
	return err
}

// reconfigurationPoll is how often a client checks whether the registers have moved.
const reconfigurationPoll = 50 * time.Millisecond

var errRegistersMoving = message.Errorf(message.Timeout, "the registers are still moving; the move continues in the background, and `reg members` shows when it is complete")

// awaitReconfiguration waits until no move is in progress. It is for a retry whose change an earlier attempt has committed.
func (rc RegisterClient) awaitReconfiguration(ctx context.Context) error {
	return rc.awaitMove(ctx, func(ctx context.Context) bool {
		d, err := rc.rpc.Decided(ctx)
		return err == nil && len(d.Registers.Next) == 0
	})
}

// awaitMove polls until done reports true. A move may take any time, so awaitMove gives up only if ctx ends or the move is
// stuck.
//
// Besides its deadline, ctx may carry a step timeout, which wait.Step applies. Each time that a step expires, awaitMove checks
// that the move can still advance. If it can, another step begins.
func (rc RegisterClient) awaitMove(ctx context.Context, done func(context.Context) bool) error {
	for {
		step, cancel := wait.Step(ctx)
		finished := done(step)
		for !finished && wait.Sleep(step, reconfigurationPoll) {
			finished = done(step)
		}
		cancel()
		if finished {
			return nil
		}

		// The move needs three quorums. Decided succeeds only if the directory has one. checkNewMembers then probes the current
		// members, and the next ones.
		//
		// d is nil if Decided fails. So the members are taken from the cached directory, which Decided updates, and d is used
		// only while err is nil.
		d, err := rc.rpc.Decided(ctx)
		current := rc.rpc.Directory().Registers.Members
		next := rc.rpc.Directory().Registers.Next
		for _, members := range [][]message.Member{current, next} {
			if err == nil && len(members) > 0 {
				err = rc.checkNewMembers(ctx, d, nodesOf(members))
			}
		}
		if ctx.Err() != nil {
			return errRegistersMoving
		}
		if err != nil {
			return message.Errorf(message.Unavailable, "the move of the registers cannot advance, because they or the directory have no majority; it continues once there is one; run `status` for advice")
		}
	}
}

func nodesOf(members []message.Member) (nodes []message.NodeID) {
	for _, m := range members {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// reconfigure commits a change of the membership, and waits until the registers have moved.
func (rc RegisterClient) reconfigure(ctx context.Context, nodes []message.NodeID, progress func(string)) error {
	d, err := rc.rpc.Decided(ctx)
	if err != nil {
		return err
	}

	wanted := slices.Clone(nodes)
	slices.Sort(wanted)
	wanted = slices.Compact(wanted)
	isWanted := func(members []message.Member) bool {
		return slices.EqualFunc(members, wanted, func(m message.Member, n message.NodeID) bool { return m.Node == n })
	}
	if !isWanted(d.Registers.Members) { // if the members stay the same, there are no new ones to check
		if err := rc.checkNewMembers(ctx, d, wanted); err != nil {
			return err
		}
	}

	m := message.New(message.REGCHANGE)
	m.Data = message.JSON(nodes)
	message.Set(m, message.RegChangeRequest{Epoch: d.Registers.Epoch}) // the change is Fenced if another one has come first
	if err := rc.rpc.ChangeDirectory(ctx, m); err != nil {
		return err
	}

	reported := "" // the last status line
	return rc.awaitMove(ctx, func(ctx context.Context) bool {
		d, err := rc.refreshDirectory(ctx)
		if err != nil {
			return false
		}
		r := d.Registers
		// An empty Next is not enough: a directory from before the change has that too, but with the old members.
		if len(r.Next) == 0 && isWanted(r.Members) {
			return true
		}
		text := fmt.Sprintf("moving registers from nodes %s to %s", memberList(r.Members), rpc.NodeList(wanted))
		if progress != nil && text != reported {
			progress(text)
			reported = text
		}
		return false
	})
}

// checkNewMembers returns an error if, with these nodes as the members, some shard would have no reachable quorum.
//
// reconfigure calls it before a move. Once the move begins, every operation also needs a quorum of the new replicas, and
// without one the move never ends. awaitMove calls it during a move, for the current members too, and replaces the error's
// text.
func (rc RegisterClient) checkNewMembers(ctx context.Context, d *message.Directory, nodes []message.NodeID) error {
	// Build the configuration that the move would lead to. The layout is the number of replicas, and the nodes' zones and hosts.
	layout := d.Registers.Target()
	next := message.Registers{Replicas: layout.Replicas, Sites: layout.Sites}
	for _, id := range nodes {
		if n := d.Node(id); n != nil { // an unknown node is left for the directory to refuse
			next.Members = append(next.Members, message.Member{Node: id, Incarnation: n.Incarnation})
		}
	}

	// Probe each member with a REGCONF without data, which changes nothing. A node that answers with another incarnation has lost
	// its disk, and does not count.
	var (
		wg        sync.WaitGroup
		mu        sync.Mutex // guards reachable
		reachable = map[message.Member]bool{}
	)
	for _, to := range next.Members {
		wg.Go(func() {
			a, err := rc.rpc.Call(ctx, to.Node, message.New(message.REGCONF), diskQueryTimeout)
			if err == nil && a.Status == message.Done && a.Incarnation() == to.Incarnation {
				mu.Lock()
				reachable[to] = true
				mu.Unlock()
			}
		})
	}
	wg.Wait()

	isReachable := func(m message.Member) bool { return reachable[m] }
	replicas, lacksQuorum := ring.ShardWithoutQuorum(next, quorumFunc(d), isReachable) // the replicas of the first such shard
	if err := ctx.Err(); err != nil || !lacksQuorum {
		return err
	}

	var silent []message.Member
	for _, m := range replicas {
		if !reachable[m] {
			silent = append(silent, m)
		}
	}
	return message.Errorf(message.Unavailable, "cannot move the registers to nodes %s: the replicas on nodes %s would have no quorum (unreachable or wiped: %s); nothing was changed; revive those nodes, or choose others",
		rpc.NodeList(nodes), memberList(replicas), memberList(silent))
}

// quorumFunc returns the function that gives the cluster's quorum size for n replicas.
func quorumFunc(d *message.Directory) func(n int) int {
	if d.Settings.Signed {
		return signed.Quorum
	}
	return registers.Quorum
}

// diskQueryTimeout limits a request that a node may answer only after a slow disk access.
const diskQueryTimeout = 2 * time.Second

func memberList(members []message.Member) string { return rpc.NodeList(nodesOf(members)) }

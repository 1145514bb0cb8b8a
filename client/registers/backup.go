package registers

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has what snapshots need to save and restore registers: a list of all of them, and reads and writes by a majority.

const (
	listPage        = 4096                  // registers in one reply to REGLIST, which is the most that a node sends
	listTimeout     = 5 * time.Second       // for one page
	maxListAttempts = 8                     // while the configuration keeps changing
	listRetry       = 50 * time.Millisecond // the first pause between those attempts
)

// Addresses returns, in order, the address of every user register of which a write completed before the call. It may also
// return registers that have no value yet, or are erased. It asks enough replicas of each shard to intersect every write
// quorum, and does not wait for the others. If too few answer, it returns what they listed, with Unavailable.
//
// Unless pause is 0, each replica first pauses writes for as long as the directory has that epoch.
func Addresses(ctx context.Context, rc RegisterClient, pause uint64) ([]uint64, error) {
	for try := 1; ; try++ {
		d, err := rc.rpc.Decided(ctx)
		if err != nil {
			return nil, err
		}
		all, err := rc.listQuorums(ctx, d, pause)
		retry := message.CodeOf(err) == message.Stale && try != maxListAttempts
		if !retry || !wait.Sleep(ctx, time.Duration(try)*listRetry) {
			return all, err
		}
	}
}

// listQuorums merges the lists of the members. While registers move, the old members suffice, because every write still
// needs a quorum of them. Stale means that the configuration has changed.
func (rc RegisterClient) listQuorums(ctx context.Context, d *message.Directory, pause uint64) ([]uint64, error) {
	asking, cancel := context.WithCancel(ctx)
	defer cancel()

	type list struct {
		member    message.Member
		addresses []uint64
		err       error
	}
	config := d.Registers
	// need(n) is how many of a shard's n replicas must answer, so that each completed write is known to at least one of them.
	need := registers.IntersectionSize
	if d.Settings.Signed {
		need = signed.Quorum // enough that an honest one knows each write
	}

	lists := make(chan list, len(config.Members))
	for _, m := range config.Members {
		go func() { // ends with asking; lists has space for every result
			addresses, err := rc.listMember(asking, m, config.Epoch, pause)
			lists <- list{member: m, addresses: addresses, err: err}
		}()
	}

	// Collect the lists until enough replicas of every shard have answered.
	var all []uint64
	var shard []message.Member // the replicas of a shard that lacks a quorum so far
	listed := map[message.Member]bool{}
	hasListed := func(m message.Member) bool { return listed[m] }
	for range config.Members {
		l := <-lists
		// One Stale reply restarts the listing, unless the registers are signed: a Byzantine replica could reply Stale forever.
		if message.CodeOf(l.err) == message.Stale && !d.Settings.Signed {
			return nil, l.err
		}
		listed[l.member] = l.err == nil
		if l.err == nil {
			all = append(all, l.addresses...)
		}

		var lacksQuorum bool
		shard, lacksQuorum = ring.ShardWithoutQuorum(config, need, hasListed)
		if !lacksQuorum {
			slices.Sort(all)
			return slices.Compact(all), nil
		}
	}

	// All members have answered or failed, and some shard still lacks a quorum. Find out why.
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if rc.rpc.CurrentDirectory(ctx).Registers.Epoch > config.Epoch {
		return nil, errMoved
	}
	unreachable := slices.DeleteFunc(slices.Clone(shard), hasListed)
	return all, message.Errorf(message.Unavailable, "the registers on nodes %s have no quorum (unreachable: %s)",
		memberList(shard), memberList(unreachable))
}

var errMoved = message.Errorf(message.Stale, "the registers moved to other nodes while they were being listed; try again")

// listMember returns the addresses that one member stores. It fails if the member is in a later epoch, because it may then have
// deleted some.
func (rc RegisterClient) listMember(ctx context.Context, member message.Member, epoch, pause uint64) (all []uint64, err error) {
	var from uint64
	for {
		m := message.New(message.REGLIST)
		m.SetRegister(message.RegisterID{Address: from})
		m.Value = listPage // the limit
		m.Length = message.KnowsLayouts
		m.SetRegisterPause(pause)
		a, err := rc.rpc.Call(ctx, member.Node, m, listTimeout)
		if err == nil {
			err = a.Err()
		}
		switch {
		case err != nil:
			return nil, err
		case a.RegisterEpoch() > epoch:
			return nil, errMoved
		case a.Incarnation() != member.Incarnation:
			return nil, message.Errorf(message.Unavailable, "node %s has lost its registers", member.Node)
		}

		var rows []struct {
			Space   message.Space `json:"space"`
			Address uint64        `json:"addr"`
		}
		if err := json.Unmarshal(a.Data, &rows); err != nil {
			return nil, fmt.Errorf("decode the register list of node %s: %w", member.Node, err)
		}
		for _, r := range rows {
			if r.Space != message.UserSpace { // the list is sorted by space, and the users' space comes first
				return all, nil
			}
			if len(all) > 0 && r.Address <= all[len(all)-1] {
				return nil, message.Errorf(message.Corrupt, "the register list of node %s is out of order", member.Node)
			}
			all = append(all, r.Address)
		}

		// Stop after a short page, which is the last, or if no address can follow.
		if len(rows) < listPage || all[len(all)-1] == math.MaxUint64 {
			return all, nil
		}
		from = all[len(all)-1] + 1
	}
}

// ReadQuorum is Read for a user's register, except that a majority suffices under `--acks all` too, as it does for the rest of a
// snapshot. pause is as in Addresses.
func ReadQuorum(ctx context.Context, rc RegisterClient, address, pause uint64) (Register, error) {
	return rc.readQuorum(ctx, message.RegisterID{Address: address}, pause)
}

// readQuorum is ReadQuorum for a register in any space.
func (rc RegisterClient) readQuorum(ctx context.Context, id message.RegisterID, pause uint64) (Register, error) {
	if rc.rpc.Directory().Settings.Signed {
		return rc.readSigned(ctx, id)
	}

	run := rc.newCoordinator(id)
	defer run.close()
	run.pause = pause
	run.writeAll = false              // a majority suffices for writing the value back
	c := run.call()                   // the operation's parameters
	c.Values = run.order.nearest(nil) // only the nearest replica returns a value that is larger than inlineBytes
	c.Inline = inlineBytes
	if err := run.run(ctx, registers.NewRead(c)); err != nil {
		return Register{}, err
	}

	got := run.op.Result()
	return rc.finishRead(id, Register{Address: id.Address, Value: got.Value, Tag: got.Tag, Rounds: got.Rounds})
}

// Overwrite stores a value on a quorum under the given tag, which must be greater than the register's and must not be used
// for another value. Repeating it has no effect, even after later writes. Signed registers accept only tags that their
// replicas have certified, so there it is an ordinary write.
func Overwrite(ctx context.Context, rc RegisterClient, address uint64, tag message.Tag, value []byte) error {
	return rc.overwrite(ctx, message.RegisterID{Address: address}, tag, value)
}

// overwrite is Overwrite for a register in any space.
func (rc RegisterClient) overwrite(ctx context.Context, id message.RegisterID, tag message.Tag, value []byte) error {
	if rc.rpc.Directory().Settings.Signed {
		_, err := rc.writeSigned(ctx, id, value)
		return err
	}

	run := rc.newCoordinator(id)
	defer run.close()
	run.restores = true
	run.writeAll = false // a majority suffices, even under `--acks all`
	return run.run(ctx, registers.NewWriteWithTag(run.call(), tag, value))
}

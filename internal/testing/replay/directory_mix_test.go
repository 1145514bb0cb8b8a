package replay

import (
	"fmt"
	"math/rand/v2"

	"dmalloc/message"
)

// directoryMix sends random requests to the directory. Most of them fit its present state, so that they get past the first checks.
type directoryMix struct {
	*script
	dice
	d    *message.Directory
	sent []message.Message
}

func newDirectoryMix(s *script, r *rand.Rand) func(entries int) {
	x := &directoryMix{script: s, dice: dice{r}}
	settings := message.Settings{
		Nodes:     1 + r.IntN(7),
		Companies: pick(x.dice, 0, 2, 5),
		Memory:    pick[uint64](x.dice, 16*mib, 256*mib),
		Packed:    x.percent(70),
	}
	settings.Replicas = min(settings.Nodes, pick(x.dice, 1, 3, 3, 5))
	if settings.Nodes >= 4 && s.format >= signedSince && x.percent(30) {
		settings.Signed = true
		settings.RegisterReplicas = 4
	}

	var hosts []string
	for range settings.Nodes {
		hosts = append(hosts, fmt.Sprint("host-", r.IntN(4)))
		if s.format >= zonesSince {
			settings.Zones = append(settings.Zones, x.zone())
		}
	}
	s.beginDirectory(settings, hosts...)
	return x.addEntries
}

const (
	// signedSince is the first format in which a cluster can be created with signed registers.
	signedSince = 5
	// registerEpochSince is the first release whose clients state the epoch of the registers when a user moves them.
	registerEpochSince = 4
)

func (x *directoryMix) addEntries(n int) {
	kinds := []func() message.Message{x.nodes, x.nodes, x.owners, x.owners, x.registers, x.tables, x.tables, x.names, x.snapshots, x.other}
	for i := range n {
		x.d = x.current()
		x.wait(pick[uint64](x.dice, 0, 0, 0, 10, 60_000))
		if len(x.sent) > 0 && x.percent(5) {
			x.entry(pick(x.dice, x.sent...))
			continue
		}

		m := keyed(len(x.sent)+1, pick(x.dice, kinds...)())
		if x.format >= attemptsSince && x.percent(20) && !x.refusalNamesRelease(m.Op) {
			m = attempt(len(x.sent)+1, pick[uint32](x.dice, 0, 20*60_000), m)
		}
		x.sent = append(x.sent, m)
		x.entry(m)
		if i%checksumEvery == 0 {
			x.checksum()
		}
	}
}

// refusalNamesRelease reports whether op, sent with an Attempt, would store a refusal that names the newest format of the release. The
// log does not say which release wrote it, so no replay can produce that text. The story retryBeforeUpgrade covers the refusal.
func (x *directoryMix) refusalNamesRelease(op message.Op) bool {
	const needsSince = 8
	return x.format < needsSince && (op == message.NEEDS || op == message.REPLICAS)
}

func (x *directoryMix) zone() string { return pick(x.dice, "east", "west", "north") }

func (x *directoryMix) node() message.Node { return pick(x.dice, x.d.Nodes...) }

// company returns a company of the heap.
func (x *directoryMix) company() message.Company { return pick(x.dice, x.d.Companies[1:]...) }

func (x *directoryMix) nodes() message.Message {
	n := x.node()
	switch x.IntN(10) {
	case 0:
		memory := pick[uint64](x.dice, 0, kib, 64*mib)
		return describe(message.ADMIT, message.Node{Key: x.Uint64N(6), Host: "host-0", Zone: x.zone(), Memory: memory})
	case 1:
		n.Incarnation += x.Uint64N(2)
		return describe(message.RETIRE, n)
	case 2:
		return message.Message{Op: pick(x.dice, message.DISMISS, message.GONE, message.GONE), Value: uint64(n.ID)}
	case 3:
		n.Memory = pick[uint64](x.dice, 32*mib, 128*mib)
		n.DiskFull = x.percent(20)
		return describe(message.RESOURCES, n)
	case 4:
		return message.Message{Op: message.MASTER, Value: uint64(n.ID), Size: x.Uint64N(2)}
	case 5:
		n.Boot = 0 // an old copy of its files
	}
	return boot(n, x.zone())
}

func (x *directoryMix) owners() message.Message {
	c := pick(x.dice, x.d.Companies...)
	o := pick(x.dice, c.Owners...)
	needs := message.JSON(map[message.CompanyID]uint64{x.company().ID: x.Uint64N(32) * mib})
	switch x.IntN(12) {
	case 0:
		return recoverCompany(x.d, c.ID)
	case 1:
		owners := []message.Owner{{Node: x.node().ID}}
		return describe(message.FOUND, message.Company{ID: message.CompanyID(len(x.d.Companies)), Owners: owners})
	case 2:
		return message.Message{Op: message.NEEDS, Data: needs}
	case 3:
		return message.Message{Op: message.REPLICAS, Value: x.Uint64N(5), Size: 3 + x.Uint64N(2), Data: needs}
	case 4, 5, 6, 7:
		to := pick(x.dice, x.node().ID, x.node().ID, message.NoNode)
		return describe(message.MOVE, message.Move{Company: c.ID, Node: to, From: pick(x.dice, 0, o.Replica), Epoch: x.d.Epoch})
	}

	// Finish the company's membership change, if it has one.
	done := message.Move{Company: c.ID, Node: o.Node, Replica: o.Replica}
	for _, o := range c.Owners {
		switch {
		case o.Leaving:
			done.Node, done.Replica = message.NoNode, o.Replica
			continue
		case o.Joining:
			done.Node, done.Replica = o.Node, o.Replica
		}
		done.Voters = append(done.Voters, o.Replica)
	}
	return describe(message.REPLACE, done)
}

func (x *directoryMix) registers() message.Message {
	var members []message.NodeID
	for range 1 + x.IntN(8) {
		members = append(members, x.node().ID)
	}
	epoch := x.d.Registers.Epoch

	switch x.IntN(8) {
	case 0:
		return withValue(epoch, describe(message.REGRECOVER, members))
	case 1:
		return withValue(x.d.Epoch, describe(message.REGLAYOUT, message.RegisterLayout{Replicas: 3 + x.IntN(2)}))
	case 2:
		return message.Message{Op: message.REGUSE}
	case 3:
		writer := message.Writer{Key: message.PublicKey{byte(x.IntN(3))}, Name: "writer"}
		return withValue(x.Uint64N(3), describe(message.REGKEY, writer))
	case 4:
		m := describe(message.REGCHANGE, members)
		message.Set(&m, message.RegChangeRequest{Planned: true, Epoch: x.d.Epoch})
		return m
	case 5:
		m := describe(message.REGCHANGE, members)
		if x.release >= registerEpochSince {
			message.Set(&m, message.RegChangeRequest{Epoch: epoch})
		}
		return m
	}
	return message.Message{Op: message.REGDONE, Value: epoch}
}

func (x *directoryMix) tables() message.Message {
	if len(x.d.Tables) == 0 || x.percent(45) {
		name := pick(x.dice, "a", "b", "c", "d", "No Name")
		t := pick(x.dice, newTable(name, recordType(1+x.IntN(3))), newNamespace(name, pick(x.dice, "cluster", "live", "custom")))
		t.Companies = pick(x.dice, 0, message.PackTable, message.PackTableByHosts)
		return describe(message.TABLEADD, t)
	}

	t := pick(x.dice, x.d.Tables...)
	switch {
	case x.percent(30):
		m := describe(message.TABLEDROP, message.TableDrop{Table: t, Generations: new(pick(x.dice, 0, x.d.Generations()))})
		m.Length = x.Uint64N(1000)
		return m
	case t.Move == nil:
		return beginMove(x.d, &t)
	}
	generations := x.d.Company(t.Move.From).Generation + x.d.Company(t.Move.To).Generation
	move := message.TableMove{Name: t.Name, ID: t.ID, Move: *t.Move, Generations: generations}
	return withValue(pick[uint64](x.dice, message.MoveEnd, message.MoveEnd, message.MoveCancel), describe(message.TABLEMOVE, move))
}

func (x *directoryMix) names() message.Message {
	name := nameAt(x.IntN(6), x.Uint64N(8))
	step := x.Uint64N(message.NameLoad + 1)
	m := describe(message.NAME, name)
	c := x.d.Companies[theCompany]
	if step == message.NameSync || step == message.NameLoad {
		c = x.company()
		fence := message.TagFence{Index: x.index, Last: x.Uint64N(4)}
		m = describe(message.NAME, message.NameReport{Company: c.ID, Names: []message.Name{name}, Fence: fence, Complete: true})
	}
	message.Set(&m, message.NameStep{Step: step, Generation: c.Generation})
	return m
}

func (x *directoryMix) snapshots() message.Message {
	id := snapshotID(x.IntN(5))
	switch x.IntN(8) {
	case 0:
		return message.Message{Op: message.FORGET, Data: []byte(id)}
	case 1:
		return describe(message.SCHEDULE, message.Schedule{EveryMS: 500 * x.Int64N(4), Keep: x.IntN(3), To: pick(x.dice, "", "/b", "b")})
	case 2:
		return message.Message{Op: message.RESTORE, Value: message.RestoreCancel, Length: x.Uint64N(4), Data: []byte(id)}
	case 3:
		r := restoreOf(x.d, len(x.d.Companies)-x.IntN(2))
		for i := range r.Companies {
			r.Companies[i].Founders = []message.NodeID{x.node().ID}
			r.Companies[i].Need = x.Uint64N(3) * mib
		}
		r.MinGeneration = x.Uint64N(4)
		r.Undo = &message.Snapshot{ID: id}
		r.RegisterTS = x.Uint64N(2)
		r.MoreNames = x.percent(20)
		return fromCurrentClient(describe(message.RESTORE, r))
	}
	return keep(message.Snapshot{ID: id, Scheduled: x.percent(50), Registers: x.Uint64N(2)})
}

func (x *directoryMix) other() message.Message {
	job := pick(x.dice, "one", "two", "-bad")
	return pick(x.dice,
		describe(message.JOBADD, message.Job{Name: job, Size: x.Uint64N(100)}),
		message.Message{Op: message.JOBDROP, Data: []byte(job)},
		message.Message{Op: message.WIDEN, Value: uint64(x.d.Widened) + x.Uint64N(2)},
		message.Message{Op: message.TERM, Term: x.term},
		message.Message{Op: message.RECORD, Value: x.Uint64N(5), Size: 1, Data: []byte("a")},
	)
}

package replay

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

var directoryStories = []story{
	{name: "founding", play: foundOnHosts},
	{name: "nodes", play: changeNodes},
	{name: "machines", play: reportMachines, since: 9},
	{name: "tables", play: changeTables, since: 5},
	{name: "snapshots", play: restoreSnapshots, since: 5},
	{name: "directory-names", play: changeNames, since: 5},
	{name: "directory-retries", play: retryInDirectory},
	{name: "older-clients", play: snapshotWithOlderClient, since: 6},
	{name: "many-names", play: exceedListedNames, since: 5, large: true},
	{name: "too-early", play: retryBeforeUpgrade, since: 9, until: 9},
	{name: "unknown-format", play: upgradeTooFar, since: 5, until: 5},
	{name: "window", play: fillWindow, since: 6, large: true},
}

func smallCluster() message.Settings {
	return message.Settings{Nodes: 4, Replicas: 3, Companies: 3, Memory: 64 * mib, Packed: true}
}

// current returns the directory as the release has it now.
func (s *script) current() *message.Directory {
	const header = 16 // of a Raft snapshot, which the JSON follows
	snapshot := s.call(request{Inspect: true}).Snapshot

	d := new(message.Directory)
	if err := json.NewDecoder(bytes.NewReader(snapshot[header:])).Decode(d); err != nil {
		s.t.Fatalf("%s: decode the directory: %v", s.log.Name, err)
	}
	return d
}

// describe returns a request whose data is v as JSON.
func describe(op message.Op, v any) message.Message {
	return message.Message{Op: op, Data: message.JSON(v)}
}

func withValue(value uint64, m message.Message) message.Message {
	m.Value = value
	return m
}

// boot returns the request with which a node reports its next start.
func boot(n message.Node, zone string) message.Message {
	key, err := translog.NewKey("node", fmt.Appendf(nil, "%0*d", translog.SeedSize, int(n.ID)))
	if err != nil {
		panic(err)
	}
	n.Boot++
	n.Address = fmt.Sprintf("127.0.0.1:%d", 7000+int(n.ID))
	n.Signs = key.Public()
	n.Zone = zone
	return describe(message.BOOT, n)
}

func newTable(name, valueType string) message.Table {
	id := hex.EncodeToString(fmt.Appendf(nil, "%-8.8s", name))
	return message.Table{Name: name, ID: id, Key: "text", Types: []json.RawMessage{json.RawMessage(valueType)}}
}

func newNamespace(name, pager string) message.Table {
	t := newTable(name, `"document"`)
	t.Pager = &message.Pager{Kind: pager}
	return t
}

// recordType returns a value type with the given number of optional fields.
func recordType(fields int) string {
	all := make([]string, fields)
	for i := range all {
		all[i] = fmt.Sprintf(`"a-field-with-a-rather-long-name-of-its-own-%d":"int?"`, i)
	}
	return "{" + strings.Join(all, ",") + "}"
}

func snapshotID(n int) string { return fmt.Sprintf("%064x", n) }

// fromCurrentClient marks a KEEP or a RESTORE as coming from a client that knows slot maps and the name index.
func fromCurrentClient(m message.Message) message.Message {
	m.Size = message.KnowsSlots
	return m
}

func keep(x message.Snapshot) message.Message { return fromCurrentClient(describe(message.KEEP, x)) }

// restoreOf plans a restore that has the given number of companies, all founded by node 0.
func restoreOf(d *message.Directory, companies int) message.Restore {
	r := message.Restore{Epoch: d.Epoch, Tables: d.Tables, Names: d.Names}
	for i := range companies {
		x := message.Restored{Company: message.CompanyID(i + 1), Image: snapshotID(100 + i), Founders: []message.NodeID{0}}
		r.Companies = append(r.Companies, x)
	}
	return r
}

// recoverCompany returns the request to recover a company from its first owner.
func recoverCompany(d *message.Directory, id message.CompanyID) message.Message {
	o := d.Companies[id].Owners[0]
	return describe(message.RECOVER, message.Move{Company: id, Node: o.Node, From: o.Replica, Epoch: d.Epoch})
}

// beginMove returns the request to move the first slot of a table to the next company.
func beginMove(d *message.Directory, t *message.Table) message.Message {
	from := t.SlotOwner(0)
	to := 1 + from%message.CompanyID(len(d.Companies)-1)
	move := message.SlotMove{ID: t.Moves + 1, From: from, To: to, Slots: []uint16{0}}
	return withValue(message.MoveBegin, describe(message.TABLEMOVE, message.TableMove{Name: t.Name, ID: t.ID, Move: move}))
}

// foundOnHosts has nodes that share hosts and zones. The first directory is not stored, but computed at every start.
func foundOnHosts(s *script) {
	settings := message.Settings{Nodes: 7, Replicas: 3, Memory: 256 * mib}
	if s.format >= zonesSince {
		settings.Zones = []string{"a", "a", "a", "b", "b", "c", "c"}
	}
	s.beginDirectory(settings, "h1", "h1", "h2", "h3", "h3", "h4", "h5")
	s.snapshot()
}

// zonesSince is the first format in which a cluster can be created with zones.
const zonesSince = 8

// changeNodes starts, adds and moves nodes, and reconfigures the registers.
func changeNodes(s *script) {
	s.beginDirectory(smallCluster())
	s.send(boot(s.current().Nodes[0], "east"))
	s.send(describe(message.ADMIT, message.Node{Key: 1, Host: "h", Zone: "west"}))
	s.checksum()

	resized := s.current().Nodes[0]
	resized.Memory = 32 * mib
	s.send(describe(message.RESOURCES, resized))
	needs := message.JSON(map[message.CompanyID]uint64{1: 12 * mib})
	s.send(message.Message{Op: message.NEEDS, Data: needs})
	s.send(message.Message{Op: message.REPLICAS, Value: 2, Size: 3, Data: needs})
	s.send(message.Message{Op: message.MASTER, Value: 1})
	s.send(message.Message{Op: message.REGUSE})
	s.send(message.Message{Op: message.REGUSE})
	s.send(withValue(s.current().Registers.Epoch, describe(message.REGRECOVER, []message.NodeID{0, 1})))
	s.snapshot()

	// An owner begins to leave, and is then told to stay.
	o := s.current().Companies[1].Owners[0]
	for _, to := range []message.NodeID{message.NoNode, o.Node} {
		s.send(describe(message.MOVE, message.Move{Company: 1, From: o.Replica, Node: to, Epoch: s.current().Epoch}))
	}
}

// reportMachines has nodes report a machine that is too small for their memory, which the releases up to format 9 ignore.
func reportMachines(s *script) {
	s.beginDirectory(smallCluster())
	const node = `{"id":0,"boot":1,"address":"a","machine":{"limits":[{"id":"1","bytes":1048576}]}}`
	for _, op := range []message.Op{message.BOOT, message.RESOURCES} {
		s.send(message.Message{Op: op, Data: []byte(node)})
		s.checksum()
	}
}

// changeTables creates, alters and drops tables of each kind, and then upgrades the cluster.
func changeTables(s *script) {
	s.beginDirectory(message.Settings{Nodes: 5, Replicas: 3, Companies: 5, Memory: 64 * mib, Packed: true}, "h", "h", "h", "h", "h")
	plain := newTable("plain", `"int"`)
	s.send(describe(message.TABLEADD, plain))
	s.send(describe(message.TABLEADD, newTable("wide", recordType(60))))
	s.send(describe(message.TABLEADD, newTable("altered", recordType(25))))
	s.send(describe(message.TABLEADD, newTable("altered", recordType(26))))
	for _, pager := range []string{"cluster", message.PagerCustom, "unknown"} {
		s.send(describe(message.TABLEADD, newNamespace(pager, pager)))
	}

	locks := newTable("locks", `"int"`)
	locks.ID = hex.EncodeToString([]byte(message.LockTable))
	s.send(describe(message.TABLEADD, locks))
	s.snapshot()

	// A table starts in one company if all companies have the same owners, or at least the same hosts.
	packAll := func(suffix string) {
		for name, packing := range []int{message.PackTable, message.PackTableByHosts} {
			t := newTable(fmt.Sprint("p", name, suffix), `"int"`)
			t.Companies = packing
			s.send(describe(message.TABLEADD, t))
		}
	}
	packAll("spread")
	s.checksum()
	d := s.current()
	s.send(fromCurrentClient(describe(message.RESTORE, restoreOf(d, len(d.Companies)-1))))
	packAll("same")
	s.checksum()

	drop := describe(message.TABLEDROP, message.TableDrop{Table: plain, Generations: new(uint64(0))})
	s.send(drop)
	drop = describe(message.TABLEDROP, message.TableDrop{Table: newTable("altered", `"int"`)})
	drop.Length = 1 << 50 // the newest version of its keys
	s.send(drop)
	s.checksum()
	s.upgrade()
}

// restoreSnapshots lists, schedules and restores snapshots, with every field that some format ignores.
func restoreSnapshots(s *script) {
	s.beginDirectory(smallCluster())
	s.send(keep(message.Snapshot{ID: snapshotID(1), Registers: 3}))
	s.send(keep(message.Snapshot{ID: snapshotID(2)}))
	s.send(keep(message.Snapshot{ID: snapshotID(1)}))
	s.send(describe(message.SCHEDULE, message.Schedule{EveryMS: 60_000, Keep: 2, To: "/backups"}))
	s.snapshot()

	moved := newTable("moved", `"int"`)
	moved.Companies, moved.Span, moved.Moves = 3, 4, 1
	d := s.current()
	r := restoreOf(d, len(d.Companies)) // one company more than the cluster has
	r.Companies[0].Need = 20 * mib
	r.Tables = []message.Table{moved}
	r.MinGeneration = 5
	r.Undo = &message.Snapshot{ID: snapshotID(3), Undoes: snapshotID(1)}
	r.RegisterTS = 9
	s.send(fromCurrentClient(describe(message.RESTORE, r)))
	s.snapshot()

	s.send(message.Message{Op: message.RESTORE, Value: message.RestoreCancel, Length: 8, Data: []byte(r.Undo.ID)})
	s.send(recoverCompany(s.current(), 1))
}

func nameStep(step uint64, n message.Name) message.Message {
	return withValue(step, describe(message.NAME, n))
}

// nameAt returns the nth name, with an address in theCompany.
func nameAt(n int, tag uint64) message.Name {
	return message.Name{Name: fmt.Sprint("name-", n), Address: theCompany.Base() + message.Addr(n+1)*message.PageSize, Tag: tag}
}

// changeNames sets names with and without tags, and adopts an untagged one after an upgrade.
func changeNames(s *script) {
	s.beginDirectory(smallCluster())
	for n := range 3 {
		s.send(nameStep(message.NameSet, nameAt(n, 0)))
	}
	s.send(nameStep(message.NameRemove, nameAt(0, 0)))
	s.send(nameStep(message.NameClaim, nameAt(3, 1)))
	s.snapshot()

	s.upgrade()
	s.send(nameStep(message.NameAdopt, nameAt(1, 2)))
	s.send(nameStep(message.NameSelect, nameAt(2, 0)))
	s.send(recoverCompany(s.current(), theCompany))
}

// exceedListedNames adds more names than the directory value lists. From format 6 on, the index has the rest.
func exceedListedNames(s *script) {
	const tagsSince = 6
	s.beginDirectory(smallCluster())
	step := uint64(message.NameSet)
	if s.format >= tagsSince {
		step = message.NameClaim
	}

	var requests []message.Message
	for n := range message.MaxListedNames + 2 {
		requests = append(requests, nameStep(step, nameAt(n, 1)))
	}
	s.sendAll(requests...)
	s.snapshot()
	s.send(nameStep(message.NameSelect, nameAt(message.MaxListedNames, 0)))
	s.send(describe(message.KEEP, message.Snapshot{ID: snapshotID(1)}))
}

// retryInDirectory repeats requests whose replies are stored, were evicted, or have expired.
func retryInDirectory(s *script) {
	settings := smallCluster()
	if s.release >= thresholdsSince {
		settings.Thresholds.RetryRecords = 4
	}
	s.beginDirectory(settings)

	addJob := describe(message.JOBADD, message.Job{Name: "job", Size: 1})
	s.entry(keyed(1, addJob), attempt(2, 0, addJob))
	s.entry(keyed(1, addJob), attempt(2, 5, addJob))
	for n := range 5 {
		s.entry(keyed(10+n, addJob))
	}
	s.snapshot()
	s.entry(keyed(1, addJob), attempt(2, 10, addJob))

	s.idle(expiryMinutes)
	s.entry(keyed(1, addJob), attempt(2, 17*60_000, addJob))
}

// snapshotWithOlderClient has a client of format 5 list a snapshot once it can no longer describe the heap.
func snapshotWithOlderClient(s *script) {
	s.beginDirectory(smallCluster())
	s.upgrade()
	older := describe(message.KEEP, message.Snapshot{ID: snapshotID(1)})
	s.send(older)

	s.send(recoverCompany(s.current(), theCompany)) // the index of names is now incomplete
	s.send(older)

	s.send(describe(message.TABLEADD, newTable("moving", `"int"`)))
	d := s.current()
	s.send(beginMove(d, d.Table("moving")))
	s.send(older)
}

// retryBeforeUpgrade sends operations of format 8 to a cluster of format 7. A node checks only the format of the Attempt if a request
// has one, so these reach the log, and the directory refuses them.
func retryBeforeUpgrade(s *script) {
	s.format = attemptsSince
	s.beginDirectory(smallCluster())
	needs := message.JSON(map[message.CompanyID]uint64{1: 12 * mib})
	s.entry(attempt(1, 100, message.Message{Op: message.NEEDS, Data: needs}))
	s.entry(attempt(2, 100, message.Message{Op: message.REPLICAS, Value: 2, Size: 3, Data: needs}))
	s.entry(attempt(3, 100, message.Message{Op: message.REGUSE}))
}

// upgradeTooFar asks for a format that no release has. A leader of format 5 logs such a request without asking the nodes.
func upgradeTooFar(s *script) {
	s.beginDirectory(smallCluster())
	s.send(message.Message{Op: message.UPGRADE, Value: 10})
}

// fillWindow fills the stored replies to their last byte, and adds one more. The first is a refusal, so the length of its text decides
// when it is evicted.
func fillWindow(s *script) {
	const windowBytes = 32 * mib
	s.beginDirectory(smallCluster())
	refused := keyed(1, message.Message{Op: message.FORGET, Data: []byte("unknown")})
	s.entry(refused)
	text := s.log.Steps[len(s.log.Steps)-1].Entry.Replies[0].Text

	client := 1
	store := func(size int) {
		client++
		s.entry(keyed(client, message.Message{Op: message.RECORD, Value: message.RecordResult, Data: filler(size)}))
	}
	for left := windowBytes - len(text); left > 0; left -= message.MaxData {
		store(min(left, message.MaxData))
	}
	s.entry(refused)
	store(1)
	s.entry(refused)
	s.idle(expiryMinutes) // empties the window, whose snapshot would take long to hash
}

package salvage

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/registers/quorum"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/internal/transport/sigcache"
	"dmalloc/message"
)

const (
	registerDir = "registers" // in a node's data directory
	listPage    = 1024        // registers that are listed at once
)

// registerStore is the surviving registers of one node, and a position in them.
type registerStore struct {
	*disk.Remains
	dir   *dataDir
	epoch uint64       // of the newest configuration (the list of member nodes) that the store has
	page  []disk.Entry // the next registers; empty at the end
}

func (r *registerStore) member() message.Member {
	return message.Member{Node: r.Node, Incarnation: r.Incarnation}
}

// advance moves to the next register, and lists another page if necessary.
func (r *registerStore) advance() {
	last := r.page[0].ID
	r.page = r.page[1:]
	if len(r.page) == 0 {
		if from, more := registers.After(last); more {
			r.page = r.List(from, listPage)
		}
	}
}

// exhausted reports whether the store has no further register of a user. Internal registers sort after those, and are not saved.
func (r *registerStore) exhausted() bool {
	return len(r.page) == 0 || r.page[0].ID.Space != message.UserSpace
}

// openRegisters returns the register stores, and the newest configuration that any of them or the directory has.
func (s *salvager) openRegisters() (all []*registerStore, config message.Registers, err error) {
	config = s.directory.Registers
	for _, d := range s.dirs {
		id := disk.Identity{Cluster: s.report.Cluster, Node: d.identity.Node, Incarnation: d.identity.Incarnation}
		options := disk.Options{Shards: ring.Shards, Shard: ring.Shard}
		remains, err := disk.OpenRemains(filepath.Join(d.path, registerDir), id, options)
		if err != nil {
			return nil, config, err
		}
		s.closers = append(s.closers, remains)
		if remains.Damage != nil {
			s.warn("the registers are damaged in %s, and may lack changes there: %s", d.path, describe(remains.Damage))
		}

		// The store keeps its configuration in a named blob.
		var stored message.Registers
		err = json.Unmarshal(remains.Blob(quorum.ConfigBlob), &stored)
		if err == nil && stored.Epoch > config.Epoch {
			config = stored
		}
		all = append(all, &registerStore{
			Remains: remains,
			dir:     d,
			epoch:   stored.Epoch,
			page:    remains.List(message.RegisterID{}, listPage),
		})
	}

	// Ignore the store of a node that a recovery has left out, unless the node has caught up since. Its tags may exceed those of
	// later writes, so its outdated values would win. Discarded has, for each such node, the epoch that its store must have
	// reached.
	discarded := func(r *registerStore) bool { return r.epoch < config.Discarded[r.Node] }
	return slices.DeleteFunc(all, discarded), config, nil
}

// registerStores is all surviving registers.
type registerStores struct {
	all     []*registerStore
	trust   *signed.Trust // verifies the signatures of values; nil unless registers are signed
	skipped int           // the values that merge could not read or verify
}

// writeRegisters writes the registers that have a value, and adds their state to the report.
func (s *salvager) writeRegisters(out image.Sink) (*message.RegisterSet, error) {
	all, config, err := s.openRegisters()
	if err != nil {
		return nil, err
	}
	part := s.judgeRegisters(all, config)
	stores := &registerStores{all: all}
	if s.directory.Settings.Signed {
		stores.trust = signed.NewTrust(s.directory, sigcache.Verify)
	}

	restore, err := s.findUnfinishedRestore(stores)
	if err != nil {
		return nil, err
	}
	merged := stores.merge
	if restore != nil {
		merged = restore.complete(merged)
	}

	w := past.NewRegisterWriter(out)
	for r, err := range merged {
		if err == nil && r.hasValue {
			err = w.Add(r.Register)
		}
		if err != nil {
			return nil, err
		}
	}

	if stores.skipped > 0 {
		part.State = max(part.State, Stale)
		s.warn("skipped %s that could not be read or verified; those registers may have older values, or none",
			plural.Count(stores.skipped, "register value"))
	}
	if restore != nil {
		restore.report(&part)
	}
	s.report.Parts = append(s.report.Parts, part)
	return w.End()
}

// merge yields the value with the greatest tag of each register, as a read from all surviving replicas would. It can run only
// once, and yields no errors.
func (rs *registerStores) merge(yield func(register, error) bool) {
	stores := slices.Clone(rs.all)
	for {
		stores = slices.DeleteFunc(stores, (*registerStore).exhausted)
		if len(stores) == 0 {
			return
		}
		slices.SortFunc(stores, func(a, b *registerStore) int {
			byAddress := cmp.Compare(a.page[0].ID.Address, b.page[0].ID.Address)
			greatestTagFirst := b.page[0].Tag.Compare(a.page[0].Tag)
			return cmp.Or(byAddress, greatestTagFirst)
		})

		// Yield the first value that can be read, and move all stores that have the register past it.
		id := stores[0].page[0].ID
		found := false
		for _, r := range stores {
			entry := r.page[0]
			if entry.ID != id {
				break
			}
			r.advance()
			if found {
				continue
			}
			value, err := readRegister(r, id, rs.trust)
			if err != nil {
				rs.skipped++
				continue
			}

			found = true
			x := register{Register: past.Register{Address: id.Address}, tag: entry.Tag}
			if !registers.IsErased(id, value) {
				x.Value = value
				x.hasValue = true
			}
			if !yield(x, nil) {
				return
			}
		}
	}
}

// readNote returns the newest readable value of a note, in which formats 6 and 7 recorded an unfinished restore.
func (rs *registerStores) readNote(number uint32) (note []byte, _ error) {
	id := message.RegisterID{Space: message.JobSpace, Address: uint64(number)}
	var newest message.Tag
	for _, r := range rs.all {
		entries := r.List(id, 1)
		if len(entries) == 0 || entries[0].ID != id || entries[0].Tag.Compare(newest) <= 0 {
			continue
		}
		if value, err := readRegister(r, id, rs.trust); err == nil {
			note = value
			newest = entries[0].Tag
		}
	}
	return note, nil
}

// readRegister returns a register's value. trust is nil unless registers are signed.
func readRegister(r *registerStore, id message.RegisterID, trust *signed.Trust) ([]byte, error) {
	value, err := r.Value(id)
	if err != nil || trust == nil {
		return value, err
	}
	record, err := signed.ParseRecord(value)
	if err == nil {
		err = trust.Check(id, &record)
	}
	return record.Value, err
}

// judgeRegisters returns the state of the registers for the report, judging each shard by its surviving replicas (SALVAGE3). It is
// enough to consider the old members during a change of members, because every write is then still on a quorum of them.
func (s *salvager) judgeRegisters(stores []*registerStore, config message.Registers) Part {
	// need returns how many of a shard's replicas must be intact for them to have every acknowledged write.
	need := registers.IntersectionSize
	if s.directory.Settings.Signed {
		need = signed.Quorum
	}

	var shards [Missing + 1]int // the number of shards in each State
	for shard := range ring.Shards {
		replicas := ring.Replicas(shard, config.Members, config.Layout())
		present, intact := 0, 0
		for _, m := range replicas {
			isMember := func(r *registerStore) bool { return r.member() == m }
			isIntact := func(r *registerStore) bool {
				return isMember(r) && r.Damage == nil && s.isCurrent(r.dir)
			}
			if slices.ContainsFunc(stores, isMember) {
				present++
			}
			if slices.ContainsFunc(stores, isIntact) {
				intact++
			}
		}
		switch {
		case present == 0:
			shards[Missing]++
		case intact < need(len(replicas)):
			shards[Stale]++
		default:
			shards[Complete]++
		}
	}

	detail := fmt.Sprintf("of %d shards, %d are complete, %d may be stale and %d are missing",
		ring.Shards, shards[Complete], shards[Stale], shards[Missing])
	part := Part{Name: "registers", Detail: detail}
	for state, n := range shards { // the worst state comes last
		if n > 0 {
			part.State = State(state)
		}
	}

	// A directory that has missed a restore cannot say whether its registers were written (SALVAGE7).
	if part.State == Complete && slices.ContainsFunc(s.companies, s.isNewerThanDirectory) {
		part.State = Stale
		part.Detail += "; they may be from before a restore that the directory has missed"
	}
	return part
}

// isNewerThanDirectory reports whether a company comes from a generation that the directory does not know.
func (s *salvager) isNewerThanDirectory(src *source) bool {
	c := s.directory.Company(src.id)
	return c != nil && src.replica != nil && src.replica.Generation > c.Generation
}

package sim

import (
	"hash/crc32"
	"slices"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

const (
	tickEvery           = 35 // interval of a group's heartbeats and elections
	minSnapshotInterval = 12 // entries between two snapshots of an owner
	aliasEvery          = 12 // entries after which a planted bug forgets the stored replies; see owner.applyPlantedBug
)

// group models a company's Raft group as a single log that is correct by construction, plus every anomaly that Raft allows. An
// entry is committed as soon as it is appended.
//
//	owner ── batch ──▶ arrive: is there a quorum? is the proposer the leader? lost? duplicated? ──▶ entries
//	                                                                                                   │
//	every owner ◀── learns the commit index, each after its own delay ─────────────────────────────────┘
type group struct {
	w      *world
	id     message.CompanyID
	cfg    company.Config
	owners []*owner // including defunct ones, which have lost their data or were removed

	entries []*message.Batch // the log; entry i is entries[i-1]

	// The true leadership. Each owner has its own idea of it, which may be out of date.
	term       uint64
	leader     *owner // of the current term; nil before the first election
	leaderBoot int    // the leader's boot count at its election; after a restart it cannot lead in the same term

	resultHashes []uint64                  // parallel to entries: the hash of the results on the first owner that applied each
	loggedTerm   uint64                    // the highest term with a TERM entry in the log
	token        uint64                    // the last lease token issued
	learners     map[uint64]message.NodeID // non-voting replicas, by replica ID
	gone         map[uint64]bool           // removed replicas, by replica ID
	endedTokens  map[uint64]bool           // tokens of leases that have ended

	// For SIM13, which forbids applying an abandoned request after one that began later.
	newest int64           // the latest start time of any applied request
	waited map[uint64]bool // indexes of entries that waited for a quorum, and so may follow newer ones

	truth *directory.State // directory group only: the state with every entry applied immediately
}

func newGroup(w *world, c *message.Company) *group {
	g := &group{
		w:           w,
		id:          c.ID,
		cfg:         company.Config{ID: c.ID, Base: c.Base, Limit: c.Limit, Capacity: c.Capacity},
		learners:    map[uint64]message.NodeID{},
		gone:        map[uint64]bool{},
		endedTokens: map[uint64]bool{},
		waited:      map[uint64]bool{},
	}
	if g.id == 0 { // the directory
		g.truth = directory.New(w.plan)
	}

	for _, assigned := range c.Owners {
		o := newOwner(g, w.nodes[assigned.Node], assigned.Replica)
		o.voting = true
		g.owners = append(g.owners, o)
	}
	w.after(int64(1+c.ID), g.tick) // each group starts at a different time
	return g
}

// length returns the index of the last entry, which is also the commit index.
func (g *group) length() uint64 { return uint64(len(g.entries)) }

// connected reports whether an owner can take part in a quorum now.
func (o *owner) connected() bool { return o.up() && !o.n.frozen && !o.n.cutOff }

// hasQuorum reports whether a majority of the voters is connected. Voters that lost their disks count toward the total.
func (g *group) hasQuorum() bool {
	connected, all := g.voters((*owner).connected)
	return connected > all/2
}

// tick elects a leader if there is none, or spontaneously, and sends heartbeats with the commit index and the term.
func (g *group) tick() {
	w := g.w
	w.after(tickEvery+w.rng.Int64N(10), g.tick)
	if !g.hasQuorum() {
		return
	}
	if !g.hasLeader() || (w.has(Elections) && w.oneIn(12)) {
		g.elect()
	}

	// An owner follows if it is a voter or a learner. Both messages reach it after a delay.
	for _, o := range g.owners {
		if o.up() && o.follows() && o.applied < g.length() {
			o.learnCommit(g.length())
		}
		if o.up() && o.follows() && o.term < g.term {
			o.learnLeader(g.leader, g.term)
		}
	}
}

// hasLeader reports whether the leader of the current term can still lead.
func (g *group) hasLeader() bool {
	if g.leader == nil {
		return false
	}
	restarted := g.leader.boot != g.leaderBoot
	return !restarted && g.leader.voting && g.leader.connected()
}

// elect makes a random connected voter the leader of the next term. The previous leader finds out later.
func (g *group) elect() {
	ineligible := func(o *owner) bool { return !o.voting || !o.connected() }
	candidates := slices.DeleteFunc(slices.Clone(g.owners), ineligible)
	g.lead(candidates[g.w.rng.IntN(len(candidates))])
}

// lead makes an owner the leader of the next term.
func (g *group) lead(o *owner) {
	w := g.w
	if !o.connected() {
		return
	}

	g.leader = o
	g.leaderBoot = g.leader.boot
	w.count(statElected)
	g.term++
	w.trace(traceElection, uint64(w.now), uint64(g.id), g.term, uint64(g.leader.n.id))
	w.say(aboutLeaders, "node %s is elected leader of company %s in term %d", g.leader.n.id, g.id, g.term)

	for _, o := range g.owners {
		if o.up() && o.follows() {
			o.learnLeader(g.leader, g.term)
		}
	}
}

// arrive appends a batch that o has proposed to the log, or drops it. boot is o's boot count at the time of the proposal. try
// counts how often the batch has waited for a quorum.
func (g *group) arrive(o *owner, boot int, b *message.Batch, try int) {
	w := g.w
	alive := o.boot == boot && o.up() // the proposer has not crashed since
	deposed := b.Term != g.term       // the batch was proposed in an earlier term

	// The first case that matches decides. With the class Deposed, a deposed leader's batch may still reach the log.
	switch {
	case alive && o.n.cutOff, !alive && w.oneIn(2): // a proposer that crashed may or may not have sent the batch first
		g.lose(b, "it reached no other node")
	case w.has(Proposals) && w.oneIn(14):
		g.lose(b, "Raft dropped it")
	case !g.hasQuorum():
		if try > 6 {
			g.lose(b, "there was no majority")
			return
		}
		w.after(20+w.rng.Int64N(20), func() { g.arrive(o, boot, b, try+1) })
	case deposed && (!w.has(Deposed) || w.oneIn(2)):
		g.lose(b, "its proposer is no longer the leader")
	default:
		if deposed {
			w.count(statDeposedEntry)
		}
		g.append(b)
		if try > 0 { // the check for late requests (SIM13) must excuse this entry
			g.waited[g.length()] = true
		}
		if w.has(Proposals) && w.oneIn(14) {
			g.duplicateLater(b)
		}
	}
}

// duplicateLater appends a batch a second time, after a delay.
func (g *group) duplicateLater(b *message.Batch) {
	w := g.w
	w.after(1+w.rng.Int64N(300), func() {
		if g.hasQuorum() {
			w.count(statEntryDuplicated)
			g.append(b)
		}
	})
}

// lose records that a batch does not reach the log.
func (g *group) lose(b *message.Batch, why string) {
	g.w.count(statEntryLost)
	for _, m := range b.Messages {
		g.w.say(g.w.subject(g.id, m), "the entry proposed by node %s for %s is lost: %s", b.Node, describe(m), why)
	}
}

// append commits a batch, and tells the owners.
func (g *group) append(b *message.Batch) {
	w := g.w
	g.entries = append(g.entries, b)
	g.resultHashes = append(g.resultHashes, 0) // 0 until an owner has applied the entry
	for _, m := range b.Messages {
		if m.Op == message.TERM {
			g.loggedTerm = max(g.loggedTerm, m.Term)
		}
		if w.cfg.Tell {
			w.say(w.subject(g.id, m), "entry %d of company %s, by node %s in term %d: %s",
				g.length(), g.id, b.Node, b.Term, describe(m))
		}
	}
	w.trace(traceAppend, uint64(w.now), uint64(g.id), b.Number, b.Term, uint64(len(b.Messages)))

	if g.truth != nil { // this is the directory's group
		g.truth.Apply(g.length(), b)
		w.syncWithDirectory() // creates the nodes and companies that the entry has added
	}
	for _, o := range g.owners {
		if o.up() && o.follows() {
			o.learnCommit(g.length())
		}
	}
}

// voters returns the number of voters that match, and the number of all voters.
func (g *group) voters(match func(*owner) bool) (some, all int) {
	for _, o := range g.owners {
		if o.voting {
			all++
			if match(o) {
				some++
			}
		}
	}
	return some, all
}

// ownerOn returns a node's owner that still has its data, preferring one that was not removed. It returns nil if there is none.
func (g *group) ownerOn(n message.NodeID) *owner {
	var found *owner
	for _, o := range g.owners {
		if o.n.id == n && !o.lost && (found == nil || found.removed) {
			found = o
		}
	}
	return found
}

// checkSameResults compares a hash of an entry's results with that of the first owner that applied it (SIM4). If o is the first,
// it records the hash and runs the checks that see each entry once.
func (g *group) checkSameResults(o *owner, index uint64, b *message.Batch, a *company.Applied) {
	sum := uint64(index + 1) // never 0, even without results, because 0 in resultHashes means "not applied yet"
	for i := range a.Results {
		r := &a.Results[i]
		sum = (sum ^ uint64(r.Code)) * fnvPrime
		sum = (sum ^ uint64(r.Address)) * fnvPrime
		sum = (sum ^ r.Size) * fnvPrime
		sum = (sum ^ r.Value) * fnvPrime
		if len(r.Data) > 0 { // includes the report of a document edit, on which all owners must agree (DOCUMENT6)
			sum = (sum ^ uint64(crc32.ChecksumIEEE(r.Data)) ^ r.Length) * fnvPrime
		}
		sum ^= sum >> 31
	}

	switch first := g.resultHashes[index-1]; {
	case first == 0:
		g.resultHashes[index-1] = sum
		g.onFirstApply(index, b, a)
	case first != sum:
		g.w.fail("SIM4", "", "company %s: node %s computed a different result for entry %d than the first owner that applied it",
			g.id, o.n.id, index)
	}
}

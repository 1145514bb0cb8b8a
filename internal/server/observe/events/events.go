package events

import (
	"log/slog"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/cluster/member"
	"dmalloc/message"
)

// Part is the value of the attribute "part" on every line of this package.
const Part = "cluster"

const (
	unheardAfter    = 10 * time.Second // a node that has not answered since this one started then counts as down
	leaderlessAfter = 5 * time.Second  // longer than an election takes
)

// Elected logs that a company has a new leader.
func Elected(log *slog.Logger, company message.CompanyID, term uint64, leader message.NodeID) {
	log.Info("leader elected", "part", Part, "company", company, "leader", leader, "term", term)
}

// View is what a node knows at one moment.
type View struct {
	Now       time.Time
	Directory *message.Directory
	Admitted  bool // the directory records this start of the node
	Members   []member.Status
	Replicas  []message.ReplicaStatus // on this node

	DiskFree, DiskTotal uint64 // of the data directory; both are 0 if they are unknown
}

// Recorder logs the differences between views. It is not safe for concurrent use.
type Recorder struct {
	log       *slog.Logger
	directory *message.Directory           // nil until the node is admitted
	down      map[message.NodeID]time.Time // since when
	companies map[message.CompanyID]condition
	diskFull  bool

	moveCauses map[message.CompanyID]string // of the moves in progress
}

// condition is what has been logged about a local replica.
type condition struct{ leaderless, full bool }

// NewRecorder returns a recorder that has seen nothing yet.
func NewRecorder(log *slog.Logger) *Recorder {
	return &Recorder{
		log:        log.With("part", Part),
		down:       map[message.NodeID]time.Time{},
		moveCauses: map[message.CompanyID]string{},
	}
}

// Observe logs what has changed since the last call.
func (r *Recorder) Observe(v View) {
	r.members(v)
	if r.directory != nil && r.directory != v.Directory { // log how the directory has changed
		r.nodes(r.directory, v.Directory)     // its nodes
		r.placement(r.directory, v.Directory) // the owners of companies and registers
		r.moves(r.directory, v.Directory)     // the slots of tables
	}
	if r.directory != nil || v.Admitted { // EVENTS2
		r.directory = v.Directory
	}
	r.replicas(v.Replicas)
	r.disk(v.DiskFree, v.DiskTotal)
}

// members logs the nodes that have gone down or come back.
func (r *Recorder) members(v View) {
	for _, m := range v.Members {
		n := v.Directory.Node(m.Node)
		since, down := r.down[m.Node]
		switch {
		case n == nil || n.Gone:
			delete(r.down, m.Node)
		case down && m.State == member.Alive:
			delete(r.down, m.Node)
			r.log.Info("node is up again", "node", n.ID, "address", n.Address, "down_for", v.Now.Sub(since).Round(time.Second))
		case !down && isDown(m, v.Now):
			r.down[m.Node] = m.Since
			r.log.Warn("node is down", "node", n.ID, "address", n.Address)
		}
	}
}

// isDown reports whether a node has failed, or has not been heard for too long since this one started.
func isDown(m member.Status, now time.Time) bool {
	return m.State == member.Dead || (m.State == member.Unknown && now.Sub(m.Since) >= unheardAfter)
}

// replicas logs the companies that have lost their leader, are nearly full, or have space again.
func (r *Recorder) replicas(all []message.ReplicaStatus) {
	next := make(map[message.CompanyID]condition, len(all))
	for _, s := range all {
		was := r.companies[s.Company]
		// SinceMS is how long the replica has had its current leader, or none. It starts again with each term, even one
		// without a leader, so a condition that has been logged lasts until there is a leader, whatever SinceMS says.
		noLeaderForLong := was.leaderless || s.SinceMS >= leaderlessAfter.Milliseconds()
		is := condition{leaderless: s.Leader == nil && noLeaderForLong}
		if is.leaderless && !was.leaderless { // Elected logs the end
			r.log.Warn("company has no leader", "company", s.Company)
		}

		// The warning ends only when the company would not be nearly full even with 5% more of its capacity used, and with its
		// largest free range (Room) halved (EVENTS3).
		tighter := s
		tighter.Used = s.Used + s.Capacity/20
		tighter.Room = s.Room / 2
		is.full = health.NearlyFull(s) || (was.full && health.NearlyFull(tighter))
		switch {
		case is.full && !was.full:
			r.log.Warn("company is nearly full",
				"company", s.Company, "used_bytes", s.Used, "capacity_bytes", s.Capacity, "largest_free_bytes", s.Room)
		case was.full && !is.full:
			r.log.Info("company has free space again", "company", s.Company, "used_bytes", s.Used, "capacity_bytes", s.Capacity)
		}
		next[s.Company] = is
	}
	r.companies = next
}

// A disk is nearly full when less than a tenth of it is free, but never while diskReserve bytes are. That is twice the space
// that snapshots leave free for the Raft log.
const diskReserve = 2 << 30

// disk logs that the disk has become nearly full, or has free space again.
func (r *Recorder) disk(free, total uint64) {
	switch limit := min(total/10, diskReserve); {
	case total == 0: // the size is unknown
	case !r.diskFull && free < limit:
		r.diskFull = true
		r.log.Warn("disk is nearly full", "free_bytes", free, "total_bytes", total)
	case r.diskFull && free >= limit+limit/2: // EVENTS3
		r.diskFull = false
		r.log.Info("disk has free space again", "free_bytes", free, "total_bytes", total)
	}
}

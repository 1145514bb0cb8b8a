package message

import (
	"fmt"
	"time"
)

// The types in this file are sent as JSON in the Data of replies. They serve diagnostics, and are not on the hot path.

// ReplicaStatus is the status of one replica of a company.
type ReplicaStatus struct {
	Company  CompanyID `json:"company"`
	Replica  uint64    `json:"replica"` // Raft's ID for it
	Leader   *NodeID   `json:"leader"`  // nil while there is none
	Term     uint64    `json:"term"`
	Applied  uint64    `json:"applied"`           // the index of the last entry that it has applied
	Members  uint64    `json:"members,omitempty"` // the index of the last membership change that it has applied
	Used     uint64    `json:"used"`              // bytes allocated, reserved, and held for allocations that span companies
	Capacity uint64    `json:"capacity"`          // bytes
	Count    uint64    `json:"allocations"`
	Room     uint64    `json:"room"`            // the largest size that a MALLOC could allocate
	Bytes    uint64    `json:"resident"`        // bytes of materialized pages
	State    string    `json:"state,omitempty"` // why it is not serving; empty if it is
	// SinceMS is the number of milliseconds for which the replica has had its current leader, or no leader.
	SinceMS int64  `json:"since_ms,omitempty"`
	Changes uint64 `json:"changes,omitempty"` // changes applied since the process started
	// Stored is the bytes that allocations, keys and values take. Unlike Used, it leaves out the gaps between values.
	Stored uint64 `json:"stored,omitempty"`
	// InTables is the part of Stored that keys and values take.
	InTables uint64 `json:"in_tables,omitempty"`
	// Earlier is an index that the replica had applied HealthyLag ago. Another replica that has not reached it is lagging.
	Earlier *uint64 `json:"earlier,omitempty"`
	// Paused is set on a leader if a restore has kept its company from accepting writes for more than a moment.
	Paused bool `json:"paused,omitempty"`
	// Announcing is set on a leader that, after a restore or a recovery, has been waiting for more than a moment for all live
	// nodes to learn of it. The company serves nothing until they have.
	Announcing bool `json:"announcing,omitempty"`
	// Held is set while the company is under the injected fault `raft hold`.
	Held bool `json:"held,omitempty"`
	// Lacking lists the tables of which keys have moved to the company, but have not all reached this replica. It is set only
	// while there is no leader.
	Lacking []string `json:"lacking,omitempty"`
	// Unheard is set on a leader. It lists the owners that have not replied to it for HealthyLag and several election timeouts.
	Unheard []NodeID `json:"unheard,omitempty"`
}

// HealthyLag is the time by which a healthy replica may lag behind the others. It exceeds the time that collecting all statuses takes.
const HealthyLag = 2 * time.Second

// NodeStatus is a node's own status: the reply to STATUS.
type NodeStatus struct {
	ID          NodeID          `json:"id"`
	Pid         int             `json:"pid"`
	Address     string          `json:"address"`
	HTTP        string          `json:"http"`
	Version     string          `json:"version"`
	Supports    int             `json:"supports,omitempty"` // the newest data format that the node supports; 0 if that is 9
	Boot        uint64          `json:"boot"`               // how often the node has started
	Incarnation uint64          `json:"incarnation"`
	UptimeMS    int64           `json:"uptime_ms"`
	Memory      uint64          `json:"memory"`               // resident bytes of the process
	MemoryUse   *MemoryUse      `json:"memory_use,omitempty"` // the breakdown of Memory
	Cache       CacheStatus     `json:"cache"`                // pages cached under leases
	CaughtUp    bool            `json:"caught_up"`
	Stopping    bool            `json:"stopping,omitempty"` // it is handing over its work before a planned stop
	Work        string          `json:"work,omitempty"`     // describes long work in progress, such as loading a Raft snapshot
	Control     string          `json:"control,omitempty"`  // where the launcher accepts kill, revive, pause and resume
	Replicas    []ReplicaStatus `json:"replicas"`
	// Detector is this node's failure detector's view of the other nodes.
	Detector []PeerState `json:"detector,omitempty"`
	Jobs     int         `json:"jobs,omitempty"` // jobs running on this node
	TimeMS   int64       `json:"time_ms"`        // when the status was taken, in Unix milliseconds
	// DiskFree and DiskTotal describe the file system that holds the node's files, in bytes. They are 0 if unknown.
	DiskFree  uint64 `json:"disk_free"`
	DiskTotal uint64 `json:"disk_total"`
	// DiskStalledMS is how long the disk has not responded, or 0 if it works.
	DiskStalledMS int64 `json:"disk_stalled_ms,omitempty"`
	// SyncUS is the usual duration of a sync on the node's disk, in microseconds.
	SyncUS int64 `json:"sync_us,omitempty"`
	// ElectionMS is the node's election timeout, if slow syncs or round trips have raised it above the configured one.
	ElectionMS int64 `json:"election_ms,omitempty"`
	// Delays are the artificial delays that a topology or a fault adds to the frames that this node sends to its neighbors. They
	// do not include the network's own latency.
	Delays []Delay `json:"delays,omitempty"`
	// Clients counts the connections of Go programs and shells.
	Clients ClientConnections `json:"client_connections,omitzero"`
	// Certificates is nil without TLS.
	Certificates *CertificateStatus `json:"certificates,omitempty"`
	// Backup is nil without a snapshot schedule.
	Backup *BackupStatus `json:"backup,omitempty"`
	// Paging is nil unless programs on this node have paged out parts of their heaps.
	Paging *PagingStatus `json:"paging,omitempty"`
	// Missing lists the copies that the node should store but lacks.
	Missing []MissingCopies `json:"missing_copies,omitempty"`
	// Unstarted lists the replicas of new generations that have failed to start. Only Company, Replica and State are set.
	Unstarted []ReplicaStatus `json:"unstarted,omitempty"`
	// Repairs lists the latest cases of damage in the node's replicas, oldest first. It has all that are not complete.
	Repairs []Repair `json:"repairs,omitempty"`
	// ChangedByOthers is set once a program other than the launcher has asked this process to change data.
	ChangedByOthers bool `json:"changed_by_others,omitempty"`
}

// ClientConnections says how many connections from clients a node's message port has, and how many it accepts.
type ClientConnections struct {
	Open  int `json:"open"`
	Limit int `json:"limit"`
}

// BackupStatus is the status of scheduled snapshots and their backup files on one node.
type BackupStatus struct {
	// LastMS is when the newest scheduled snapshot was taken, in Unix milliseconds, or 0 if there is none. If the schedule
	// writes files, only a snapshot that this node has as a file counts.
	LastMS int64  `json:"last_ms"`
	File   string `json:"file,omitempty"`  // the path of that file on the node's host
	Error  string `json:"error,omitempty"` // why the last attempt failed; empty after a success
}

// CertificateStatus says when the certificates that a node uses expire, in Unix milliseconds.
type CertificateStatus struct {
	ExpiresMS          int64 `json:"expires_ms"`
	AuthorityExpiresMS int64 `json:"authority_expires_ms"`
}

// CacheStatus describes a node's cache of leased pages.
type CacheStatus struct {
	Bytes  uint64 `json:"bytes"`
	Budget uint64 `json:"budget"` // the current limit for Bytes
	Pages  uint64 `json:"pages"`
	Dirty  uint64 `json:"dirty"` // bytes not yet written back
	Leases uint64 `json:"leases"`
	Lost   uint64 `json:"lost,omitempty"` // buffered bytes that could not be written back, since the process started
}

// Delay is the artificial delay of the frames that are sent to a node.
type Delay struct {
	Node NodeID `json:"node"`
	US   int64  `json:"us"` // microseconds
}

// PeerState is a failure detector's view of another node, and how long it has held that view.
type PeerState struct {
	Node    NodeID `json:"node"`
	State   string `json:"state"` // alive, suspect, dead, unknown
	ForMS   int64  `json:"for_ms"`
	Unheard bool   `json:"unheard,omitempty"` // it does not answer direct probes; it stays alive if it answers through other nodes
	// RoundTripUS is the measured round-trip time in microseconds, or 0. Nodes that share no company usually do not measure it.
	RoundTripUS int64 `json:"round_trip_us,omitempty"`
}

// Watched is a document that clients are watching through a node.
type Watched struct {
	Name     string    `json:"name"`
	Company  CompanyID `json:"company"`
	Watchers int       `json:"watchers"`
	Rev      uint64    `json:"rev,string"` // the revision that the node has; 0 if it has none or the document does not exist
	Fresh    bool      `json:"fresh"`      // Rev is the latest revision
}

// Tenure is one leader's time in office in a company, as a node observed it.
type Tenure struct {
	Company CompanyID `json:"company"`
	Term    uint64    `json:"term"`
	Leader  NodeID    `json:"leader"`
	FromMS  int64     `json:"from_ms"` // Unix milliseconds
	ToMS    int64     `json:"to_ms"`   // 0 while it is still the leader
	GapMS   int64     `json:"gap_ms"`  // how long the company had no leader before
	// EndSeenBy is "leader", "follower" or "nobody". With "nobody", the tenure may have lasted beyond ToMS, so the gap after it is an
	// upper bound. It is empty while the tenure lasts.
	EndSeenBy string `json:"end_seen_by,omitempty"`
}

// LogLine is one operation of a company, as in "S1 allocate 0x500000001000", where S1 means that node 1 proposed it.
type LogLine struct {
	Company   CompanyID `json:"company"`
	Index     uint64    `json:"index"`
	Actor     NodeID    `json:"actor"` // the leader that proposed it
	Operation string    `json:"operation"`
	Address   Addr      `json:"address,omitzero"` // 0 if the operation has no address
	Size      uint64    `json:"size"`
	Status    Code      `json:"-"`
	// StoredKey is the key that the operation changed, with its table's ID. It does not leave the node.
	StoredKey string `json:"-"`

	// The remaining fields are set only for a LogRequest with Details.
	Table     string `json:"table,omitempty"` // the table or namespace
	Key       string `json:"key,omitempty"`
	AppliedUS int64  `json:"applied_us,omitempty"` // when the node applied it, in Unix microseconds; a restart applies it again
}

// String formats the line for display. It omits the address if the operation has none, as in "S1 lead".
func (l LogLine) String() string {
	switch {
	case l.Key != "":
		return fmt.Sprintf("S%s %s %s %s", l.Actor, l.Operation, l.Table, Quote(l.Key))
	case l.Table != "":
		return fmt.Sprintf("S%s %s %s", l.Actor, l.Operation, l.Table)
	case l.Address == 0:
		return fmt.Sprintf("S%s %s", l.Actor, l.Operation)
	}
	return fmt.Sprintf("S%s %s %s", l.Actor, l.Operation, l.Address)
}

// Rows is the reply to SQL.
type Rows struct {
	Columns []string `json:"columns"`
	Rows    [][]any  `json:"rows"`
	More    bool     `json:"more,omitempty"` // the result was truncated at the limit
}

// Latency summarizes a latency distribution, in microseconds.
type Latency struct {
	Count uint64  `json:"count"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
	Max   float64 `json:"max_us"`
}

// Counter is one named counter in the reply to STATS.
type Counter struct {
	Name  string `json:"name"`
	Value uint64 `json:"value"`
}

// NodeStats is the reply to STATS: request counts and latencies, by operation and by processing stage.
type NodeStats struct {
	Node       NodeID             `json:"node"`
	Operations map[string]Latency `json:"operations"` // by op
	Stages     map[string]Latency `json:"stages"`     // check, queue, commit, apply, answer, read_index
	Counters   []Counter          `json:"counters"`
}

// Sums is the reply to VERIFY: the Merkle hashes of a replica's state, as hexadecimal SHA-256.
type Sums struct {
	Company CompanyID `json:"company"`
	Index   uint64    `json:"index"` // the last log entry that the state includes
	Root    string    `json:"root"`
	State   string    `json:"state"`           // covers all but the pages: allocations, transactions and stored replies
	Parts   []Sum     `json:"parts,omitempty"` // one for each group of pages, or for each page of one group
}

// Sum is the hash of a numbered page or group of pages. Pages and groups that contain only zeros have none.
type Sum struct {
	Number uint64 `json:"n"`
	Sum    string `json:"sum"`
}

// Pulse is the reply to PULSE.
type Pulse struct {
	NodeStatus
	Epoch  uint64 `json:"epoch"`          // of the node's copy of the directory
	HeldMS int64  `json:"held_ms"`        // how long the node held the request before replying
	Work   []Work `json:"work,omitempty"` // the last second's operations, by kind; nil if not yet known
	Votes  []Vote `json:"votes,omitempty"`
}

// Work is the rate and the server-side latency of one kind of user operation on a node.
type Work struct {
	Kind  string `json:"kind"` // read, write, malloc, free, register or job; the total, "all", comes first
	Ops   uint64 `json:"ops"`  // per second; a register operation counts once at each replica that it contacts first
	P99US uint64 `json:"p99_us"`
}

// Vote is a Raft vote that a node sent or received.
type Vote struct {
	Company CompanyID `json:"company"`
	Term    uint64    `json:"term"`
	For     NodeID    `json:"for"` // the candidate
	By      NodeID    `json:"by"`  // the voter; a candidate votes for itself
	Yes     bool      `json:"yes"`
	Trial   bool      `json:"trial,omitempty"` // a pre-vote, which is not binding
}

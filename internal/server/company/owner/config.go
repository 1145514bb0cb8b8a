package owner

import (
	"log/slog"
	"time"

	"github.com/lni/vfs"

	"dmalloc/election"
	"dmalloc/internal/server/cluster/latency"
	"dmalloc/internal/server/cluster/starts"
	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// Config configures a Host.
type Config struct {
	Node        message.NodeID
	Incarnation uint64
	Settings    message.Settings
	Dir         string       // the directory for the Host's persistent files
	Carrier     Sender       // sends Raft's messages to other nodes
	Inbox       *Inbox       // receives theirs
	Observer    Observer     // is notified of the changes that the replicas apply
	Log         *slog.Logger // may be nil
	// Starts has the starts of this node and its peers, which reveal old copies of their files (OWNER26). It may be nil.
	Starts *starts.Record

	// OnLeader is called when a company's leader changes. node is NoNode while there is no leader. The calls come from Dragonboat's
	// event goroutine, or from SetReplicaNodes if the leader's node was unknown before.
	OnLeader func(id message.CompanyID, term uint64, node message.NodeID)
	// OnWithdrawal, if not nil, is called when a replica has been withdrawn. It must not block or take the replica's locks.
	OnWithdrawal func()
	// OnBallot, if not nil, is called for each vote request and vote that is sent or received. It must not block.
	OnBallot func(election.Ballot)
	// OnVote, if not nil, is called for each vote that is sent or received while TraceVotes is on. It must not block.
	OnVote   func(message.Vote)
	Recorder *recorder.Recorder // records events for `trace`; may be nil

	// ObserveEntry receives how long a request was queued, and how long its entry took. ObserveReadIndex receives how long a
	// ReadIndex took.
	ObserveEntry     func(wait, commit time.Duration)
	ObserveReadIndex func(took time.Duration)
	// ObserveStages receives the same times for each request just before its reply, even if the request has failed. It may be nil.
	ObserveStages func(m *message.Message, wait, raft time.Duration)

	Files     vfs.FS           // holds Dir; nil means the OS file system, the only one whose files Open checks for damage
	Disk      faultfs.Disk     // injects disk faults; may be nil
	AwaitDisk func()           // a test hook that simulates a slow disk, as in node.Config; may be nil
	DiskLow   func() bool      // reports that the disk has no space to keep logs for followers; may be nil
	Latency   *latency.Monitor // adapts the timing to the network and the disks; may be nil
	// HasJournal says that an earlier run had a journal (journal.go), so that a missing one means lost entries. There is no
	// journal unless Files is nil.
	HasJournal bool

	// AlignTimers makes Open wait for a multiple of coalesce.Beat, so that Dragonboat's tickers wake an idle process only when other
	// timers do.
	AlignTimers  bool
	StartupGrace time.Duration // for this long after Open, followers wait four times as long for their leaders
	// Now is the node's wall clock, which decides when keys expire. The default is time.Now.
	Now func() time.Time
	// Uptime is the clock for leader leases. The default is the machine's uptime.
	Uptime boottime.Source

	// Format returns the cluster format that the node currently knows. Each proposed entry records it. The default is
	// Settings.Version.
	Format       func() int
	VersionFloor func() uint64 // returns Directory.VersionFloor, which entries record (see encodeEntry); the default returns 0
	// Weight returns the factor for a company's limits, which entries record. The default returns 1.
	Weight func(message.CompanyID) int
	// BatchReplies runs a function that replies to many requests, so that the replies can be sent together. The default just calls
	// it.
	BatchReplies func(func())
	// Stalls detects stalls of this process. Writes that were queued before a stall are refused (OWNER17). If nil, none is detected.
	Stalls *stall.Watch
	// Ask sends a request to another node and calls done with the reply, possibly before it returns. done is not called after
	// cancel. Leaders use it for APPLIED queries.
	Ask func(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func())
	// BeforeCompact, if not nil, is called before a snapshot allows a company's log to be compacted. It must make durable whatever other
	// components have derived from the entries. If it fails, the log is kept.
	BeforeCompact func(message.CompanyID) error
	// SnapshotGate, if not nil, can refuse a Raft snapshot because the other owners have not confirmed the state.
	SnapshotGate SnapshotGate
	// Failed is called when the disk fails, an entry cannot be applied or a log has diverged. The process must then exit. Failed
	// must not block. If it is nil, Dragonboat panics.
	Failed func(error)
	// Progress, if not nil, receives a description of long work, such as loading a snapshot, about once a second while that work
	// advances. It must not block.
	Progress func(text string)

	// Leaving lists the replicas whose Drop has begun. It may have been interrupted at any step, so their files may be
	// incomplete.
	Leaving []Assignment
	// Held is the company that is held from the start, or nil: see Hold.
	Held *message.CompanyID
	// IncarnationOf returns another node's incarnation. Only a hold needs it.
	IncarnationOf func(message.NodeID) uint64
}

// setDefaults fills in the optional fields that the Host uses without checking for nil.
func (cfg *Config) setDefaults() {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Starts == nil {
		cfg.Starts = new(starts.Record)
	}
	if cfg.Latency == nil {
		cfg.Latency = latency.New(latency.Config{})
	}
	if cfg.Format == nil {
		cfg.Format = func() int { return cfg.Settings.Version }
	}
	if cfg.VersionFloor == nil {
		cfg.VersionFloor = func() uint64 { return 0 }
	}
	if cfg.Weight == nil {
		cfg.Weight = func(message.CompanyID) int { return 1 }
	}
	if cfg.OnWithdrawal == nil {
		cfg.OnWithdrawal = func() {}
	}
	if cfg.BatchReplies == nil {
		cfg.BatchReplies = func(answer func()) { answer() }
	}
}

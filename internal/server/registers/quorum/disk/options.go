package disk

import (
	"cmp"
	"log/slog"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// MaxValue is the maximum size of a register's value or a named blob. It equals the limit for a message's data.
const MaxValue = message.MaxData

const (
	defaultSegmentSize = 64 << 20
	maxSegmentSize     = 1 << 30 // an entry has 32 bits for an offset
	minSegmentSize     = 8 << 20 // the segment size limit of a store with little live data
	segmentMultiple    = 4       // a segment may grow to this multiple of the store's live bytes
	defaultQueueBytes  = 32 << 20

	maxGroupBytes       = 4 << 20   // per sync
	maxGroupRecords     = 8192      // per sync; readers are blocked while a group is added to the index
	opCost              = 128       // bytes of memory that a queued op takes, excluding its value
	minDeadBytes        = 4 << 20   // less garbage than this is not worth a compaction
	compactionStepBytes = 256 << 10 // a compaction moves about this much at a time
	pageEntries         = 1024      // entries that an index scan visits per lock acquisition
	maxBlobs            = 64        // number of named blobs
	maxBlobName         = 64        // bytes
	maxClusterName      = 255       // bytes
	maxManifestSize     = 128 << 20 // bytes
	scanBuffer          = 1 << 20   // bytes that Open reads at a time
	firstSegment        = 1         // the number of a new store's segment
)

// FaultInjector is a fault injection hook. The store calls it before changing a file, so that drills can simulate a full or slow disk.
type FaultInjector interface {
	BeforeWrite(n int) error // called before writing n bytes, or with 0 before creating a file
	BeforeSync() error       // called before a sync; may block
}

// Identity identifies the owner of a store. Open rejects the files of another cluster, node or incarnation.
type Identity struct {
	Cluster     string
	Node        message.NodeID
	Incarnation uint64
}

// Options configures a Store. The zero value is valid.
type Options struct {
	SegmentSize int64 // approximate maximum size of a segment; 0 means 64 MiB, and the limit is 1 GiB
	QueueBytes  int   // capacity of the write queue; 0 means 32 MiB. When it is full, Put and PutBlob fail with Busy.

	// Shard maps a register to its shard, from 0 to Shards-1. Neither field may change for an existing store, because DeleteShards
	// records shards, not registers. If Shards is 0, there is one shard.
	Shards int
	Shard  func(message.RegisterID) int

	Disk      FaultInjector                      // injects disk faults; may be nil
	MustExist bool                               // the store has existed before, so an empty directory is damage
	Log       *slog.Logger                       // nil disables logging
	Synced    func(d time.Duration, records int) // called after each sync of a group; must not block

	// BatchReplies, if not nil, runs a function that calls many done callbacks, so that their replies can be sent in one batch.
	BatchReplies func(func())
	Stalls       *stall.Watch // tells PutSince whether the process has been paused; may be nil

	MinDead int64 // the least garbage, in bytes, that is worth a compaction; 0 means minDeadBytes
}

func (o Options) withDefaults() (Options, error) {
	o.SegmentSize = cmp.Or(o.SegmentSize, defaultSegmentSize)
	o.QueueBytes = cmp.Or(o.QueueBytes, defaultQueueBytes)
	o.Shards = cmp.Or(o.Shards, 1)
	if o.Shard == nil {
		o.Shard = func(message.RegisterID) int { return 0 }
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Synced == nil {
		o.Synced = func(time.Duration, int) {}
	}
	if o.BatchReplies == nil {
		o.BatchReplies = func(f func()) { f() }
	}
	o.MinDead = cmp.Or(o.MinDead, minDeadBytes)

	validSegmentSize := o.SegmentSize >= 0 && o.SegmentSize <= maxSegmentSize
	if !validSegmentSize || o.QueueBytes < 0 || o.Shards < 0 {
		return o, message.Errorf(message.InvalidArgument,
			"invalid options (segment size %d, queue size %d, %d shards): all must be positive, and the segment size can be at most %d bytes",
			o.SegmentSize, o.QueueBytes, o.Shards, maxSegmentSize)
	}
	return o, nil
}

// Record is the durable state of a register.
type Record struct {
	Tag   message.Tag
	Size  int    // of the value
	Value []byte // owned by the caller; nil if omitted
}

// Entry describes a register in the result of List.
type Entry struct {
	ID   message.RegisterID
	Tag  message.Tag
	Size int // of the value
}

// Stats holds a store's statistics.
type Stats struct {
	Registers   int
	LiveBytes   int64 // of live records
	DiskBytes   int64 // of all segments
	Segments    int
	Syncs       uint64 // of groups of records
	Records     uint64 // written by puts
	Moved       uint64 // records rewritten by compactions
	Compactions uint64 // segments that were emptied and removed
	Queued      int    // ops that the writer has not finished
	QueuedBytes int
	CacheBytes  int64 // of the value cache
	Full        bool  // the last write failed for lack of space
}

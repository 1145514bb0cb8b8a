package message

// Thresholds lowers internal limits, so that paths which need much data or time run in a short test. It is only for dmalloc's own
// tests: no flag sets it, and its fields may change in any release. A zero field means the default, which is a constant beside the
// code that uses it, and no field may exceed its default.
type Thresholds struct {
	// These decide the results of log entries or the hashes of chunks, so all replicas must agree on them.
	RetryRecords   int `json:",omitempty"` // clients that a company remembers, and replies that the directory does
	EntryWorkBytes int `json:",omitempty"` // work after which an entry refuses further transactions and edits
	DropKeyBytes   int `json:",omitempty"` // of the keys that one entry deletes from a range
	ReapKeys       int `json:",omitempty"` // expired keys that one request removes
	KeyChunkBytes  int `json:",omitempty"` // average size of a snapshot's chunks of keys

	// Raft and its log.
	RaftSnapshotEntries int `json:",omitempty"` // entries after which a replica takes a Raft snapshot, and starts a new log file
	RaftIdleMS          int `json:",omitempty"` // idle time after which it does so too, and compacts its whole log
	ReloadEntries       int `json:",omitempty"` // entries after which a follower saves and loads its state, on average; by default never
	DragonboatTickMS    int `json:",omitempty"` // period of Dragonboat's own ticker
	JournalBytes        int `json:",omitempty"` // size at which the journal is checkpointed

	// The search for damage.
	ScrubMS   int `json:",omitempty"` // least time between the starts of two scrubs of a node's replicas
	CompareMS int `json:",omitempty"` // least time between two comparisons of the owners of a company that changes

	// Tables and documents.
	TreeFanout      int `json:",omitempty"` // keys at which a node of a company's index is split; at least 4
	ReplyRows       int `json:",omitempty"` // keys, allocations or leases in one reply of a company; at least 2
	PageKeys        int `json:",omitempty"` // keys in one step of a removal, a count, or a listing that the client makes for itself
	BatchKeys       int `json:",omitempty"` // keys that one request of an import or a removal names
	MoveKeys        int `json:",omitempty"` // keys in one batch of a slot move
	MoveScanKeys    int `json:",omitempty"` // keys that such a batch locks, moving or not
	FileChunkBytes  int `json:",omitempty"` // size of the chunks of a value in a table with content keys
	CompactionBytes int `json:",omitempty"` // gaps between values that start a compaction, and the size of its steps
	FeedBytes       int `json:",omitempty"` // buffer of a company's change feed
	FeedValueBytes  int `json:",omitempty"` // largest value or edit that the feed carries
	WatchBytes      int `json:",omitempty"` // a client's memory for watches of tables, and for those of documents
	LiveBytes       int `json:",omitempty"` // a node's memory for live documents
	WriteBackBytes  int `json:",omitempty"` // of the live documents in one write-back

	// Snapshots and registers.
	FetchChunks  int `json:",omitempty"` // snapshot chunks in one reply
	PackBytes    int `json:",omitempty"` // size of a file of snapshot chunks, and the garbage that starts a compaction
	SegmentBytes int `json:",omitempty"` // the same for the register log
	RegisterRows int `json:",omitempty"` // registers in one page of a move or a catch-up
}

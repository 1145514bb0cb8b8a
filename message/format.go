package message

// A cluster's data format is the version of its files, and of the rules by which it applies log entries. All nodes of a cluster
// use the same format, whatever their programs support, until an upgrade raises it. docs/design/formats.md has the rules for
// compatibility.
const (
	// OldestFormat and LatestFormat are the range of formats that this program opens. New clusters get LatestFormat.
	OldestFormat = 3
	LatestFormat = 10
	// PreviousFormat is the format of the previous release, and the oldest in which a cluster serves requests. A cluster has it only
	// during a rolling upgrade. Older formats occur only in stored data.
	PreviousFormat = 9
	// DetourFormat is the first format in which every node serves detour configurations. Those are register configurations that
	// omit the members that are down, for older clients that could otherwise reach no quorum (docs/design/registers.md).
	DetourFormat = 9
)

// The first data format that has each feature or rule. Code compares a format with these names, never with a number.
//
// Formats up to 9 are released, so their rows cannot change, and they get no new ones. A new logged operation, or any other change to
// how log entries are applied, gets a row with format 10.
const (
	RunsFormat = 4 // preallocated runs of small blocks

	AcksAndReceiptsFormat = 5 // log entries may request per-allocation acks or receipts
	JournalFormat         = 5 // a node's logs share a journal, which older programs cannot read
	MappingsFormat        = 5 // MAP
	NamesFormat           = 5 // names for allocations
	SnapshotsFormat       = 5 // snapshots of the heap
	TablesFormat          = 5 // tables and documents
	TransactionsFormat    = 5 // CHANGE and two-phase commit

	BackupsFormat         = 6 // registers in snapshots, and schedules that write files
	BatchesFormat         = 6 // BATCH
	BudgetFormat          = 6 // each log entry has a work budget
	CommitVersionFormat   = 6 // the reply to COMMITPREPARED has the newest version that it wrote
	DedupFormat           = 6 // every change can have an idempotency key, also in the directory and in live namespaces
	ExistingVersionFormat = 6 // a CheckKey can accept any version of a key that exists
	ExpiryFormat          = 6 // keys that expire
	FilesFormat           = 6 // a mapping can be a resizable POSIX shared memory object
	KeyChunksFormat       = 6 // a heap snapshot stores a company's keys apart from its other metadata
	KeyCostsFormat        = 6 // keys count against a company's capacity
	RangeLocksFormat      = 6 // range locks, which let listings finish under steady writes
	RecordedFormat        = 6 // log entries and snapshots record their format; older clusters keep writing batches of version 1
	SlotMovesFormat       = 6 // a table's keys can move between companies
	TagsFormat            = 6 // MALLOC and COMMIT carry a name, which is atomic with its allocation

	AcceptedFormat         = 7 // mappings record Mapping.Accepted
	AttemptFormat          = 7 // a request may have an Attempt
	DropGenerationsFormat  = 7 // TABLEDROP checks the generations of the companies
	DropKeysFormat         = 7 // the item DropKeys
	FreeByNameFormat       = 7 // the data of a FREE is the name that the allocation must have; older formats ignore it
	PackedTablesFormat     = 7 // packed tables, deferrable changes and WIDEN
	RegisterRecoveryFormat = 7 // REGRECOVER
	ResourcesFormat        = 7 // RESOURCES
	UpdateFormat           = 7 // a key can be incremented, keep its deadline in a SetKey, or lose it in an ExtendKey
	WideTablesFormat       = 7 // table types of up to 16 KiB instead of 2 KiB

	ClientTombstonesFormat   = 8 // an evicted reply to a request without an Attempt leaves a tombstone for its client ID
	CompactionFormat         = 8 // COMPACT
	DocumentConditionsFormat = 8 // in a cluster created in it, the conditional headers are part of a keyed document request
	LargeTransactionsFormat  = 8 // a transaction may have MaxTxItems and MaxTxBytes in a company, and a larger work budget
	LongLeasesFormat         = 8 // leader leases grow with the latency; after a restart, an older program would vote during one
	LostPrepareFormat        = 8 // a recovered company refuses the retry of a keyed PREPARE or allocation that it may have lost
	MinGenerationFormat      = 8 // RESTORE can raise Directory.MinGeneration
	NeedsFormat              = 8 // NEEDS and RESTORE set Company.Need
	LockReserveFormat        = 8 // a full company accepts locks and the notes of pagers
	ReferralFormat           = 8 // a company can store, for retries, that a client has sent an allocation to another company
	RegisterUseFormat        = 8 // a node that stores a register sends REGUSE
	RelistFormat             = 8 // a KEEP of a listed snapshot moves it to the end of the list
	ReplicasFormat           = 8 // REPLICAS and REGLAYOUT; a MOVE of a leaving voter to its own node keeps it
	RestoringFormat          = 8 // RESTORE sets and clears Directory.Restoring
	RunTransactionsFormat    = 8 // a transaction can free an open block of a run (one that its node may hand out); its locks keep one open
	ScratchFormat            = 8 // a mapping can be the heap of a job, with Mapping.Reserve
	VersionFloorFormat       = 8 // TABLEDROP and RESTORE raise Directory.VersionFloor
	ZonesFormat              = 8 // ADMIT, BOOT and RESOURCES record Node.Zone, and the initial placement follows zones and hosts

	AccessByNameFormat = 9 // a request may have NameChecks
	BasisFormat        = 9 // a keyed request can carry its lookups, which a node of an older release would ignore
	CallerFormat       = 9 // requests carry their Caller, and a company checks the access to protected memory when it applies them
	HostPackingFormat  = 9 // companies that only share their hosts are packed too, and have higher limits on transactions and leases
	SparseFormat       = 9 // a scratch mapping can be sparse, with Mapping.Span and Mapping.Job
)

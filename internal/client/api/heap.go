package api

import (
	"context"
	"io"
	"iter"
	"time"

	"dmalloc/client"
	"dmalloc/election"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	"dmalloc/message"
)

// Heap has the methods of client.Heap that commands and routes call. Package client documents them.
type Heap interface {
	// Memory.
	Malloc(ctx context.Context, size uint64) (message.Allocation, error)
	MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error)
	MakeBlock(ctx context.Context, size uint64, o client.MallocOptions) (x message.Allocation, created bool, err error)
	Free(ctx context.Context, a message.Addr) error
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error)
	CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error)
	FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error)
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error)
	Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error)
	DetailedTable(ctx context.Context, from message.Addr, limit int) ([]client.DetailedAllocation, error)

	// Batches and transactions.
	MallocHandles(ctx context.Context, sizes []uint64) ([]message.Handle, error)
	FreeBatch(ctx context.Context, addresses []message.Addr) error
	WriteBatch(ctx context.Context, writes []client.Range) error
	ReadBatch(ctx context.Context, reads []client.Range) error
	Transact(ctx context.Context, t client.Transaction) (client.Committed, []client.TxResult, error)

	// Names.
	Name(ctx context.Context, name string, a message.Addr) error
	Unname(ctx context.Context, name string) error
	Named(ctx context.Context, name string) (message.Addr, error)
	NamesFrom(ctx context.Context, from string, limit int) (names []message.Name, next string, err error)
	NamesOf(ctx context.Context, addresses []message.Addr) (map[message.Addr]string, error)

	// Leases.
	Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (message.Lease, error)
	Sync(ctx context.Context, a message.Addr) (bytes uint64, err error)
	Release(ctx context.Context, a message.Addr) (message.Lease, error)
	Leases(ctx context.Context) ([]message.Lease, error)

	// Shared memory.
	Map(ctx context.Context, name string, size uint64) (message.Mapped, error)
	MapAt(ctx context.Context, a message.Addr) (message.Mapped, error)
	Unmap(ctx context.Context, a message.Addr) error
	AcceptLoss(ctx context.Context, a message.Addr) error
	Maps(ctx context.Context) ([]message.Mapped, error)
	Page(ctx context.Context, a message.Addr) (client.SharedPage, error)
	Hot(ctx context.Context) ([]client.SharedPage, error)

	// Tables.
	MakeTable(ctx context.Context, t message.Table) (message.Table, error)
	DropTable(ctx context.Context, name string) error
	Tables(ctx context.Context) ([]message.Table, error)
	TableGet(ctx context.Context, table, key string) (client.TableRow, error)
	TablePut(ctx context.Context, table, key string, value []byte, ifVersion uint64) (client.TableRow, error)
	TableScan(ctx context.Context, table string, q client.TableQuery) (rows []client.TableRow, next string, err error)
	TableSave(ctx context.Context, table, key string, w io.Writer) (client.TableRow, error)
	TablePutBatch(ctx context.Context, table string, puts []client.Put) ([]client.TableRow, error)
	TableGetBatchUpTo(ctx context.Context, table string, keys []string, limit int) ([]client.TableRow, error)
	TableLoad(ctx context.Context, table, key string, from io.Reader, ifVersion uint64) (client.TableRow, error)
	TableLoadTTL(ctx context.Context, table, key string, from io.Reader, ifVersion uint64, ttl time.Duration) (client.TableRow, error)
	TableSend(ctx context.Context, table, key string, begin func(client.TableRow), w io.Writer) (client.TableRow, error)
	TableRemove(ctx context.Context, table, key string, ifVersion uint64) error
	TableIncrement(ctx context.Context, table, key string, delta int64, ttl time.Duration) (client.TableCounter, error)
	TableExpire(ctx context.Context, table, key string, ifVersion uint64, ttl time.Duration) error
	TablePersist(ctx context.Context, table, key string, ifVersion uint64) error
	TableCount(ctx context.Context, table, prefix string) (uint64, error)
	TableRemovePrefix(ctx context.Context, table, prefix string) (removed uint64, err error)
	TablePutTTL(ctx context.Context, table, key string, value []byte, ifVersion uint64, ttl time.Duration) (client.TableRow, error)
	TablePlace(ctx context.Context, table, key string) (message.CompanyID, error)
	TableTidy(ctx context.Context, table string) (gone int, err error)
	WatchTable(ctx context.Context, table string, o client.WatchOptions) iter.Seq2[client.TableEvent, error]
	ExportTable(ctx context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error)
	ImportTable(ctx context.Context, name string, r io.Reader, o client.ImportOptions) (client.Imported, error)

	// Documents and their pagers.
	MakeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error)
	DropNamespace(ctx context.Context, name string) error
	Namespaces(ctx context.Context) ([]message.Table, error)
	Document(ctx context.Context, name string) (d *client.Document, rev uint64, err error)
	Documents(ctx context.Context, ns, from string, limit int) (rows []client.DocumentRow, next string, err error)
	PutDocument(ctx context.Context, name string, d *client.Document, ifVersion uint64) (client.Edited, error)
	EditDocument(ctx context.Context, name string, e *client.DocumentEdit, ifVersion uint64) (client.Edited, error)
	DropDocument(ctx context.Context, name string, ifVersion uint64) error
	Unsent(ctx context.Context, ns string) (documents int, err error)
	WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error
	ListWatchers(ctx context.Context, name string) ([]client.DocumentWatchers, error)
	PollPager(ctx context.Context, ns string, token uint64, p client.PagerPoll) (client.PagerBatch, error)
	AnswerPager(ctx context.Context, ns string, token uint64, handle string, d *client.Document, refusal error) error
	PushDocument(ctx context.Context, name string, token uint64, d *client.Document) (client.Edited, error)
	PagerInstances(ctx context.Context) (map[string]client.PagerInstances, error)

	// Locks.
	Lock(ctx context.Context, name string, o client.LockOptions) (*client.Lock, error)
	AcquireLock(ctx context.Context, name string, o client.LockOptions) (client.LockInfo, error)
	RenewLock(ctx context.Context, name string, token uint64, ttl time.Duration) error
	ReleaseLock(ctx context.Context, name string, token uint64) error
	RequireLock(tx context.Context, name string, token uint64) error
	GetLock(ctx context.Context, name string) (client.LockInfo, error)
	Locks(ctx context.Context, from string, limit int) (all []client.LockInfo, next string, err error)

	// Registers.
	ReadRegister(ctx context.Context, address uint64) (client.Register, error)
	WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error)
	RegisterAt(ctx context.Context, node message.NodeID, address uint64) (client.Register, error)
	ListRegisters(ctx context.Context, node message.NodeID, from uint64, limit int) ([]client.RegisterEntry, error)
	RegisterPlace(ctx context.Context, address uint64) (client.RegisterPlace, error)
	RegisterMembers(ctx context.Context) (message.Registers, error)
	SpreadRegisters(ctx context.Context, nodes []message.NodeID, progress func(string)) error
	Writers(ctx context.Context) ([]message.Writer, error)
	BanWriter(ctx context.Context, key message.PublicKey) error
	AdmitWriter(ctx context.Context, key message.PublicKey) error
	Liars(ctx context.Context) ([]client.Liar, error)
	Forgive(ctx context.Context, node message.NodeID) (missing []message.NodeID, err error)

	// Snapshots.
	Snap(ctx context.Context, note string) (client.CreatedSnapshot, error)
	SnapWithout(ctx context.Context, note string, without ...message.CompanyID) (client.CreatedSnapshot, error)
	KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error)
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
	CheckSnapshot(ctx context.Context, id string) (client.SnapshotCheck, error)
	DropSnapshot(ctx context.Context, id string) error
	Past(ctx context.Context, id string) (*client.Past, error)
	Restore(ctx context.Context, id string) (client.Restored, error)
	Schedule(ctx context.Context, s message.Schedule) error
	SaveSnapshot(ctx context.Context, w io.Writer, id, since string, progress func(string)) (client.SnapFile, error)
	LoadSnapshot(ctx context.Context, r io.Reader, progress func(string)) (client.SnapFile, error)

	// Jobs.
	RunJob(ctx context.Context, q message.JobRequest) (message.JobResult, error)
	AddJob(ctx context.Context, name string, module []byte) (message.Job, error)
	DropJob(ctx context.Context, name string) error
	Jobs(ctx context.Context) ([]message.Job, error)

	// Receipts.
	Receipt(ctx context.Context, of client.LeafID) (client.Receipt, error)
	Keys(ctx context.Context) ([]byte, error)

	// The cluster.
	Directory(ctx context.Context) (*message.Directory, error)
	Companies(ctx context.Context) ([]client.Company, error)
	Status(ctx context.Context) (health.Report, error)
	Elections(ctx context.Context) ([]message.Tenure, error)
	Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error
	LeadAll(ctx context.Context, node message.NodeID) (client.Mastery, error)
	ClearMaster(ctx context.Context) error
	Recover(ctx context.Context, company message.CompanyID, yes bool) (client.Recovery, error)
	Failover(ctx context.Context, node message.NodeID, down func(context.Context) error) (client.Failover, error)
	RaftLogs(ctx context.Context, company message.CompanyID, before raftlog.View) (raftlog.View, error)
	StepRaft(ctx context.Context, company message.CompanyID, a stepping.Action) ([]stepping.Step, error)
	Nodes(ctx context.Context) ([]client.Node, error)
	Picture(ctx context.Context) (client.Picture, error)
	WatchPicture(ctx context.Context, show func(client.Picture)) error
	SQL(ctx context.Context, query string) (message.Rows, error)
	Log(ctx context.Context, company message.CompanyID, all bool, count int) ([]message.LogLine, error)
	Stats(ctx context.Context) ([]message.NodeStats, error)
	SetReplicas(ctx context.Context, n int) error
	Verify(ctx context.Context, company message.CompanyID, all bool) ([]client.Verified, error)
	ExplainElections(ctx context.Context) (election.Report, error)
	FindProposal(ctx context.Context, company message.CompanyID, leader message.NodeID, request uint32) (raftlog.Entry, error)
	StatusForListing(ctx context.Context) (health.Report, error)

	// This client.
	Again(ctx context.Context) (client.Repeated, error)
	InDoubt() uint64
	Home() message.NodeID
	SetNotice(func(string))
	SetTrace(func(client.Event))

	// Those of client.ForCommands.
	Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error)
	Decided(ctx context.Context) (*message.Directory, error)
	Survey(ctx context.Context, company message.CompanyID) (client.Recovery, error)
	CheckUpgrade(ctx context.Context) error
	Raise(ctx context.Context) (format int, err error)
	Mapds(ctx context.Context) map[message.NodeID]message.MapdReport
	MallocIn(ctx context.Context, c message.CompanyID, size uint64, name string) (message.Allocation, error)
	ReadBatchTogether(ctx context.Context, reads []client.Range) error
	ApplyTogether(ctx context.Context, changes []client.TxChange) (applied []client.Applied, refused bool, err error)
	PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error)
	Pin(ctx context.Context, label string, lookUp func() ([]byte, error)) ([]byte, error)
}

var _ Heap = (*client.Heap)(nil)

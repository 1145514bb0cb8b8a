package message

// This file has the types of section 21: allocations that programs map into memory. While programs use such an allocation, its
// newest data is in their memory, and not in the company. A Mapping is the company's record of who may have which pages.
//
// Each node whose programs have mapped the allocation is a member of the mapping, through its mapd. The company lends pages to
// one member, the home, which grants them to the others:
//
//	company ── lends units (MapLend) ──▶ home ── grants pages ──▶ other members
//	        ◀── MapSave, MapReturn ─────
//
// A unit is a group of consecutive pages. Its loan says whether programs may have copies of it, or even newer data than the
// company. A recall asks the home to lower a loan, because another request needs the data.
//
// A member is in one of these states. Every change of the members starts a new epoch of the mapping.
//
//	present  it has joined, and keeps sending RENEW                   in Members, with Left 0
//	absent   its lease has expired, but it may return with its pages  in Members, with Left set
//	dead     it was absent, and a new mapd on its node has joined     the latest one is in Dead
//
// An absent or dead member is remembered only while it may have had changes that the company lacks. Those pages are lost unless
// the member returns. A user can accept the loss (MapAccept), and the programs then continue with older versions of the pages.
//
// A scratch mapping is the heap of a parallel program. Package coherence has the rules that change a Mapping.

const (
	MaxMappings = 1024 // mappings in a company
	MaxMappers  = 64   // nodes that have one allocation mapped at a time
	MaxUnits    = 1024 // units in a mapping; the company lends each separately

	// MapperLease is the number of milliseconds for which a node remains a member of a mapping without sending RENEW.
	MapperLease = 3000
	// FenceTime is the number of milliseconds without a successful RENEW after which a node kills its programs that hold locks.
	FenceTime = 5000
	// ArenaPrefix marks the heap of dm_malloc: the Mapping.Unlinked of such a heap starts with it.
	ArenaPrefix = "dm_malloc of "
)

// Mapping is a company's replicated state for a mapped allocation.
type Mapping struct {
	// The allocation.
	Address Addr   `json:"address"`
	Size    uint64 `json:"size"`
	Token   uint64 `json:"token"` // identifies this mapping of the allocation; never reused

	// The members.
	Epoch     uint64   `json:"epoch"`             // increases whenever a member joins, leaves or restarts
	Home      NodeID   `json:"home"`              // the member that grants pages
	HomeSince uint64   `json:"home_since"`        // the epoch in which Home was chosen
	Members   []Mapper `json:"members,omitempty"` // the present and the absent ones
	Dead      *Mapper  `json:"dead,omitempty"`    // of the dead members, the one that left last; only Node and Left are set
	// Awaited lists the nodes whose lease has expired, and that have not joined again. Their programs may still run, so the
	// mapping does not end while any is listed, even if Members has forgotten it. MapClose clears the list.
	Awaited []NodeID `json:"awaited,omitempty"`

	Units []Unit `json:"units,omitempty"` // the loan of each unit, in address order

	// Unlinked is the name of the program that has unlinked the mapping, or empty. If it is set, the allocation is freed when
	// the mapping ends.
	Unlinked string `json:"unlinked,omitempty"`
	// File is set for a POSIX shared memory object. Its mapping outlives its members, unless it is unlinked.
	File *File `json:"file,omitempty"`
	// Accepted is the log index of the last MapAccept that gave up the pages of a member. A mapd compares it with the value that
	// it saw before, to notice that a loss was accepted.
	Accepted uint64 `json:"accepted,omitempty"`
	// Reserve is the size to which a scratch mapping can grow. It is 0 for any other mapping.
	Reserve uint64 `json:"reserve,omitempty"`
	// Span is the number of bytes that programs can address in a sparse mapping. It is 0 for any other.
	Span uint64 `json:"span,omitempty"`
	// Job is a random number that a sparse mapping shares with its accounts: the scratch mappings, one in each company, whose
	// sizes pay for the pages that programs have touched. It is 0 for any other mapping.
	Job uint64 `json:"job,omitempty"`
}

// Sparse reports whether the mapping is a scratch mapping whose pages exist only at its members, and are never saved. Programs
// map them at SparseBase. The mapping's own allocation is one unused page, whose address identifies it.
func (m *Mapping) Sparse() bool { return m.Span != 0 }

// Scratch reports whether the mapping is the heap of a parallel program (a job). Its pages are saved only on request, and heap
// snapshots omit it. Only such a mapping has a Reserve.
func (m *Mapping) Scratch() bool { return m.Reserve != 0 }

// File holds the attributes of a POSIX shared memory object. Its allocation has the same size, but at least one page.
type File struct {
	Size     uint64   `json:"size"`
	Mode     uint32   `json:"mode"`
	UID      int64    `json:"uid"` // -1: not set
	GID      int64    `json:"gid"`
	Creator  uint64   `json:"creator,omitempty"`  // the ID of the request that created it
	Requests []uint64 `json:"requests,omitempty"` // the IDs of the latest changes, for deduplication
}

// FileChange is the argument of MapCreate and MapChange. Attributes that are nil keep their values.
type FileChange struct {
	Request uint64  `json:"request"` // chosen by the program, and the same when it repeats the request
	Size    *uint64 `json:"size,omitempty"`
	AtLeast bool    `json:"at_least,omitempty"` // a larger file keeps its size
	Mode    *uint32 `json:"mode,omitempty"`
	UID     *uint32 `json:"uid,omitempty"`
	GID     *uint32 `json:"gid,omitempty"`
	Reserve uint64  `json:"reserve,omitempty"` // MapCreate: Mapping.Reserve
	Span    uint64  `json:"span,omitempty"`    // MapCreate, with Reserve: Mapping.Span
	Job     uint64  `json:"job,omitempty"`     // MapCreate, with Reserve: Mapping.Job
}

// Attributes returns m.File. An allocation that shm_open did not create has its own size, no owner, and is open to all users.
func (m *Mapping) Attributes() File {
	if m.File != nil {
		return *m.File
	}
	return File{Size: m.Size, Mode: 0o666, UID: -1, GID: -1}
}

// Mapper is a member of a mapping: the mapd of one node. Since, Joined and Left are epochs of the mapping.
type Mapper struct {
	Node    NodeID `json:"node"`
	Session uint64 `json:"session"`           // stays the same for as long as the mapd has its pages
	Listens string `json:"listens,omitempty"` // the address at which the other mapds reach it
	Since   uint64 `json:"since,omitempty"`   // its first MapJoin in this Session
	Joined  uint64 `json:"joined,omitempty"`  // its latest MapJoin; a MapExpire that names an earlier one is ignored
	Left    uint64 `json:"left,omitempty"`    // the first epoch without it; 0 while it is present
}

// Loan is the level of access to a unit that the company has granted to programs.
type Loan uint8

const (
	NotLent     Loan = iota // only the company has the data
	LentToRead              // programs may have copies
	LentToWrite             // programs may have newer data than the company
)

// Unit is the state of a group of pages that the company lends together.
type Unit struct {
	Loan Loan `json:"loan,omitempty"`
	// Floor and AtMS say when the unit was lent for writing, and are 0 for any other loan. Floor is a stamp: the logical time,
	// made of an epoch and a counter, that orders the versions of a page. The company's copy of the unit counts as that version.
	Floor uint64 `json:"floor,omitempty"`
	AtMS  int64  `json:"at_ms,omitempty"` // wall-clock time, for display
	// Blank is set if the company has only zeros for the unit: it was added to a scratch mapping, lent for writing at once, and
	// has not been saved since.
	Blank bool `json:"blank,omitempty"`
}

// Pages returns the number of pages in the mapping.
func (m *Mapping) Pages() int { return int((m.Size + PageSize - 1) / PageSize) }

// UnitPages returns the number of pages in a unit. It stays the same as a scratch mapping grows.
func (m *Mapping) UnitPages() int {
	const onePagePerUnit = MaxUnits * PageSize // the largest mapping whose units are single pages
	largest := max(m.Size, m.Reserve)
	return max(1, int((largest+onePagePerUnit-1)/onePagePerUnit))
}

// UnitsOf returns the range [first, end) of the units that overlap the size bytes at a.
func (m *Mapping) UnitsOf(a Addr, size uint64) (first, end int) {
	from := max(a, m.Address)
	to := min(a+Addr(size), m.Address+Addr(m.Size))
	if from >= to {
		return 0, 0
	}
	unit := Addr(m.UnitPages()) * PageSize
	first = int((from - m.Address) / unit)
	end = int((to - m.Address + unit - 1) / unit)
	return first, end
}

// Member returns the member on node n, or nil if there is none.
func (m *Mapping) Member(n NodeID) *Mapper {
	for i := range m.Members {
		if m.Members[i].Node == n {
			return &m.Members[i]
		}
	}
	return nil
}

// Attended reports whether any member is present. It needs to check only the home, because a present member takes that role over
// when the home leaves.
func (m *Mapping) Attended() bool {
	home := m.Member(m.Home)
	return home != nil && home.Left == 0
}

// Absent returns the absent members, and the dead one.
func (m *Mapping) Absent() (all []Mapper) {
	for _, x := range m.Members {
		if x.Left != 0 {
			all = append(all, x)
		}
	}
	if m.Dead != nil {
		all = append(all, *m.Dead)
	}
	return all
}

// The steps of MAP, in its Value. Those before MapJoin act for a user; the others are the nodes' own.
const (
	MapOpen   = iota + 1 // create the mapping
	MapClose             // remove the mapping
	MapAccept            // accept the loss of pages, and continue with the versions that survive
	MapUnlink            // free the allocation when the last member has left
	MapJoin              // a member joins, rejoins, or requests a new epoch
	MapLeave             // a member that holds no pages leaves
	MapLend              // raise the loan of a range of units to at least Unit.Loan
	MapReturn            // lower the loan of a range of units to at most Unit.Loan
	MapSave              // write Data at the offset Size
	MapExpire            // a member's lease has expired
	MapCreate            // allocate and map an empty File in the company whose window contains Address
	MapChange            // change the File, and resize the allocation in place
)

// The queries of MAPS, in its Value.
const (
	MapsList  = iota // list the mappings, starting at Address
	MapsLoad         // read Size bytes at Address, even if they are lent
	MapsTerm         // return the latest leader's term that the log records
	MapsFirst        // like MapsList, but only the first mapping
)

// MapStep is the Data of MAP, for all steps except MapSave.
type MapStep struct {
	Member Mapper      `json:"member,omitzero"`
	First  int         `json:"first,omitempty"` // the step covers the units [First, End)
	End    int         `json:"end,omitempty"`
	Unit   Unit        `json:"unit,omitzero"` // MapLend and MapReturn: the loan that those units get
	By     string      `json:"by,omitempty"`  // MapUnlink: the program that unlinks the mapping; becomes Mapping.Unlinked
	File   *FileChange `json:"file,omitempty"`
	// Scratch says in MapJoin that the member can serve a scratch mapping. In MapClose, it discards one together with its members.
	Scratch bool `json:"scratch,omitempty"`
	Sparse  bool `json:"sparse,omitempty"` // MapJoin: the member can serve a sparse mapping
}

// Renewal is the Data of RENEW, with which a member extends its membership and long-polls for a new epoch or new recalls.
type Renewal struct {
	Member   Mapper   `json:"member"`
	Turn     uint64   `json:"turn"`               // the version of the recall list that the member has
	Programs []string `json:"programs,omitempty"` // some of the programs on its node that have mapped the allocation
	Lost     []int    `json:"lost,omitempty"`     // set by the home: the units that have lost pages
}

// Renewed is the reply to RENEW.
type Renewed struct {
	Mapping *Mapping `json:"mapping,omitempty"` // set if its epoch differs from the one in the request
	Turn    uint64   `json:"turn"`              // the version of Recalls, which the member sends in its next Renewal
	Recalls []Recall `json:"recalls,omitempty"`
	Fencing bool     `json:"fencing,omitempty"` // a member may have expired less than FenceTime ago, and still hold locks
}

// Recall asks a mapping's home for what a blocked request needs: to lower the loan of the units [First, End) to Loan, or to close
// the mapping.
type Recall struct {
	First int  `json:"first"`
	End   int  `json:"end"`
	Loan  Loan `json:"loan"`
	Close bool `json:"close,omitempty"`
	Free  bool `json:"free,omitempty"` // with Close: the mapping is unlinked, so its last member need not save it
}

// The address range of private memory, which follows the window of the last company.
const (
	PrivateSize = 256 << 30
	PrivateBase = HeapBase + MaxCompany*WindowSize
)

// The address range at which programs map a sparse mapping. It is outside every company's window, and the same for all jobs.
const (
	SparseBase = 0x4b00_0000_0000
	SparseSize = 4 << 40
)

// Sparse reports whether the address is in the range of sparse mappings.
func (a Addr) Sparse() bool { return a >= SparseBase && a < SparseBase+SparseSize }

// The steps of SPARSE, in its Value.
const (
	SparseFind  = iota // count the bytes at Address, up to Size, that are in consecutive touched pages
	SparseRead         // read Size bytes at Address
	SparseWrite        // write Data at Address
)

// MaxSparseRange limits the Size of SparseFind, and thus one read or write of a sparse mapping.
const MaxSparseRange = 1 << 30

// The values of Mapped.Kind.
const (
	SharedMemory  = "shared"
	PrivateMemory = "private"
)

// Mapped describes a shared or private memory region of programs, for display. Here, Elsewhere and Lost are in bytes.
type Mapped struct {
	Name      string    `json:"name"`
	Kind      string    `json:"kind"`
	Address   Addr      `json:"address"`
	Size      uint64    `json:"size"`
	Home      NodeID    `json:"home"`
	Here      uint64    `json:"here"`      // stored on the node Home
	Elsewhere uint64    `json:"elsewhere"` // stored on other nodes
	Lost      uint64    `json:"lost"`
	Copies    int       `json:"copies,omitempty"` // private memory: the minimum number of copies of any remote page
	Unlinked  string    `json:"unlinked_by,omitempty"`
	Programs  []Program `json:"programs"`
}

// Program is a process that uses cluster memory.
type Program struct {
	Node NodeID `json:"node"`
	Pid  int    `json:"pid"`
	Name string `json:"name"`
}

// PageUse is one node's statistics for a shared page.
type PageUse struct {
	Node    NodeID `json:"node"`
	Address Addr   `json:"address"`
	State   string `json:"state"` // exclusive, shared, absent or lost
	Version uint64 `json:"version"`
	Faults  uint64 `json:"faults"`
	Rate    uint64 `json:"arrivals_per_second"`
	WaitUS  int64  `json:"wait_p50_us"`
	Writer  string `json:"writer,omitempty"` // the last program and thread that had to wait to write
	Offset  int    `json:"offset"`           // the offset of that write in the page
	Memory  Addr   `json:"memory,omitempty"` // the address of the page's mapping, if that is sparse
}

// MapdReport is the reply to MAPD: the status of one node's mapd.
type MapdReport struct {
	Pid      int       `json:"pid,omitempty"` // of its worker process; 0 if no mapd is running
	Session  uint64    `json:"session,omitempty"`
	Listens  string    `json:"listens,omitempty"`
	Nodes    []string  `json:"nodes,omitempty"`   // the addresses of its own node and a few others
	Stashed  uint64    `json:"stashed,omitempty"` // bytes that it stores for programs on other nodes
	Memories []Mapped  `json:"memories,omitempty"`
	Pages    []PageUse `json:"pages,omitempty"` // the requested page, or the busiest pages
	// SparsePages is like Pages, for sparse mappings.
	SparsePages []PageUse `json:"sparse_pages,omitempty"`
}

// Bytes returns the memory that the pages of programs occupy on the node's machine.
func (r MapdReport) Bytes() uint64 {
	sum := r.Stashed
	for _, m := range r.Memories {
		sum += m.Here
		if m.Kind == SharedMemory {
			// A node reports its own copies of shared pages: as Here if it is the home, and otherwise as Elsewhere.
			sum += m.Elsewhere
		}
	}
	return sum
}

package message

// The nouns of section 21 of the protocol: mapped allocations.

const (
	MaxMappings = 1024 // of a company
	MaxMappers  = 64   // nodes that have one allocation mapped at a time
	MaxUnits    = 1024 // parts of a mapping that the log lends one by one

	// MapperLease is for how many milliseconds a node stays a member of a mapping without RENEW.
	MapperLease = 3000
)

// Mapping is what the log of a company knows of a mapped allocation.
type Mapping struct {
	Address   Addr     `json:"address"`
	Size      uint64   `json:"size"`
	Token     uint64   `json:"token"` // names this mapping of the allocation for ever
	Epoch     uint64   `json:"epoch"` // grows whenever a member comes, goes or begins again
	Home      NodeID   `json:"home"`  // the member that grants pages
	HomeSince uint64   `json:"home_since"`
	Members   []Mapper `json:"members,omitempty"`
	Dead      *Mapper  `json:"dead,omitempty"`    // the last member that went away and can never come back
	Awaited   []NodeID `json:"awaited,omitempty"` // whose time has run out: their programs may come back, so the mapping stays
	Units     []Unit   `json:"units,omitempty"`
	Unlinked  string   `json:"unlinked,omitempty"` // the program that removed the name: the allocation is freed with the mapping
	File      *File    `json:"file,omitempty"`     // from format 6 on; a mapping that has one outlives its members
}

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
}

// Attributes returns m.File. An allocation that shm_open did not create has its own size, no owner, and is open to all users.
func (m *Mapping) Attributes() File {
	if m.File != nil {
		return *m.File
	}
	return File{Size: m.Size, Mode: 0o666, UID: -1, GID: -1}
}

// Mapper is the mapd of a node as a member of a mapping. Since, Joined and Left are epochs.
type Mapper struct {
	Node    NodeID `json:"node"`
	Session uint64 `json:"session"` // lasts as long as the mapd has its pages
	Listens string `json:"listens,omitempty"`
	Since   uint64 `json:"since,omitempty"`  // of its first MapJoin
	Joined  uint64 `json:"joined,omitempty"` // of its last one
	Left    uint64 `json:"left,omitempty"`   // the first one without it; 0: it is present
}

// Loan says how far the log has lent a unit to programs.
type Loan uint8

const (
	NotLent     Loan = iota // only the log has the bytes
	LentToRead              // programs may have copies
	LentToWrite             // programs may have newer bytes than the log
)

// Unit is the pages of a mapping that are lent together.
type Unit struct {
	Loan  Loan   `json:"loan,omitempty"`
	Floor uint64 `json:"floor,omitempty"` // the stamp at which it was lent to write
	AtMS  int64  `json:"at_ms,omitempty"` // and the time of day, for people
}

// Pages is how many pages the mapping has.
func (m *Mapping) Pages() int { return int((m.Size + PageSize - 1) / PageSize) }

// UnitPages is how many pages a unit has.
func (m *Mapping) UnitPages() int { return max(1, (m.Pages()+MaxUnits-1)/MaxUnits) }

// UnitsOf is the units, from first to before end, that size bytes at an address touch.
func (m *Mapping) UnitsOf(a Addr, size uint64) (first, end int) {
	from, to := max(a, m.Address), min(a+Addr(size), m.Address+Addr(m.Size))
	if from >= to {
		return 0, 0
	}
	unit := Addr(m.UnitPages()) * PageSize
	return int((from - m.Address) / unit), int((to - m.Address + unit - 1) / unit)
}

// Member finds a node among the members; nil if it is none.
func (m *Mapping) Member(n NodeID) *Mapper {
	for i := range m.Members {
		if m.Members[i].Node == n {
			return &m.Members[i]
		}
	}
	return nil
}

// Attended says whether a member is present. The home is one of those.
func (m *Mapping) Attended() bool {
	home := m.Member(m.Home)
	return home != nil && home.Left == 0
}

// Absent lists the members that went away and may have taken pages along.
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

// The steps of MAP, in its Value. Users ask for those before MapJoin.
const (
	MapOpen   = iota + 1 // the allocation is mapped
	MapClose             // it is no longer
	MapAccept            // lost pages go on with what is left of them
	MapUnlink            // the allocation is freed when its last member has left
	MapJoin              // a member comes, comes back, or asks for a new epoch
	MapLeave             // a member goes, and holds nothing
	MapLend              // units are lent as far as Loan
	MapReturn            // units are lent no further than Loan
	MapSave              // Data is written at the offset Size
	MapExpire            // the time of a member is over
	MapCreate            // format 6: allocate and map an empty File in the company whose window contains Address
	MapChange            // format 6: change the File, and resize the allocation in place
)

// What MAPS asks, in its Value.
const (
	MapsList  = iota // the mappings from Address on
	MapsLoad         // Size bytes at Address, however they are lent
	MapsTerm         // the term of the last leader that the log knows
	MapsFirst        // like MapsList, but only the first mapping
)

// MapStep is the Data of MAP, for all steps but MapSave.
type MapStep struct {
	Member Mapper      `json:"member,omitzero"`
	First  int         `json:"first,omitempty"` // unit
	End    int         `json:"end,omitempty"`
	Unit   Unit        `json:"unit,omitzero"`
	By     string      `json:"by,omitempty"`
	File   *FileChange `json:"file,omitempty"`
}

// Renewal is the Data of RENEW.
type Renewal struct {
	Member   Mapper   `json:"member"`
	Turn     uint64   `json:"turn"`               // of the recalls that the member knows
	Programs []string `json:"programs,omitempty"` // some of those that have the memory mapped there
	Lost     []int    `json:"lost,omitempty"`     // from the home: the units with lost pages
}

// Renewed is the answer to RENEW.
type Renewed struct {
	Mapping *Mapping `json:"mapping,omitempty"` // if it has another epoch than the member knows
	Turn    uint64   `json:"turn"`
	Recalls []Recall `json:"recalls,omitempty"`
}

// Recall is what a waiting request needs of a mapping: units that are lent no further than Loan, or its end.
type Recall struct {
	First int  `json:"first"`
	End   int  `json:"end"`
	Loan  Loan `json:"loan"`
	Close bool `json:"close,omitempty"`
}

// The private heaps of programs lie behind the last company's window. All have the same addresses, as a child has those of its parent.
const (
	PrivateSize = 256 << 30
	PrivateBase = HeapBase + MaxCompany*WindowSize
)

// The kinds of a Mapped.
const (
	SharedMemory  = "shared"
	PrivateMemory = "private"
)

// Mapped is a memory of programs as people see it. Here, Elsewhere and Lost are bytes.
type Mapped struct {
	Name      string    `json:"name"`
	Kind      string    `json:"kind"`
	Address   Addr      `json:"address"`
	Size      uint64    `json:"size"`
	Home      NodeID    `json:"home"`
	Here      uint64    `json:"here"` // at the home
	Elsewhere uint64    `json:"elsewhere"`
	Lost      uint64    `json:"lost"`
	Copies    int       `json:"copies,omitempty"` // private: the least number of nodes that have a page which is elsewhere
	Unlinked  string    `json:"unlinked_by,omitempty"`
	Programs  []Program `json:"programs"`
}

// Program is a process that uses cluster memory.
type Program struct {
	Node NodeID `json:"node"`
	Pid  int    `json:"pid"`
	Name string `json:"name"`
}

// PageUse is what one node has seen of a shared page.
type PageUse struct {
	Node    NodeID `json:"node"`
	Address Addr   `json:"address"`
	State   string `json:"state"` // exclusive, shared, absent or lost
	Version uint64 `json:"version"`
	Faults  uint64 `json:"faults"`
	Rate    uint64 `json:"arrivals_per_second"`
	WaitUS  int64  `json:"wait_p50_us"`
	Writer  string `json:"writer,omitempty"` // the program and thread that last had to wait to write
	Offset  int    `json:"offset"`           // where in the page
}

// MapdReport is the answer to MAPD: what the mapd of one node has.
type MapdReport struct {
	Pid      int       `json:"pid,omitempty"` // of its worker; 0: the node has no mapd running
	Session  uint64    `json:"session,omitempty"`
	Listens  string    `json:"listens,omitempty"`
	Stashed  uint64    `json:"stashed,omitempty"` // bytes that it keeps for programs of other nodes
	Memories []Mapped  `json:"memories,omitempty"`
	Pages    []PageUse `json:"pages,omitempty"` // the one that was asked for, or the busiest
}

// Bytes is what the pages of programs take of the node's machine.
func (r MapdReport) Bytes() uint64 {
	sum := r.Stashed
	for _, m := range r.Memories {
		if sum += m.Here; m.Kind == SharedMemory {
			sum += m.Elsewhere // than at the home
		}
	}
	return sum
}

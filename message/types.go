package message

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	PageSize   = 4096             // bytes: the unit of leasing, caching, copying and hashing
	Alignment  = 16               // bytes: the smallest allocation, and the alignment of allocations smaller than a page
	HeapBase   = 0x5000_0000_0000 // the first heap address; fixed, so that every process can map the heap at the same place
	WindowSize = 64 << 30         // bytes in a company's address window
	MaxData    = 1 << 20          // bytes of data in a message; larger transfers are split
	MaxText    = 4096             // bytes of text in a message
	MaxBlocks  = 256              // blocks in a message
	MaxPath    = 256              // hops in a message
	MaxNodes   = 1024             // nodes in a cluster
	MaxCompany = 64               // companies besides the directory
)

// Addr is a heap address. It prints as 0x500000001000.
type Addr uint64

func (a Addr) String() string { return fmt.Sprintf("%#x", uint64(a)) }

// MarshalText encodes the address as a hexadecimal string, because a JSON number is exact only up to 53 bits.
func (a Addr) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// UnmarshalText accepts the same forms as ParseAddr.
func (a *Addr) UnmarshalText(b []byte) (err error) {
	*a, err = ParseAddr(string(b))
	return err
}

// Page returns the number of the page that contains the address.
func (a Addr) Page() uint64 { return uint64(a) / PageSize }

// Company returns the company whose window contains the address, or false if the address is outside all windows.
func (a Addr) Company() (CompanyID, bool) {
	if a < HeapBase || a >= HeapBase+MaxCompany*WindowSize {
		return 0, false
	}
	return CompanyID((uint64(a)-HeapBase)/WindowSize) + 1, true
}

// ParseAddr parses an address in any form that ParseNumber accepts, such as 0x500000001000 or a decimal number.
func ParseAddr(s string) (Addr, error) {
	n, err := ParseNumber(s)
	if err != nil {
		return 0, Errorf(InvalidArgument, "invalid address %s: expected a hexadecimal number with 0x, or a decimal number", Quote(s))
	}
	return Addr(n), nil
}

// ParseSize parses a number of bytes, such as 100, 4k or 1MiB. K, M, G and T are powers of 1024. They are case-insensitive, and
// may be followed by "B" or "iB". ParseSize also accepts the output of SizeText, such as 1 byte, 4 KiB or 1.5 MiB. It accepts
// zero, which the caller must reject if necessary.
func ParseSize(s string) (uint64, error) {
	bad := func(why string) (uint64, error) {
		return 0, Errorf(InvalidArgument, "invalid size %s: %s", Quote(s), why)
	}

	// Split s into a whole number, the digits after a decimal point, and a unit.
	numberEnd := len(s)
	if !hasBasePrefix(s) { // after a base prefix, letters may be digits
		numberEnd -= len(strings.TrimLeft(s, "0123456789_"))
	}
	unit := strings.ToLower(s[numberEnd:])
	fraction := ""
	// A fraction is allowed only with a unit such as KiB, because a word such as 1.5k could be a file name.
	if strings.HasPrefix(unit, ".") && strings.HasSuffix(unit, "ib") {
		rest := strings.TrimLeft(unit[1:], "0123456789")
		fraction = unit[1 : len(unit)-len(rest)]
		unit = rest
	}

	shift, knownUnit := sizeUnitShifts[strings.TrimPrefix(unit, " ")]
	strayPoint := fraction == "" && strings.Contains(s, ".")
	validSuffix := knownUnit && unit != " " && !strayPoint // a space is allowed only before a unit
	n, err := ParseNumber(s[:numberEnd])
	switch {
	case errors.Is(err, strconv.ErrRange):
		return bad("the number does not fit in 64 bits")
	case err != nil || !validSuffix:
		if plain := stripThousandsSeparators(s); plain != "" {
			return bad("write " + plain)
		}
		return bad("expected a number of bytes, such as 100, 4k or 1MiB")
	case bits.LeadingZeros64(n) < int(shift): // multiplying by the unit would overflow
		return bad("the number does not fit in 64 bits")
	}
	n <<= shift

	// Add the fraction of a unit, which must be a whole number of bytes.
	if fraction != "" {
		scale := uint64(1) // the fraction is part/scale
		for range fraction[:min(len(fraction), maxFractionDigits)] {
			scale *= 10
		}
		part, err := strconv.ParseUint(fraction, 10, 64)
		if err != nil || len(fraction) > maxFractionDigits || (part<<shift)%scale != 0 {
			return bad("not a whole number of bytes")
		}
		n += (part << shift) / scale // less than one unit, so the sum cannot overflow
	}
	return n, nil
}

// maxFractionDigits limits the digits after the decimal point of a size. With more, a fraction of a TiB could overflow 64 bits.
const maxFractionDigits = 6

// sizeUnitShifts maps each unit of size to its base-2 logarithm.
var sizeUnitShifts = map[string]uint{
	"": 0, "b": 0, "byte": 0, "bytes": 0,
	"k": 10, "kb": 10, "kib": 10,
	"m": 20, "mb": 20, "mib": 20,
	"g": 30, "gb": 30, "gib": 30,
	"t": 40, "tb": 40, "tib": 40,
}

// FormatSize formats a size as a command argument that ParseSize accepts, in the largest unit that is exact.
func FormatSize(n uint64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
		shift := 40 - 10*i
		unitBytes := uint64(1) << shift
		if n >= unitBytes && n%unitBytes == 0 {
			return strconv.FormatUint(n>>shift, 10) + unit
		}
	}
	return strconv.FormatUint(n, 10)
}

// SizeText formats a size for display, such as 1 byte, 100 bytes, 4 KiB or 1.5 MiB. The result is exact: it uses the largest unit
// in which the size is at least 1 and a multiple of 0.5.
func SizeText(n uint64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
		half := uint64(1) << (39 - 10*i) // half of the unit, in bytes
		if n >= 2*half && n%half == 0 {
			halves := n / half // a float64 would lose precision
			// An odd number of halves ends in ".5".
			return strconv.FormatUint(halves/2, 10) + strings.Repeat(".5", int(halves%2)) + " " + unit
		}
	}
	if n == 1 {
		return "1 byte"
	}
	return strconv.FormatUint(n, 10) + " bytes"
}

// RoughSize is like SizeText, but rounds down, keeping at least two significant digits. Use it for measured or changing sizes.
func RoughSize(n uint64) string {
	// Round down to whole units, in the largest unit (TiB, GiB, MiB or KiB) of which there are at least 10.
	for shift := 40; shift > 0; shift -= 10 {
		if n >= 10<<shift {
			return SizeText(n >> shift << shift)
		}
	}
	return SizeText(n)
}

// Quote quotes user input for an error message. It escapes control characters and truncates long input.
func Quote(s string) string {
	const limit = 60
	if len(s) > limit {
		return strconv.Quote(s[:limit]) + "…"
	}
	return strconv.Quote(s)
}

// NodeID identifies a node. The wire format adds 1 to it, so that 0 can mean a client.
type NodeID uint32

// NoNode stands for a client, or for the absence of a node.
const NoNode NodeID = math.MaxUint32

func (n NodeID) String() string {
	if n == NoNode {
		return "client"
	}
	return strconv.FormatUint(uint64(n), 10)
}

// CompanyID identifies a company: a shard, replicated by one Raft group. Company 0 is the directory.
type CompanyID uint32

func (c CompanyID) String() string { return strconv.FormatUint(uint64(c), 10) }

// Name returns the company's name for messages: "company N", or "the directory" for company 0.
func (c CompanyID) Name() string {
	if c == 0 {
		return "the directory"
	}
	return "company " + c.String()
}

// Base returns the first address of the company's window. The directory has no window, so that of company 1 begins at HeapBase.
func (c CompanyID) Base() Addr { return HeapBase + Addr(c-1)*WindowSize }

// Limit returns the first address after the company's window.
func (c CompanyID) Limit() Addr { return c.Base() + WindowSize }

// ClientID identifies a client instance by 128 random bits. A request with the zero ID is anonymous, and is never retried.
type ClientID [16]byte

func (c ClientID) String() string { return hex.EncodeToString(c[:]) }

// GenerationOf returns the company generation to which a log index belongs. The bits above IndexBits store it.
func GenerationOf(index uint64) uint64 { return index >> IndexBits }

// Txn identifies a transaction by the client request that started it, such as the MALLOC of an allocation that spans companies.
type Txn struct {
	Client ClientID
	Seq    uint64
}

func (t Txn) IsZero() bool { return t == Txn{} }

func (t Txn) String() string { return fmt.Sprintf("%x/%d", t.Client[:4], t.Seq) }

// Less orders transactions, for listings that must not depend on map iteration order.
func (t Txn) Less(u Txn) bool {
	if t.Client != u.Client {
		return string(t.Client[:]) < string(u.Client[:])
	}
	return t.Seq < u.Seq
}

// Block is the part of an allocation that one company stores. The user sees it at Address, and Company stores it at the backing
// address Behind, in its own window. The two differ only in an allocation that spans companies. Nodes are the company's owners. A
// Message does not encode Nodes, which are filled in from the directory.
type Block struct {
	Address Addr      `json:"address"`
	Size    uint64    `json:"size"`
	Company CompanyID `json:"company"`
	Behind  Addr      `json:"-"`
	Nodes   []NodeID  `json:"nodes"`
}

// State is the allocation state of an extent, which is a range of addresses in one company. Part and Freeing occur only in
// allocations that span companies. The home of such an allocation is the company of its first block.
type State uint8

const (
	Free      State = iota // not allocated
	Allocated              // an allocation, or the home block of one
	Reserved               // reserved by a transaction that is not yet confirmed
	Part                   // a confirmed block of an allocation whose home is another company
	Freeing                // freed, but not all of its blocks in other companies are released yet
	Tabled                 // stores table values
)

var stateNames = [...]string{
	Free:      "free",
	Allocated: "allocated",
	Reserved:  "reserved",
	Part:      "part",
	Freeing:   "freeing",
	Tabled:    "tabled",
}

func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("state_%d", uint8(s))
}

// MarshalText encodes the state as its name.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText is the inverse of MarshalText.
func (s *State) UnmarshalText(b []byte) error {
	for i, name := range stateNames {
		if name == string(b) {
			*s = State(i)
			return nil
		}
	}
	return Errorf(InvalidArgument, "invalid allocation state %s", Quote(string(b)))
}

// Allocation is the result of a malloc. The user sees one contiguous address range, however many blocks back it.
type Allocation struct {
	Address Addr    `json:"address"`
	Size    uint64  `json:"size"`
	State   State   `json:"state"`
	Blocks  []Block `json:"blocks"`
	Acks    Acks    `json:"acks,omitempty"` // as chosen at allocation; omitted if the cluster's setting applies
	// Handle tells this allocation from a later one at the same address. It is zero until a rolling upgrade has reached
	// SerialsFormat.
	Handle Handle `json:"handle,omitzero"`
}

// Settings are the parameters with which a cluster was created. Most never change, except through entries in the directory's log.
// Acks, ReplaceAfter, WriteBack, Runs and Cache may differ at each start, and a node fills them in from its own configuration.
type Settings struct {
	Cluster   string `json:"cluster"`            // 16 hexadecimal digits; keeps out the nodes of other clusters
	Version   int    `json:"version"`            // the format of the stored files
	Nodes     int    `json:"nodes"`              // the initial number of nodes
	Replicas  int    `json:"replicas"`           // owners per company
	Companies int    `json:"companies"`          // excluding the directory
	Memory    uint64 `json:"memory"`             // bytes that each node contributes to the heap
	Acks      string `json:"acks"`               // "majority" or "all"
	Tick      int    `json:"tick_ms"`            // length of a Raft tick
	Election  int    `json:"election_ticks"`     // election timeout
	Heartbeat int    `json:"heartbeat_ticks"`    // heartbeat interval
	Topology  []Edge `json:"topology,omitempty"` // direct links; empty for a full mesh
	// RegisterReplicas is the number of replicas of a register. Older clusters have 0, which means 3.
	RegisterReplicas int `json:"register_replicas,omitempty"`
	// Signed is set if registers are signed, so that they tolerate Byzantine replicas.
	Signed bool `json:"signed_registers,omitempty"`
	// ReplaceAfter is the number of milliseconds for which a node may be dead before its replicas are replaced. Older clusters
	// have 0, which means DefaultReplaceAfter. A negative number turns replacement off.
	ReplaceAfter int    `json:"replace_after_ms,omitempty"`
	WriteBack    bool   `json:"write_back,omitempty"` // holders of exclusive leases may buffer writes
	Runs         int    `json:"runs,omitempty"`       // small blocks that a node preallocates at a time; 0 turns this off
	Cache        uint64 `json:"cache,omitempty"`      // bytes of leased pages that a node caches; 0 means DefaultCache
	LogShards    int    `json:"log_shards"`           // this and Executors configure the Raft engine, and can never change
	Executors    int    `json:"executors"`
	// Learn is set in a cluster for watching Raft. Its leaders always send heartbeats, its followers wait for the whole election
	// timeout, and leadership moves only by election or on request.
	Learn bool `json:"learn,omitempty"`
	// Packed is set if companies on the same hosts are filled one after another. Otherwise new data is spread over all of them.
	Packed bool `json:"packed,omitempty"`
	// Zones are the zones that the initial nodes had at creation, by ID, or nil if none had one. Node.Zone is the current one.
	Zones []string `json:"zones,omitempty"`
	// Thresholds is zero except in dmalloc's own tests.
	Thresholds Thresholds `json:"thresholds,omitzero"`
}

const (
	DefaultReplaceAfter = 60_000   // milliseconds
	DefaultCache        = 64 << 20 // bytes
)

// ElectionTimeout returns the minimum election timeout. Each follower waits for a random time between this and twice as long.
func (s Settings) ElectionTimeout() time.Duration {
	return time.Duration(s.Tick*s.Election) * time.Millisecond
}

// LongestRoundTrip returns the longest round-trip time between two owners for which the configured timeout is enough. A new
// leader steps down unless a majority replies within an election timeout, a third of which is reserved for disk writes and ticks.
func (s Settings) LongestRoundTrip() time.Duration {
	return s.ElectionTimeout() * 2 / 3
}

// Edge is a direct link between two nodes.
type Edge struct {
	A         NodeID `json:"a"`
	B         NodeID `json:"b"`
	LatencyUS int64  `json:"latency_us,omitempty"` // one way, microseconds
}

// Owner is a replica of a company on a node. A company never reuses a replica ID.
type Owner struct {
	Node    NodeID `json:"node"`
	Replica uint64 `json:"replica"`
	Joining bool   `json:"joining,omitempty"` // a learner: it is catching up, and does not vote
	Instead uint64 `json:"instead,omitempty"` // for a learner: the replica that leaves when it is promoted, or 0
	Leaving bool   `json:"leaving,omitempty"` // being removed without a replacement, because the cluster has too few nodes
}

// IndexBits is the number of low bits of a log index that count within a generation. The generation is stored above them.
const IndexBits = 40

// Company is the directory's record of a shard of the heap.
type Company struct {
	ID       CompanyID `json:"id"`
	Base     Addr      `json:"base"`
	Limit    Addr      `json:"limit"`
	Capacity uint64    `json:"capacity"` // bytes: the smallest share that any of its owners gives it
	Owners   []Owner   `json:"owners"`
	Next     uint64    `json:"next"` // the next replica ID
	// Founders are the initial replicas of a company that was created after the cluster. For the other companies, they follow
	// from the cluster's initial placement.
	Founders []Founder `json:"founders,omitempty"`
	// Generation increases whenever the company is restarted from a snapshot, or from one survivor after the permanent loss of a
	// majority.
	Generation uint64 `json:"generation,omitempty"`
	// Image is the hash of the snapshot chunk from which this generation started.
	Image string `json:"image,omitempty"`
	// Tree is the receipt tree that this generation continues, if it started from a snapshot. The snapshot's own tree is older.
	// Only the right edge is stored: the few hashes that suffice to append a leaf and to compute the root.
	Tree string `json:"tree,omitempty"`
	// Locks were held when a restore started this generation. Its initial state has them, in addition to those of Image.
	Locks []HeldLock `json:"locks,omitempty"`
	// Restored is the latest generation that started from a snapshot or empty, rather than from the previous generation's state.
	Restored uint64 `json:"restored,omitempty"`
	// Unindexed is set after a restore or a recovery, until the directory has loaded the company's names.
	Unindexed bool `json:"unindexed,omitempty"`
	// Need is the number of bytes that the company used when its owners last had to divide their memory unequally among their
	// companies.
	Need uint64 `json:"need,omitempty"`
}

// Founder is one of a company's initial replicas. Incarnation identifies the disk on which it starts.
type Founder struct {
	Node        NodeID `json:"node"`
	Replica     uint64 `json:"replica"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	From        uint64 `json:"from,omitempty"` // after RECOVER: the replica on that node whose state it starts with
}

// Owner returns the owner with the given replica ID, or nil if there is none.
func (c *Company) Owner(replica uint64) *Owner {
	for i := range c.Owners {
		if c.Owners[i].Replica == replica {
			return &c.Owners[i]
		}
	}
	return nil
}

// Changing reports whether a membership change is in progress.
func (c *Company) Changing() bool {
	for _, o := range c.Owners {
		if o.Joining || o.Leaving {
			return true
		}
	}
	return false
}

// OwnerNodes returns the nodes of the owners, without duplicates. A node is in Owners twice while it replaces its own lost replica.
func (c *Company) OwnerNodes() []NodeID {
	nodes := make([]NodeID, 0, len(c.Owners))
	for _, o := range c.Owners {
		if !slices.Contains(nodes, o.Node) {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}

// Job is the directory's record of a job module. The module's bytes are stored in registers of JobSpace.
type Job struct {
	Name   string `json:"name"`
	Size   uint64 `json:"size"`   // bytes
	SHA256 string `json:"sha256"` // of the module, in hexadecimal
	// Generation is chosen at random each time a module is added, so that no two modules share chunks.
	Generation uint64 `json:"generation,omitempty"`
}

// Move describes a membership change of a company. From and Replica are replica IDs. The meaning depends on the operation:
//
// MOVE starts a change:
//   - With a Node and a From, a new replica on Node joins, to replace replica From.
//   - If From is 0, a replica joins and none leaves.
//   - If Node is NoNode, From leaves and none joins. If From is itself a learner, this abandons its attempt to join, and another
//     replica may join once From has been removed.
//
// REPLACE completes a change: the replica on Node is now a voter, and the one that it replaces leaves. If Node is NoNode, Replica
// has left without a replacement.
//
// RECOVER restarts the company from the state of replica From on Node.
type Move struct {
	Company CompanyID `json:"company"`
	Node    NodeID    `json:"node"`
	Replica uint64    `json:"replica,omitempty"`
	From    uint64    `json:"from,omitempty"`
	Epoch   uint64    `json:"epoch,omitempty"` // in MOVE and RECOVER: the request is refused if the directory has another epoch
	// Voters, in REPLACE, are the company's voting replicas, as its leader read them from Raft after the change.
	Voters []uint64 `json:"voters,omitempty"`
}

// Lease is the right of a node to cache pages of a company.
type Lease struct {
	Company   CompanyID `json:"company"`
	Address   Addr      `json:"address"` // of the first page
	Size      uint64    `json:"size"`    // bytes, whole pages
	Mode      string    `json:"mode"`    // "r" shared, "w" exclusive
	Token     uint64    `json:"token"`
	Holder    NodeID    `json:"holder"`
	Session   uint64    `json:"session"` // identifies the holder's process
	LengthMS  uint64    `json:"length_ms"`
	LeftMS    uint64    `json:"ms_left"` // the leader's upper bound on the remaining time
	WriteBack bool      `json:"write_back,omitempty"`
	Mapped    bool      `json:"mapped,omitempty"` // held by programs; Holder is the home of their mapping
}

// MaxLease is the maximum duration of a lease, and DefaultLease is the default. Both are in milliseconds.
const (
	MaxLease     = 30_000
	DefaultLease = 10_000
)

// Directory is the state of company 0: the cluster's metadata, such as its nodes and each company's owners. Nodes and clients
// cache it, and compare epochs to detect an outdated copy.
type Directory struct {
	Epoch     uint64    `json:"epoch"`
	Settings  Settings  `json:"settings"`
	Nodes     []Node    `json:"nodes"`                      // indexed by ID
	Companies []Company `json:"companies"`                  // indexed by ID; the first is the directory itself
	Registers Registers `json:"registers"`                  // the nodes that store registers
	Chosen    bool      `json:"registers_chosen,omitempty"` // a user chose those nodes, so others are not added automatically
	Jobs      []Job     `json:"jobs,omitempty"`             // job modules, sorted by name
	Names     []Name    `json:"names,omitempty"`            // at most MaxListedNames of them, in alphabetical order
	Tables    []Table   `json:"tables,omitempty"`           // key-value tables, in alphabetical order
	Former    []Former  `json:"former,omitempty"`           // the last MaxTables removed namespaces, oldest first
	Signers   []Signer  `json:"signers,omitempty"`          // all past and present members of signed registers
	Writers   []Writer  `json:"writers,omitempty"`          // writers of signed registers, oldest first
	// MoreNames is set while the cluster has names that Names does not list. NAMES reads all of them.
	MoreNames bool `json:"more_names,omitempty"`
	// KeysMoved is set permanently by the first move of any table's slots.
	KeysMoved bool `json:"keys_moved,omitempty"`
	// MinGeneration is the lowest generation that a restore or a recovery may start. A snapshot from another cluster can contain
	// versions from a generation that no company here has reached.
	MinGeneration uint64 `json:"min_generation,omitempty"`
	// VersionFloor is at least every version of the tables that were dropped, or replaced by a restore. Companies issue only
	// greater versions. Otherwise a key of a new table with the same name, which may be in another company, could repeat a version
	// that a client still has from the old table.
	VersionFloor uint64 `json:"version_floor,omitempty"`
	// Snapshots lists the snapshots of the heap, in the order in which they were taken or loaded.
	Snapshots []Snapshot `json:"snapshots,omitempty"`
	Schedule  *Schedule  `json:"schedule,omitempty"` // nil if there are no automatic snapshots
	// Restoring has the Undo and RegisterTS of a restore whose registers may not all have been written yet, or is nil.
	Restoring *Restore `json:"restoring,omitempty"`
	// RegisterFloor is the RegisterTS of the last restore of plain registers. A write needs a greater timestamp to outlast it.
	RegisterFloor uint64 `json:"register_floor,omitempty"`
	// Master is the preferred leader of all companies that it owns, or nil if there is none.
	Master *NodeID `json:"master,omitempty"`
	// Raised is the format that the last UPGRADE set, or 0 if the format is still Settings.Version.
	Raised int `json:"raised,omitempty"`
	// Widened counts the WIDEN entries of the directory's log. In a packed cluster (Settings.Packed), only the first of the
	// companies on the same hosts take new data, and each WIDEN adds one to them.
	Widened int `json:"widened,omitempty"`
	// Replicas and RegisterReplicas are the targets that the last REPLICAS set, or 0 if those of Settings still apply.
	Replicas         int `json:"replicas,omitempty"`
	RegisterReplicas int `json:"register_replicas,omitempty"`
	// RegistersUsed is set permanently, by REGUSE, once a user has written a register.
	RegistersUsed bool `json:"registers_used,omitempty"`
}

// Company returns the company with the given ID, or nil if there is none.
func (d *Directory) Company(id CompanyID) *Company {
	if int(id) >= len(d.Companies) {
		return nil
	}
	return &d.Companies[id]
}

// Node returns the node with the given ID, or nil if there is none.
func (d *Directory) Node(id NodeID) *Node {
	if int64(id) >= int64(len(d.Nodes)) {
		return nil
	}
	return &d.Nodes[id]
}

// Links returns the current direct links, or nil for a full mesh. A node that joined later and does not appear in the configured
// topology has a link to every other node.
func (d *Directory) Links() []Edge {
	edges := append([]Edge(nil), d.Settings.Topology...)
	if len(edges) == 0 {
		return nil
	}

	inTopology := make([]bool, len(d.Nodes))
	for _, e := range edges {
		for _, n := range []NodeID{e.A, e.B} {
			if int64(n) < int64(len(inTopology)) {
				inTopology[n] = true
			}
		}
	}

	// Settings.Nodes is the initial number of nodes, so these are the ones that joined later.
	for i := max(0, d.Settings.Nodes); i < len(d.Nodes); i++ {
		if inTopology[i] || d.Nodes[i].Gone {
			continue
		}
		for j := range d.Nodes {
			// Link i to every node in the topology, and to every node with a lower ID. Two nodes that both joined later thus get their
			// link only once, when i is the later one.
			needsLink := j != i && (j < i || inTopology[j])
			if needsLink && !d.Nodes[j].Gone {
				edges = append(edges, Edge{A: NodeID(j), B: NodeID(i)})
			}
		}
	}
	return edges
}

// ReplacementDelay returns the number of milliseconds for which a node may be dead before its replicas are replaced. ever is false if
// they are never replaced.
func (s Settings) ReplacementDelay() (ms int64, ever bool) {
	switch {
	case s.ReplaceAfter < 0:
		return 0, false
	case s.ReplaceAfter == 0:
		return DefaultReplaceAfter, true
	}
	return int64(s.ReplaceAfter), true
}

// Clone returns a copy of the directory with its own slices. Values that are never modified in place remain shared.
func (d *Directory) Clone() *Directory {
	e := *d
	e.Nodes = append([]Node(nil), d.Nodes...)
	e.Companies = append([]Company(nil), d.Companies...)
	for i := range e.Companies {
		e.Companies[i].Owners = append([]Owner(nil), e.Companies[i].Owners...)
		e.Companies[i].Founders = append([]Founder(nil), e.Companies[i].Founders...)
	}
	e.Settings.Topology = append([]Edge(nil), d.Settings.Topology...)
	e.Registers = d.Registers.Clone()
	e.Jobs = append([]Job(nil), d.Jobs...)
	e.Names = append([]Name(nil), d.Names...)
	e.Former = append([]Former(nil), d.Former...)
	e.Tables = append([]Table(nil), d.Tables...)
	e.Signers = append([]Signer(nil), d.Signers...)
	e.Writers = append([]Writer(nil), d.Writers...)
	e.Snapshots = append([]Snapshot(nil), d.Snapshots...)
	return &e
}

// JSON encodes a value of one of this package's types. It panics on an error, which such values cannot cause.
func JSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("message.JSON: " + err.Error())
	}
	return b
}

package message

import (
	"slices"
	"strings"
)

// MaxSnapshots is how many snapshots a cluster keeps: every node has the list.
const MaxSnapshots = 256

// MaxNote is how many bytes the note of a snapshot has at most.
const MaxNote = 200

// Steps of SNAP, in Value.
const (
	SnapHold    = 1 // Token is its name, Length how many milliseconds it lasts at most; 0: until it is let go
	SnapCut     = 2 // keep the company as it is now, and let it go
	SnapCutHeld = 3 // keep it, and hold on
	SnapLetGo   = 4
)

// Snapshot is a row of the directory's list of snapshots: the whole heap as it was at one instant.
type Snapshot struct {
	ID          string `json:"id"` // 64 hexadecimal digits: it follows from what is in it
	TakenMS     int64  `json:"taken_ms"`
	Note        string `json:"note,omitempty"`
	Allocations uint64 `json:"allocations"`
	Size        uint64 `json:"size"`                 // bytes that they were asked for
	Added       uint64 `json:"added"`                // bytes that one copy of each company took when it was taken
	Companies   int    `json:"companies"`            // that it has
	Scheduled   bool   `json:"scheduled,omitempty"`  // taken by the schedule, which removes it
	Undoes      string `json:"undoes,omitempty"`     // the heap before that snapshot was restored
	Incomplete  bool   `json:"incomplete,omitempty"` // companies were left out that had no majority
	Registers   uint64 `json:"registers,omitempty"`  // the number of registers that it contains
}

// RegisterPart stands for a snapshot's registers in a list of its companies. It is the ID of the directory, whose owners
// store them.
const RegisterPart CompanyID = 0

// RegisterSet describes the registers in a snapshot.
type RegisterSet struct {
	Image string `json:"image"` // the name of the root of their chunks
	Count uint64 `json:"count"`
	Size  uint64 `json:"size"` // of all values, in bytes
}

// LastSnapshot stands for the snapshot that was taken last. No id begins with it.
const LastSnapshot = "last"

// FindSnapshot finds the one snapshot of a list whose id begins with these digits, or the last.
func FindSnapshot(all []Snapshot, begin string) (Snapshot, error) {
	if begin == LastSnapshot {
		if len(all) == 0 {
			return Snapshot{}, Errorf(Missing, "no snapshots exist; run `snap` to take one")
		}
		return all[len(all)-1], nil
	}
	all = slices.DeleteFunc(slices.Clone(all), func(s Snapshot) bool { return !strings.HasPrefix(s.ID, strings.ToLower(begin)) })
	switch {
	case len(all) == 0 || begin == "":
		return Snapshot{}, Errorf(Missing, "no snapshot ID starts with %s; run `snap ls` to list the snapshots", Quote(begin))
	case len(all) > 1:
		return Snapshot{}, Errorf(InvalidArgument, "%d snapshot IDs start with %s; give more digits", len(all), Quote(begin))
	}
	return all[0], nil
}

// Schedule is that the cluster takes snapshots by itself, and removes the oldest of them beyond Keep.
type Schedule struct {
	EveryMS int64 `json:"every_ms"` // 0: none
	Keep    int   `json:"keep"`
	// To is an absolute path, or empty. Every node writes the scheduled snapshots as files into that directory on its own
	// host, and keeps the newest Keep of them.
	To string `json:"to,omitempty"`
}

// MaxBackupPath is the maximum length of Schedule.To, in bytes.
const MaxBackupPath = 1024

// Restore is how the companies begin anew from a snapshot.
type Restore struct {
	Epoch     uint64     `json:"epoch"` // of the directory that it was planned for
	Companies []Restored `json:"companies"`
	Names     []Name     `json:"names,omitempty"`
	Tables    []Table    `json:"tables,omitempty"`
	// MoreNames is that of the snapshot's record.
	MoreNames bool `json:"more_names,omitempty"`
	// Undo is the snapshot of the heap as it was until then. It is on the list if and only if the restore is done.
	Undo *Snapshot `json:"undo,omitempty"`
	// RegisterTS is the timestamp with which the client then writes the snapshot's registers; 0 if it has none.
	RegisterTS uint64 `json:"register_ts,omitempty"`
}

// Restored is one company of a Restore. Founders are nodes that have what it begins with; Image names that, and is empty for
// a company that begins empty.
type Restored struct {
	Company  CompanyID `json:"company"`
	Image    string    `json:"image,omitempty"`
	Founders []NodeID  `json:"founders"`
	Tree     string    `json:"tree,omitempty"` // of receipts, as it is now; empty if there are none
}

// Kept is what an owner has of a company that was cut: the answer of KEPT with a token.
type Kept struct {
	Company     CompanyID `json:"company"`
	Image       string    `json:"image"` // the name of its piece
	Allocations uint64    `json:"allocations"`
	Size        uint64    `json:"size"`           // bytes that they were asked for
	Added       uint64    `json:"added"`          // bytes that the owner did not have before
	Tree        string    `json:"tree,omitempty"` // of receipts; empty if there are none
}

// Copy is what a node has of a snapshot: a row of the answer of KEPT without a token.
type Copy struct {
	ID        string      `json:"id"`
	Companies []CompanyID `json:"companies"` // that are whole here
	Alone     uint64      `json:"alone"`     // bytes that the node would have more without it
}

// Checked is what a node found when it read all that it has of a snapshot: the answer of CHECK.
type Checked struct {
	Node   NodeID `json:"node"`
	Pieces uint64 `json:"pieces"` // that it read
	Mended uint64 `json:"mended"` // that were damaged, and came from other nodes
	Lost   uint64 `json:"lost"`   // that are damaged, and no other node has them whole
	Anew   bool   `json:"anew"`   // the lists of its store were damaged: it fetches everything again
}

// SnapshotRecord is the text of a snapshot's own piece, whose names are the images of Companies. It says what a file needs to
// be read without the cluster.
type SnapshotRecord struct {
	Version   int         `json:"version"` // SnapshotVersion
	Cluster   string      `json:"cluster"`
	TakenMS   int64       `json:"taken_ms"`
	Note      string      `json:"note,omitempty"`
	Companies []CompanyID `json:"companies"`
	Names     []Name      `json:"names,omitempty"`
	Tables    []Table     `json:"tables,omitempty"`
	Format    int         `json:"format,omitempty"` // of the cluster; 0 for format 5
	// MoreNames is set if the companies may have names that Names does not list. Names has at most MaxListedNames.
	MoreNames bool `json:"more_names,omitempty"`
	// Incomplete is set, from format 6 on, if companies were left out.
	Incomplete bool `json:"incomplete,omitempty"`
	// Registers is nil if the snapshot has none, as always before format 6.
	Registers *RegisterSet `json:"registers,omitempty"`
}

// RegisterCount returns the number of registers in the snapshot.
func (r SnapshotRecord) RegisterCount() uint64 {
	if r.Registers == nil {
		return 0
	}
	return r.Registers.Count
}

// LacksCompanies reports whether companies were left out of the snapshot. A record of format 5 shows that only by a gap in
// their numbers.
func (r SnapshotRecord) LacksCompanies() bool {
	n := len(r.Companies)
	return r.Incomplete || n > 0 && int(r.Companies[n-1]) != n
}

// SnapshotVersion is the version of a record without registers. One with registers has version 2.
const SnapshotVersion = 1

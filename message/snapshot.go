package message

import (
	"slices"
	"strings"
)

// This file has the types of section 15, on snapshots. A snapshot is stored as chunks: byte strings that are named by their
// hashes. Each company is a tree of chunks, called its image. The snapshot's root chunk, the manifest, refers to all images, and
// its hash is the snapshot's ID. A part is one company of a snapshot, or its registers. Several types describe a snapshot:
//
//	Snapshot        its entry in the directory's list
//	SnapshotRecord  the text of its manifest
//	Kept            one company's image, as an owner has written it for a new snapshot
//	Copy            what one node stores of it
//	Checked         what one node has found when it scrubbed its copy
//	Restore         the plan for rolling the heap back to it

// MaxSnapshots is the maximum number of snapshots in a cluster. Every node has a copy of the list.
const MaxSnapshots = 256

// MaxNote is the maximum length of a snapshot's note, in bytes.
const MaxNote = 200

// Steps of SNAP, in Value.
const (
	SnapHold        = 1 // freeze the company; Token identifies the freeze, which lasts at most Length milliseconds (0: no limit)
	SnapCapture     = 2 // capture the company's state, and unfreeze it
	SnapCaptureHeld = 3 // capture its state, and leave it frozen
	SnapRelease     = 4 // unfreeze it
)

// SnapIrregular is a bit in the token of a freeze (SnapHold). It tells the nodes that the client may be silent for a long time, so
// silence does not mean that it has died. A client that clears it promises to poll every node once a
// second during the freeze, so the nodes notice its death sooner.
const SnapIrregular = 1

// Snapshot is an entry in the directory's list of snapshots. A snapshot is a point-in-time copy of the whole heap.
type Snapshot struct {
	ID          string `json:"id"` // a hash of its content, as 64 hexadecimal digits
	TakenMS     int64  `json:"taken_ms"`
	Note        string `json:"note,omitempty"`
	Allocations uint64 `json:"allocations"`
	Size        uint64 `json:"size"`                 // the total requested size of the allocations, in bytes
	Added       uint64 `json:"added"`                // new bytes that it stored, counting one copy of each company
	Companies   int    `json:"companies"`            // the number of companies that it contains
	Scheduled   bool   `json:"scheduled,omitempty"`  // taken by the schedule, which also deletes it
	Undoes      string `json:"undoes,omitempty"`     // in an undo snapshot (Restore.Undo): the ID of the snapshot that was restored
	Incomplete  bool   `json:"incomplete,omitempty"` // companies without a majority were left out
	Registers   uint64 `json:"registers,omitempty"`  // the number of registers that it contains
}

// TableCount counts the tables and the document namespaces of a snapshot. It comes from the snapshot's manifest.
type TableCount struct {
	Tables     int `json:"tables,omitempty"`
	Namespaces int `json:"namespaces,omitempty"`
}

// CountTables counts the tables and the namespaces in a list of both.
func CountTables(all []Table) (c TableCount) {
	for _, t := range all {
		if t.Pager == nil { // only a namespace has a pager
			c.Tables++
		} else {
			c.Namespaces++
		}
	}
	return c
}

// RegisterPart stands for a snapshot's registers in a list of its companies. It is the ID of the directory, whose owners
// store them.
const RegisterPart CompanyID = 0

// RegisterSet describes the registers in a snapshot.
type RegisterSet struct {
	Image string `json:"image"` // the hash of the root of their chunk tree
	Count uint64 `json:"count"`
	Size  uint64 `json:"size"` // of all values, in bytes
}

// LastSnapshot refers to the most recent snapshot. It is not a prefix of any ID.
const LastSnapshot = "last"

// AllSnapshots takes the place of an ID in a KEPT that asks a node to verify its copies, and selects every snapshot. It is not a
// prefix of any ID.
const AllSnapshots = "*"

// FindSnapshot returns the only snapshot whose ID starts with prefix, or the most recent one if prefix is LastSnapshot.
func FindSnapshot(all []Snapshot, prefix string) (Snapshot, error) {
	if prefix == LastSnapshot {
		if len(all) == 0 {
			return Snapshot{}, Errorf(Missing, "no snapshots exist; run `snap` to take one")
		}
		return all[len(all)-1], nil
	}

	matches := slices.DeleteFunc(slices.Clone(all), func(s Snapshot) bool {
		return !strings.HasPrefix(s.ID, strings.ToLower(prefix))
	})
	switch {
	case len(matches) == 0 || prefix == "":
		return Snapshot{}, Errorf(Missing, "no snapshot ID starts with %s; run `snap ls` to list the snapshots", Quote(prefix))
	case len(matches) > 1:
		return Snapshot{}, Errorf(InvalidArgument, "%d snapshot IDs start with %s; give more digits", len(matches), Quote(prefix))
	}
	return matches[0], nil
}

// Schedule configures automatic snapshots. The cluster retains the newest Keep of them.
type Schedule struct {
	EveryMS int64 `json:"every_ms"` // 0 turns them off
	Keep    int   `json:"keep"`
	// To is an absolute path, or empty. Every node writes the scheduled snapshots as files into that directory on its own
	// host, and keeps the newest Keep of them.
	To string `json:"to,omitempty"`
}

// MaxBackupPath is the maximum length of Schedule.To, in bytes.
const MaxBackupPath = 1024

// Restore is the plan for restarting the companies from a snapshot.
type Restore struct {
	Epoch     uint64     `json:"epoch"` // the directory epoch that the plan is based on
	Companies []Restored `json:"companies"`
	Names     []Name     `json:"names,omitempty"`
	Tables    []Table    `json:"tables,omitempty"`
	// MoreNames is copied from the SnapshotRecord.
	MoreNames bool `json:"more_names,omitempty"`
	// MinGeneration exceeds the generation of the snapshot's versions. See [Directory.MinGeneration].
	MinGeneration uint64 `json:"min_generation,omitempty"`
	// Undo is a snapshot of the heap just before the restore. It is added to the list if and only if the restore takes place.
	Undo *Snapshot `json:"undo,omitempty"`
	// RegisterTS is the timestamp with which the client then restores the registers; 0 if there are none to restore.
	RegisterTS uint64 `json:"register_ts,omitempty"`
}

// Restored is the part of a Restore for one company. Image is the hash of the chunk tree with the company's initial state, or
// empty if the company starts empty. Founders are nodes that store that chunk tree.
type Restored struct {
	Company  CompanyID `json:"company"`
	Image    string    `json:"image,omitempty"`
	Founders []NodeID  `json:"founders"`
	Tree     string    `json:"tree,omitempty"` // the company's Merkle tree of receipts just before the restore; empty if it has none
	Need     uint64    `json:"need,omitempty"` // bytes of memory that the company needs; becomes Company.Need
	// Locks becomes Company.Locks.
	Locks []HeldLock `json:"locks,omitempty"`
}

// Kept describes an owner's stored capture of a company. It is the reply to KEPT with a token.
type Kept struct {
	Company     CompanyID `json:"company"`
	Image       string    `json:"image"` // the hash of its root chunk
	Allocations uint64    `json:"allocations"`
	Size        uint64    `json:"size"`           // the total requested size of the allocations, in bytes
	Added       uint64    `json:"added"`          // bytes that the owner did not store already
	Tree        string    `json:"tree,omitempty"` // the receipt tree; empty if there are no receipts
}

// Copy describes the part of a snapshot that one node stores. It is a row of the reply to KEPT without a token.
type Copy struct {
	ID        string      `json:"id"`
	Companies []CompanyID `json:"companies"` // the companies that the node stores completely
	Alone     uint64      `json:"alone"`     // bytes that deleting the snapshot would free on the node
	TableCount
	// AloneUnknown is set while the node is still computing Alone.
	AloneUnknown bool `json:"alone_unknown,omitempty"`
	// ValueSizes has, for those of Companies that the node has measured, the bytes of keys, values, documents or registers.
	ValueSizes map[CompanyID]uint64 `json:"value_sizes,omitempty"`
	// Work counts the bytes of chunks, of any snapshot, that the node has written, checked or deleted since it started. It shows
	// that the node makes progress. Only the reply about one snapshot has it.
	Work *uint64 `json:"work,omitempty"`
	// Verifying is set while the node is reading its chunks of the snapshot. Companies is empty until it has finished.
	Verifying bool `json:"verifying,omitempty"`
	// Lost is set, in the reply about one snapshot, if the node lacks a part that it has found neither elsewhere nor in its heap.
	Lost bool `json:"lost,omitempty"`
}

// Checked is the result of scrubbing a snapshot on one node. It is the reply to CHECK.
type Checked struct {
	Node   NodeID `json:"node"`
	Pieces uint64 `json:"pieces"` // chunks read
	Mended uint64 `json:"mended"` // damaged chunks that were repaired
	Lost   uint64 `json:"lost"`   // damaged chunks of which no other node has an intact copy
	Anew   bool   `json:"anew"`   // the store's metadata was damaged, so the node fetches everything again
	// FromHeap counts the repaired chunks that no other node had, and that the node therefore rebuilt from the heap.
	FromHeap uint64 `json:"from_heap,omitempty"`
}

// SnapshotRecord is the text of a snapshot's root chunk, whose children are the chunk trees of Companies. It has the metadata
// that is needed to read a snapshot file without the cluster.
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
	// Incomplete is set if companies were left out.
	Incomplete bool `json:"incomplete,omitempty"`
	// Registers is nil if the snapshot does not say which registers existed, so that a restore leaves them alone. That is so if
	// they were left out, and always before format 6. Before format 10, nil also stood for an empty set.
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
	hasGap := n > 0 && int(r.Companies[n-1]) != n // a complete list is 1, 2, …, n
	return r.Incomplete || hasGap
}

// SnapshotVersion is the version of a record without registers. One with registers has version 2.
const SnapshotVersion = 1

// NewestSnapshotMS returns when the newest snapshot was taken, or 0. That need not be the last one in the list, which may be an old
// one that was loaded from a file.
func (d *Directory) NewestSnapshotMS() (ms int64) {
	for i := range d.Snapshots {
		ms = max(ms, d.Snapshots[i].TakenMS)
	}
	return ms
}

package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"dmalloc/internal/core/directory"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/powerfs"
	"dmalloc/message"
)

// identity is what a node's directory says of itself, in identity.json. It is written before anything
// that it speaks of happens, so that a crash leaves it true.
type identity struct {
	// Version is the format that the cluster keeps, as far as this node has heard: programs that do not know it refuse the files.
	Version     int             `json:"version"`
	Cluster     string          `json:"cluster"`
	Node        message.NodeID  `json:"node"`
	Incarnation uint64          `json:"incarnation"`
	Boot        uint64          `json:"boot"` // how many times the node has started here
	Replicas    []replicaRecord `json:"replicas"`
	// Dropped is the greatest replica of each company that was deleted here. Nothing at or below it starts again: going by
	// a directory of before it would begin anew, or vote, without its memory.
	Dropped   map[message.CompanyID]uint64 `json:"dropped,omitempty"`
	Registers bool                         `json:"registers"`         // their files are there: without them this incarnation has lost its memory
	Journal   bool                         `json:"journal,omitempty"` // the logs have one, and may lack what it holds
	// Sum is the CRC-32C of the file without this field; empty in files of programs that kept none.
	Sum string `json:"sum,omitempty"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode is the file of an identity, with its sum.
func (id identity) encode() ([]byte, error) {
	id.Sum = ""
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", identityFile, err)
	}
	id.Sum = fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli))
	b, err = json.MarshalIndent(id, "", "  ")
	return append(b, '\n'), err
}

// decodeIdentity reads what encode wrote and refuses what was altered since.
func decodeIdentity(b []byte) (id identity, err error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields() // the name of a field may be what was altered
	if err := d.Decode(&id); err != nil {
		return id, err
	}
	if id.Sum == "" {
		return id, nil
	}
	if again, err := id.encode(); err != nil || !bytes.Equal(again, b) {
		return id, errors.New("checksum mismatch")
	}
	return id, nil
}

// replicaRecord is a replica of which this directory has, or is about to get, the log.
type replicaRecord struct {
	Company message.CompanyID `json:"company"`
	Replica uint64            `json:"replica"`
	Started bool              `json:"started"` // its log exists: without it the replica has lost its memory
	// It was added later and is no founder. It starts as non-voting for ever: Dragonboat makes a voter of
	// it when its log says so, and panics when a voter's log says that it was added without a vote.
	Joined     bool   `json:"joined"`
	Generation uint64 `json:"generation,omitempty"` // of the company
	// Its log begins with what is in its seed, and no snapshot holds that yet.
	Seeded bool `json:"seeded,omitempty"`
	// The company has removed it, and its log is about to be deleted.
	Removed bool `json:"removed,omitempty"`
}

const identityFile = "identity.json"

// openIdentity reads the identity in dir, or makes one with these seats for an empty dir, and counts this start.
func openIdentity(dir string, cfg Config, replicas []replicaRecord) (*identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, message.Errorf(message.InvalidArgument, "node %s cannot use the data directory %s: %v; choose a writable directory", cfg.ID, dir, err)
	}
	id := &identity{Version: cfg.Settings.Version, Cluster: cfg.Settings.Cluster, Node: cfg.ID, Incarnation: cfg.Incarnation, Replicas: replicas}
	b, err := os.ReadFile(filepath.Join(dir, identityFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if entries, err := os.ReadDir(filepath.Join(dir, "raft")); err == nil && len(entries) > 0 {
			return nil, message.Errorf(message.Corrupt, "%s contains a Raft log but no %s, so some of the node's files are missing; run `revive %s --wipe`", dir, identityFile, cfg.ID)
		}
	case err != nil:
		return nil, message.Errorf(message.InvalidArgument, "node %s cannot read its identity file: %v", cfg.ID, err)
	default:
		found, err := decodeIdentity(b)
		if err != nil {
			return nil, message.Errorf(message.Corrupt, "%s in %s is corrupt (%v); run `revive %s --wipe`", identityFile, dir, err, cfg.ID)
		}
		if err := found.matches(dir, id); err != nil {
			return nil, err
		}
		id = &found
	}
	id.Boot++
	return id, id.save(dir)
}

// Stored says whose files a data directory holds.
type Stored struct {
	ID          message.NodeID
	Incarnation uint64
	Boot        uint64 // the number of starts so far
	Format      int    // of the cluster, as far as the node has heard
}

// ReadStored reads the identity in a data directory. It returns nil if dir has no node's files.
func ReadStored(dir string) (*Stored, error) {
	b, err := os.ReadFile(filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		if entries, err := os.ReadDir(filepath.Join(dir, "raft")); err == nil && len(entries) > 0 {
			return nil, message.Errorf(message.Corrupt, "%s contains a Raft log but no %s, so some of the node's files are missing; run `revive ID --wipe`", dir, identityFile)
		}
		return nil, nil
	}
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot read the node's identity file: %v", err)
	}
	found, err := decodeIdentity(b)
	if err != nil {
		return nil, message.Errorf(message.Corrupt, "%s in %s is corrupt (%v); run `revive ID --wipe`", identityFile, dir, err)
	}
	return &Stored{found.Node, found.Incarnation, found.Boot, found.Version}, nil
}

// matches refuses the files of another cluster, node, version or incarnation.
func (id *identity) matches(dir string, want *identity) error {
	switch {
	case id.Version < want.Version || id.Version > directory.Latest:
		return message.Errorf(message.InvalidArgument, "%s has data format %d, but this version of dmalloc uses format %d; use the version that wrote the files", dir, id.Version, max(want.Version, directory.Latest))
	case id.Cluster != want.Cluster:
		return message.Errorf(message.InvalidArgument, "%s belongs to cluster %s, not %s; choose another data directory", dir, id.Cluster, want.Cluster)
	case id.Node != want.Node:
		return message.Errorf(message.InvalidArgument, "%s belongs to node %s, not node %s; choose another data directory", dir, id.Node, want.Node)
	case id.Incarnation != want.Incarnation:
		return message.Errorf(message.Corrupt, "%s contains files from incarnation %d of node %s, but the node is at incarnation %d; run `revive %s --wipe`", dir, id.Incarnation, id.Node, want.Incarnation, id.Node)
	}
	return nil
}

// find is the row of a company's replica, nil if there is none.
func (id *identity) find(c message.CompanyID, replica uint64) *replicaRecord {
	for i := range id.Replicas {
		if k := &id.Replicas[i]; k.Company == c && k.Replica == replica {
			return k
		}
	}
	return nil
}

// forget drops the row of a company's replica.
func (id *identity) forget(c message.CompanyID, replica uint64) {
	id.Replicas = slices.DeleteFunc(id.Replicas, func(k replicaRecord) bool { return k.Company == c && k.Replica == replica })
}

// markDropped drops the row of a replica whose files are deleted, for good.
func (id *identity) markDropped(c message.CompanyID, replica uint64) {
	id.forget(c, replica)
	if id.Dropped == nil {
		id.Dropped = map[message.CompanyID]uint64{}
	}
	id.Dropped[c] = max(id.Dropped[c], replica)
}

// save replaces the file at once and durably.
func (id *identity) save(dir string) error {
	b, err := id.encode()
	if err != nil {
		return err
	}
	if err := powerfs.ReplaceFile(filepath.Join(dir, identityFile), b); err != nil {
		return fmt.Errorf("save the identity of node %s in %s: %w", id.Node, dir, err)
	}
	return nil
}

// journalFormat is the first version of a cluster whose logs share a journal. Programs that open older ones know none.
const journalFormat = 5

func (id *identity) journal() owner.Journal {
	switch {
	case id.Journal:
		return owner.KeptJournal
	case id.Version >= journalFormat:
		return owner.NewJournal
	}
	return owner.NoJournal
}

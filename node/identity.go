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

	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/message"
)

// identity is the content of identity.json, which says whose files a data directory holds and which replicas are in it. Each
// change is saved before the action that it describes, so the file is still correct after a crash.
type identity struct {
	// Version is the cluster's data format, as last seen by this node. Programs that do not support it refuse the files.
	Version     int             `json:"version"`
	Cluster     string          `json:"cluster"`
	Node        message.NodeID  `json:"node"`
	Incarnation uint64          `json:"incarnation"`
	Boot        uint64          `json:"boot"` // the number of starts from this data directory
	Replicas    []replicaRecord `json:"replicas"`
	// Dropped is the highest replica ID of each company that was deleted here. No replica at or below it is started again.
	// Otherwise a stale directory could start the replica again without its log, and it would then found its company anew, or vote.
	Dropped   map[message.CompanyID]uint64 `json:"dropped,omitempty"`
	Registers bool                         `json:"registers"`         // the register files exist; if they are missing, this incarnation has lost data
	Journal   bool                         `json:"journal,omitempty"` // the logs share a journal, which may hold entries that they lack
	// Sum is the CRC-32C of the file without this field. It is empty in the files of early releases.
	Sum string `json:"sum,omitempty"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode returns the content of the identity file, including its checksum.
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

// decodeIdentity parses an identity file and verifies its checksum.
func decodeIdentity(b []byte) (id identity, err error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields() // the corruption may be in a field name, such as "sum"
	if err := d.Decode(&id); err != nil {
		return id, err
	}

	if id.Sum == "" {
		return id, nil
	}
	// encode computes the checksum again, so an intact file is reproduced byte for byte.
	if again, err := id.encode(); err != nil || !bytes.Equal(again, b) {
		return id, errors.New("checksum mismatch")
	}
	return id, nil
}

// replicaRecord describes a replica whose log is in the data directory, or is about to be created there.
type replicaRecord struct {
	Company message.CompanyID `json:"company"`
	Replica uint64            `json:"replica"`
	Started bool              `json:"started"` // its log exists; if the log is missing, the replica has lost data
	// Joined means that the replica was added to an existing company. It is always started as a learner (non-voting). Dragonboat
	// promotes it when it replays the promotion, but panics if a replica started as a voter finds in its log that it was added as
	// a learner.
	Joined     bool   `json:"joined"`
	Generation uint64 `json:"generation,omitempty"` // of the company
	// HasInitialState means that the replica starts from an initial state that no Raft snapshot contains yet.
	HasInitialState bool `json:"seeded,omitempty"`
	// Removed means that the company has removed the replica, and its log is about to be deleted.
	Removed bool `json:"removed,omitempty"`
}

const identityFile = "identity.json"

// openIdentity reads the identity in dir, or creates one with the given replicas if dir is empty. It increments Boot and saves it.
func openIdentity(dir string, cfg Config, replicas []replicaRecord) (*identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, message.Errorf(message.InvalidArgument, "node %s cannot use the data directory %s: %v; choose a writable directory", cfg.ID, dir, err)
	}

	// id is what the configuration expects. It is the identity of a new data directory, and an existing file must match it.
	id := &identity{
		Version:     cfg.Settings.Version,
		Cluster:     cfg.Settings.Cluster,
		Node:        cfg.ID,
		Incarnation: cfg.Incarnation,
		Replicas:    replicas,
	}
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

	// From now on, the node writes entries of this format, so an older release must refuse the files.
	id.Version = max(id.Version, message.PreviousFormat)
	id.Boot++
	return id, id.save(dir)
}

// StoredIdentity identifies the node whose files a data directory holds.
type StoredIdentity struct {
	ID          message.NodeID
	Incarnation uint64
	Boot        uint64 // the number of starts so far
	Format      int    // the cluster's data format, as last seen by the node
}

// ReadStored reads the identity in a data directory. It returns nil if dir has no node's files.
func ReadStored(dir string) (*StoredIdentity, error) {
	b, err := os.ReadFile(filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		if entries, err := os.ReadDir(filepath.Join(dir, "raft")); err == nil && len(entries) > 0 {
			return nil, message.Errorf(message.Corrupt, "%s contains a Raft log but no %s, so some of the node's files are missing; run `revive ID --wipe`", dir, identityFile)
		}
		return nil, nil
	}
	if err != nil {
		return nil, &message.Error{Code: message.InvalidArgument, Text: "cannot read the node's identity file", Err: err}
	}

	found, err := decodeIdentity(b)
	if err != nil {
		return nil, message.Errorf(message.Corrupt, "%s in %s is corrupt (%v); run `revive ID --wipe`", identityFile, dir, err)
	}
	return &StoredIdentity{ID: found.Node, Incarnation: found.Incarnation, Boot: found.Boot, Format: found.Version}, nil
}

// matches returns an error if the files belong to another cluster, node, format or incarnation.
func (id *identity) matches(dir string, want *identity) error {
	switch {
	case id.Version < want.Version || id.Version > message.LatestFormat: // older than the cluster's settings, or newer than this program
		return message.Errorf(message.InvalidArgument, "%s has data format %d, but this version of dmalloc uses format %d; use the version that wrote the files", dir, id.Version, max(want.Version, message.LatestFormat))
	case id.Cluster != want.Cluster:
		return message.Errorf(message.InvalidArgument, "%s belongs to cluster %s, not %s; choose another data directory", dir, id.Cluster, want.Cluster)
	case id.Node != want.Node:
		return message.Errorf(message.InvalidArgument, "%s belongs to node %s, not node %s; choose another data directory", dir, id.Node, want.Node)
	case id.Incarnation != want.Incarnation:
		return message.Errorf(message.Corrupt, "%s contains files from incarnation %d of node %s, but the node is at incarnation %d; run `revive %s --wipe`", dir, id.Incarnation, id.Node, want.Incarnation, id.Node)
	}
	return nil
}

// find returns the record of a company's replica, or nil.
func (id *identity) find(c message.CompanyID, replica uint64) *replicaRecord {
	for i := range id.Replicas {
		if k := &id.Replicas[i]; k.Company == c && k.Replica == replica {
			return k
		}
	}
	return nil
}

// forget removes the record of a company's replica.
func (id *identity) forget(c message.CompanyID, replica uint64) {
	id.Replicas = slices.DeleteFunc(id.Replicas, func(k replicaRecord) bool {
		return k.Company == c && k.Replica == replica
	})
}

// markDropped removes the record of a deleted replica, and prevents that replica from ever starting again.
func (id *identity) markDropped(c message.CompanyID, replica uint64) {
	id.forget(c, replica)
	if id.Dropped == nil {
		id.Dropped = map[message.CompanyID]uint64{}
	}
	id.Dropped[c] = max(id.Dropped[c], replica)
}

// save replaces the identity file atomically and durably.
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

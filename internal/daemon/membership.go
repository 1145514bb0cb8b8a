package daemon

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/core/text"
	"dmalloc/internal/launcher"
	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
	"dmalloc/node"
)

const membershipFile = "join.json"

// membership is the content of join.json: which node of which cluster a data directory belongs to.
type membership struct {
	Key             uint64         `json:"key"` // the nonce of this data directory, and the idempotency key of its admission
	ID              message.NodeID `json:"id"`  // message.NoNode until the node has a cluster
	founding.Record                // how the cluster was founded: Settings, Hosts and Founders
	Memory          uint64         `json:"memory,omitempty"` // the --memory of a node that joined; 0 means the cluster's setting
	Known           []string       `json:"known,omitempty"`  // the other nodes' addresses, from Nodes

	Incarnation uint64         `json:"incarnation,omitempty"`
	Nodes       []message.Node `json:"nodes,omitempty"`   // the nodes and their addresses, from package discovery
	Started     bool           `json:"started,omitempty"` // the node's other files exist (DAEMON2)
	Guarded     bool           `json:"guarded,omitempty"` // the cluster that it joined has tokens (DAEMON4)
	Removed     bool           `json:"removed,omitempty"` // it has left the cluster
	starts                     // the boot numbers that reveal an outdated copy of the directory (copies.go)

	format int // the data format of the node's files; 0 if it has none
}

// readMembership reads a data directory. For an empty one, it returns a new nonce and no ID. It combines join.json with the
// identity in the node's other files, either of which may be missing.
func readMembership(dir string) (membership, error) {
	var nonce [8]byte
	_, _ = rand.Read(nonce[:]) // it never fails
	m := membership{
		Key: binary.LittleEndian.Uint64(nonce[:]) | 1, // never 0
		ID:  message.NoNode,
	}
	if launcher.IsLauncherDirectory(dir) {
		return m, message.Errorf(message.InvalidArgument,
			"%s holds a whole cluster of `dmalloc up`; pass the directory of one node, such as %s", dir, filepath.Join(dir, "node-0"))
	}

	stored, err := node.ReadStored(dir) // the identity in the node's own files; nil if there are none
	if err != nil {
		return m, failureIfDisk(err, err) // the cause, and the error to return; it becomes a Failure if the disk is at fault
	}
	hasFiles := stored != nil

	path := filepath.Join(dir, membershipFile)
	switch b, err := os.ReadFile(path); {
	case errors.Is(err, fs.ErrNotExist): // keep the new nonce
	case err != nil:
		return m, failureIfDisk(err, message.Errorf(message.InvalidArgument, "cannot read %s: %v", path, err))
	default:
		m = membership{}
		err := text.UnmarshalJSON(b, &m)
		if err != nil || m.Key == 0 {
			return m, message.Errorf(message.InvalidArgument, "%s is corrupt (%v); restore it from a backup or choose another directory", path, err)
		}
	}

	// Check that join.json and the other files fit together.
	switch {
	case m.Started && !hasFiles: // DAEMON2
		return m, message.Errorf(message.Corrupt,
			"the files of node %s in %s are missing, except for %s; restore them, or run `revive %[1]s --wipe`",
			m.ID, dir, membershipFile)
	case m.ID == message.NoNode && hasFiles: // a launcher has run this node
		var ok bool
		m.Settings, m.Hosts, ok, err = launcher.Origin(dir) // from the launcher's cluster.json
		if err == nil && !ok {
			err = message.Errorf(message.Corrupt,
				"%s has the files of node %s, but neither %s nor cluster.json; restore that file, or run `revive %[2]s --wipe`",
				dir, stored.ID, membershipFile)
		}
		m.ID = stored.ID
	}

	var boot uint64
	if hasFiles {
		m.Incarnation = stored.Incarnation
		m.format = stored.Format
		boot = stored.Boot
	}
	m.starts = m.next(boot) // determines the boot number of this run
	return m, err
}

// save replaces join.json in dir. It derives Known from Nodes.
func (m membership) save(dir string) error {
	if len(m.Nodes) > 0 { // a file from an early release has only Known, which must not be lost
		m.Known = nil
		for _, n := range m.Nodes {
			if n.ID != m.ID && n.Address != "" && !n.Gone {
				m.Known = append(m.Known, n.Address)
			}
		}
	}

	path := filepath.Join(dir, membershipFile)
	b, err := json.MarshalIndent(m, "", "  ")
	if err == nil {
		err = powerfs.ReplaceFile(path, append(b, '\n'))
	}
	if err != nil {
		return failureIfDisk(err, message.Errorf(message.InvalidArgument, "cannot write %s: %v", path, err))
	}
	return nil
}

// lockDirectory creates and locks a data directory, and returns its absolute path. For "", it creates a temporary one,
// which release deletes.
func lockDirectory(dir string) (path string, release func(), err error) {
	if dir == "" {
		return temporaryDirectory()
	}

	path, err = filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(path, 0o700)
	}
	lock := flock.New(filepath.Join(path, "join.lock"))
	locked := false
	if err == nil {
		locked, err = lock.TryLock()
	}

	if err != nil {
		explained := message.Errorf(message.InvalidArgument,
			"cannot use the data directory: %v; choose a writable directory", platform.ExplainSandbox(path, err))
		return "", nil, failureIfDisk(err, explained)
	}
	if !locked {
		return "", nil, message.Errorf(message.InvalidArgument, "%s is in use by another node; stop that node or choose another directory", path)
	}
	return path, func() { _ = lock.Unlock() }, nil
}

// temporaryDirectory creates a temporary data directory, which release deletes.
func temporaryDirectory() (path string, release func(), err error) {
	path, err = os.MkdirTemp("", "dmalloc-*")
	if err != nil {
		explained := message.Errorf(message.InvalidArgument,
			"cannot create a temporary directory: %v; set TMPDIR or use --data", platform.ExplainSandbox(os.TempDir(), err))
		return "", nil, failureIfDisk(err, explained)
	}

	disk := powerfs.WatchTemporary(path) // tells the node's file layer that these files need not survive the process
	release = func() {
		disk.Close()
		_ = os.RemoveAll(path)
	}
	return path, release, nil
}

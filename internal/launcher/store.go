package launcher

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"dmalloc/internal/core/text"
	"dmalloc/internal/launcher/background"
	"dmalloc/internal/sys/atomicfile"
	"dmalloc/message"
)

const (
	clusterFile = "cluster.json"
	lockFile    = "lock"
)

// clusterState is the launcher's persistent state, stored in cluster.json.
type clusterState struct {
	// Settings.Version is the current data format, so that older binaries refuse to open the cluster.
	Settings message.Settings `json:"settings"`
	Made     int              `json:"made,omitempty"` // the data format at creation, if it has been upgraded since
	Hosts    []string         `json:"hosts"`          // the hosts of the original nodes at creation, by ID

	// Formed is set once startup has completed for the first time. From then on, every node must have files.
	Formed       bool     `json:"formed"`
	Incarnations []uint64 `json:"incarnations"` // of the original nodes, by ID

	// Lost lists the nodes whose wipe has begun, and whose new incarnation the directory may not have recorded yet.
	Lost []message.NodeID `json:"lost,omitempty"`

	// Added lists the nodes that were added after creation, in order. Settings.Nodes, Hosts and Incarnations always cover just
	// the original nodes, because every node computes the initial directory from them.
	Added   []addedNode      `json:"added,omitempty"`
	Leaving []message.NodeID `json:"leaving,omitempty"` // being drained for removal
	Gone    []message.NodeID `json:"gone,omitempty"`    // permanently removed

	// Restoring is set while `up --restore` has not finished.
	Restoring bool `json:"restoring,omitempty"`
}

// addedNode is a node that was added after the cluster was created.
type addedNode struct {
	ID          message.NodeID `json:"id"` // message.NoNode until the directory has assigned one
	Host        string         `json:"host"`
	Key         uint64         `json:"key"` // lets the directory recognize a retry of the admission, the request for an ID
	Incarnation uint64         `json:"incarnation"`
	Formed      bool           `json:"formed"` // it has been ready once, and must have files from now on
}

// initialSettings returns the settings with the data format at creation. Nodes compute the initial directory from them.
func (k *clusterState) initialSettings() message.Settings {
	s := k.Settings
	if k.Made != 0 {
		s.Version = k.Made
	}
	return s
}

// raiseFormat records a newer data format, and reports whether it is one.
func (k *clusterState) raiseFormat(format int) bool {
	if format <= k.Settings.Version {
		return false
	}
	k.Made = k.initialSettings().Version
	k.Settings.Version = format
	return true
}

// findAdded returns the added node with the given ID, or nil. NoNode finds an unfinished admission.
func (k *clusterState) findAdded(id message.NodeID) *addedNode {
	for i := range k.Added {
		if k.Added[i].ID == id {
			return &k.Added[i]
		}
	}
	return nil
}

// incarnation returns a pointer to a node's incarnation number.
func (k *clusterState) incarnation(id message.NodeID) *uint64 {
	if a := k.findAdded(id); a != nil {
		return &a.Incarnation
	}
	return &k.Incarnations[id]
}

// formed reports whether a node must have files.
func (k *clusterState) formed(id message.NodeID) bool {
	if a := k.findAdded(id); a != nil {
		return a.Formed
	}
	return k.Formed
}

// ids returns the sorted IDs of the current nodes.
func (k *clusterState) ids() []message.NodeID {
	var ids []message.NodeID
	for i := range k.Hosts {
		if id := message.NodeID(i); !slices.Contains(k.Gone, id) {
			ids = append(ids, id)
		}
	}
	for _, a := range k.Added { // a node that is gone has been removed from Added
		if a.ID != message.NoNode {
			ids = append(ids, a.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// host returns the host that is recorded for a node.
func (k *clusterState) host(id message.NodeID) string {
	if a := k.findAdded(id); a != nil {
		return a.Host
	}
	return k.Hosts[id]
}

// check returns an error if the state is inconsistent.
func (k *clusterState) check() error {
	n := k.Settings.Nodes
	validCount := 1 <= n && n <= message.MaxNodes
	if !validCount || len(k.Hosts) != n || len(k.Incarnations) != n {
		return fmt.Errorf("%d nodes, %d hosts, %d incarnations", n, len(k.Hosts), len(k.Incarnations))
	}

	for i, a := range k.Added {
		if a.ID == message.NoNode {
			continue
		}
		inRange := int64(a.ID) >= int64(n) && a.ID < message.MaxNodes
		duplicate := k.findAdded(a.ID) != &k.Added[i] // findAdded returns the first entry with the ID
		if !inRange || duplicate {
			return fmt.Errorf("invalid id %s in the list of added nodes", a.ID)
		}
	}

	ids := k.ids()
	for _, id := range slices.Concat(k.Lost, k.Leaving) {
		if !slices.Contains(ids, id) {
			return fmt.Errorf("node %s does not exist", id)
		}
	}
	if len(ids) == 0 {
		return errors.New("all nodes have left")
	}
	return nil
}

// store is the locked data directory. A temporary cluster has the zero store, which saves nothing.
type store struct {
	dir     string // absolute; empty: temporary
	lock    *flock.Flock
	problem string // what was wrong with cluster.json, if a copy was used instead
}

// openStore creates and locks a data directory, and reads its state. The state is nil if the directory holds no cluster.
func openStore(dir string) (*store, *clusterState, error) {
	if dir == "" {
		return &store{}, nil, nil
	}

	abs, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(abs, 0o700)
	}
	if err != nil {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot use data directory %s: %v; choose a writable directory", dir, err)
	}

	s := &store{dir: abs, lock: flock.New(filepath.Join(abs, lockFile))}
	locked, err := s.lock.TryLock()
	if !locked && err == nil { // try once more, because InUse holds the lock for a moment
		time.Sleep(50 * time.Millisecond)
		locked, err = s.lock.TryLock()
	}
	if err != nil {
		return nil, nil, message.Errorf(message.InvalidArgument, "cannot lock data directory %s: %v; choose a writable directory", dir, err)
	}
	if !locked {
		return nil, nil, message.Errorf(message.InvalidArgument,
			"%s is in use by another dmalloc (process id %s); connect to it with `dmalloc shell --data DIR`, stop it with `dmalloc down --data DIR`, or choose another directory",
			dir, s.holder())
	}

	found, err := s.read()
	if err == nil {
		// Write to the locked file in place, because a replacement file would not be locked.
		pid := strconv.Itoa(os.Getpid())
		err = os.WriteFile(s.lock.Path(), []byte(pid+"\n"), 0o600)
	}
	if err != nil {
		s.close()
		return nil, nil, err
	}
	return s, found, nil
}

// InUse reports whether a launcher has locked a data directory, and the process id that it wrote there.
func InUse(dir string) (pid string, used bool) {
	s := &store{lock: flock.New(filepath.Join(dir, lockFile), flock.SetFlag(os.O_RDONLY))}
	defer s.close()
	free, err := s.lock.TryRLock()
	if free || err != nil {
		return "", false
	}
	return s.holder(), true
}

// holder returns the process ID in the lock file, or "unknown".
func (s *store) holder() string {
	b, readErr := os.ReadFile(s.lock.Path())
	pid, parseErr := strconv.Atoi(strings.TrimSpace(string(b)))
	if readErr != nil || parseErr != nil {
		return "unknown"
	}
	return strconv.Itoa(pid)
}

// read loads cluster.json or, if that is missing or corrupt, the newest of its copies in the nodes' directories. It returns nil if
// the directory is unused.
func (s *store) read() (*clusterState, error) {
	path := filepath.Join(s.dir, clusterFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if k := newestCopy(s.dir); k != nil {
			s.problem = "was missing"
			return k, nil
		}
		return nil, s.checkEmpty()
	}
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot read %s: %v", path, err)
	}

	k, err := decodeState(s.dir, path, b)
	if message.CodeOf(err) == message.Corrupt {
		if c := newestCopy(s.dir); c != nil {
			s.problem = "was corrupt"
			return c, nil
		}
	}
	return k, err
}

// decodeState parses and validates cluster.json or a copy of it. dir and path are used only in errors.
func decodeState(dir, path string, b []byte) (*clusterState, error) {
	// Check the format first, because the strict decoding below would reject the new fields of a later format as corrupt.
	var version struct {
		Settings struct{ Version int }
	}
	b, err := text.Decode(b) // an editor may have added a byte-order mark
	if err == nil {
		err = text.UnmarshalJSON(b, &version)
	}
	if err != nil {
		return nil, corruptFileError(path, err)
	}
	if v := version.Settings.Version; v < message.OldestFormat || v > message.LatestFormat {
		return nil, message.Errorf(message.InvalidArgument,
			"%s has data format %d, but this version of dmalloc supports formats %d to %d; use the version that wrote the data, or choose another directory",
			dir, v, message.OldestFormat, message.LatestFormat)
	}

	var k clusterState
	if err := strictJSON(b, &k); err != nil {
		return nil, corruptFileError(path, err)
	}
	if len(k.Hosts) > 0 && len(k.ids()) == 0 { // check would report this as corruption, but the file is valid
		return nil, message.Errorf(message.InvalidArgument, "all nodes in %s have been removed from their cluster; start the remaining nodes with `dmalloc node`, or choose another directory for a new cluster", dir)
	}
	if err := k.check(); err != nil {
		return nil, corruptFileError(path, err)
	}
	return &k, nil
}

func corruptFileError(path string, err error) error {
	return message.Errorf(message.Corrupt, "%s is corrupt (%v); restore it from a backup or choose another directory", path, err)
}

// checkEmpty returns an error unless a directory without cluster.json is free for a new cluster. Lock files, logs and empty node
// directories are allowed. It removes the empty node directories.
func (s *store) checkEmpty() error {
	names, err := dataFiles(s.dir) // omits what file systems create by themselves, such as lost+found
	if err != nil {
		return message.Errorf(message.InvalidArgument, "cannot read data directory %s: %v", s.dir, err)
	}

	for _, name := range names {
		if isHousekeepingFile(name) {
			continue
		}

		path := filepath.Join(s.dir, name)
		files, err := dataFiles(path)
		isNodeDir := strings.HasPrefix(name, "node-") && !errors.Is(err, syscall.ENOTDIR)
		if !isNodeDir {
			return message.Errorf(message.InvalidArgument,
				"%s is not empty (it contains %s) and is not a dmalloc data directory; choose a new or empty directory",
				s.dir, message.Quote(name))
		}
		if err != nil || len(files) > 0 {
			return message.Errorf(message.Corrupt,
				"%s contains %s but no %s, which the nodes need in order to use their files; restore it from a backup or choose another directory",
				s.dir, name, clusterFile)
		}
		_ = syscall.Rmdir(path) // left by a failed start; this fails for the mount point of a new volume, which stays
	}
	return nil
}

// isHousekeepingFile reports whether an entry of a data directory is a lock, a log or a temporary file, and so holds no data.
func isHousekeepingFile(name string) bool {
	isAgentLock := strings.HasPrefix(name, "warden-") && strings.HasSuffix(name, ".lock")
	// background.Owns recognizes the files of a launcher that runs in the background, such as its log.
	return name == lockFile || background.Owns(name) || name == clusterFile+".tmp" || isAgentLock
}

// encode returns the contents of cluster.json.
func (k *clusterState) encode() []byte {
	b, err := json.MarshalIndent(k, "", "  ")
	if err != nil {
		panic("cluster.json: " + err.Error()) // numbers, strings and slices always encode
	}
	return append(b, '\n')
}

// save replaces cluster.json atomically and durably.
func (s *store) save(k *clusterState) error {
	if s.dir == "" {
		return nil
	}
	path := filepath.Join(s.dir, clusterFile)
	if err := ReplaceFile(path, k.encode()); err != nil {
		return message.Errorf(message.InvalidArgument, "cannot write %s: %v; choose a writable directory", path, err)
	}
	return nil
}

// ReplaceFile replaces a file atomically and durably.
func ReplaceFile(path string, b []byte) error {
	// Some file systems cannot sync a directory. The rename is then only as durable as they make it.
	syncDir := func(dir string) error { return atomicfile.SyncDir(dir, syscall.EINVAL) }
	return atomicfile.WriteFile(os.OpenFile, path, b, atomicfile.Options{SyncDir: syncDir})
}

// removeClusterFile undoes the creation of a cluster that never ran.
func (s *store) removeClusterFile() {
	if s.dir != "" {
		_ = os.Remove(filepath.Join(s.dir, clusterFile))
	}
}

// close unlocks the data directory.
func (s *store) close() {
	if s.lock != nil {
		_ = s.lock.Unlock()
	}
}

// StoredSettings returns the settings of the cluster in a data directory, or false if there is none or it is unfinished.
func StoredSettings(dir string) (message.Settings, bool, error) {
	_, err := os.Stat(filepath.Join(dir, clusterFile))
	if errors.Is(err, fs.ErrNotExist) && newestCopy(dir) == nil { // read would go on to checkEmpty, which may fail or remove files
		return message.Settings{}, false, nil
	}

	s := &store{dir: dir}
	k, err := s.read()
	if err != nil || k == nil || k.Restoring {
		return message.Settings{}, false, err
	}
	return k.Settings, true, nil
}

// HasRemoteHosts reports whether the cluster in a data directory has nodes on other machines.
func HasRemoteHosts(dir string) bool {
	path := filepath.Join(dir, clusterFile)
	b, _ := os.ReadFile(path) // decodeState refuses an empty file
	k, err := decodeState(dir, path, b)
	return err == nil && slices.ContainsFunc(k.ids(), func(id message.NodeID) bool { return !isLocal(k.host(id)) })
}

package tanlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Report summarizes the files that Check has read.
type Report struct {
	Logs         int   // number of replica logs
	Files        int   // files read
	Bytes        int64 // bytes read
	Torn         []Torn
	Preallocated []Preallocated
	// Records locates the entries in the log files that have an index, in ascending order.
	Records map[ReplicaID][]Record
}

// Preallocated identifies a log file that has only preallocated space after End, possibly with the remains of a torn write in it.
// The caller must truncate the file at End before Dragonboat reads it.
type Preallocated struct {
	File string
	End  int64
}

// Torn identifies a file whose last write was torn by a crash. The data after End was never acknowledged.
type Torn struct {
	File string
	End  int64 // the end of the last complete record
	Why  string
}

// Check verifies all of Dragonboat's files under dir, which must not be in use. A dir that does not exist passes. A *DamageError
// means that the files differ from what was written. leaving lists the replicas whose deletion has begun, so that some of their
// files may already be gone.
func Check(dir string, leaving ...ReplicaID) (Report, error) {
	return CheckWithProgress(dir, nil, leaving...)
}

// CheckWithProgress is Check, and calls progress, if that is not nil, with the number of bytes read so far.
func CheckWithProgress(dir string, progress func(bytes uint64), leaving ...ReplicaID) (Report, error) {
	c := &checker{replicas: map[replicaKey]*replica{}, leaving: leaving, progress: progress}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return c.report, nil
	}

	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return fileError(path, err)
		}
		if d.IsDir() {
			return c.checkDirectory(path)
		}
		return nil
	})
	if err == nil {
		err = c.checkReplicas()
	}

	c.report.Records = map[ReplicaID][]Record{}
	for k, r := range c.replicas {
		slices.Reverse(r.records) // they were collected newest first
		c.report.Records[ReplicaID{k.shard, k.replicaID}] = r.records
	}
	return c.report, err
}

// CheckReplica is like CheckWithProgress for the files of one replica, which must not be running. Other replicas may be.
// snapshot is the index of the snapshot that its log starts from, or 0. There was no crash, so a torn tail is damage too.
func CheckReplica(dir string, id ReplicaID, snapshot uint64, progress func(bytes uint64)) error {
	c := &checker{replicas: map[replicaKey]*replica{}, progress: progress}
	pair := fmt.Sprintf("%d-%d", id.Shard, id.Replica)
	logs := filepath.Join("tandb", Dir(id.Shard, id.Replica))

	// Each file is in a HOST/DEPLOYMENT directory. The patterns are valid, so Glob cannot fail.
	hosts, _ := fs.Glob(os.DirFS(dir), "*/*/tandb")
	for _, host := range hosts {
		host = filepath.Join(dir, filepath.Dir(host))
		if _, err := c.readSingleRecord(filepath.Join(host, "tandb", BootstrapFile(id.Shard, id.Replica))); err != nil {
			return err
		}
		c.replica(host, id.Shard, id.Replica).hasBootstrap = true

		snapshots, _ := fs.Glob(os.DirFS(host), "snapshot-part-*/snapshot-"+pair)
		for _, name := range append(snapshots, logs) {
			if err := c.checkDirectory(filepath.Join(host, name)); err != nil {
				return err
			}
		}
	}

	if len(c.order) == 0 || !c.replicas[c.order[0]].hasRecords {
		return damagef(filepath.Join(dir, "*", "*", logs), 0, "the log is missing or empty")
	}
	if torn := c.report.Torn; len(torn) > 0 {
		return damagef(torn[0].File, torn[0].End, "%s", torn[0].Why)
	}
	c.replicas[c.order[0]].neededSnapshot = snapshot
	return c.checkReplicas()
}

// BootstrapFile returns the path of the file with a replica's initial members, relative to the parent of Dir.
func BootstrapFile(shard, replica uint64) string {
	return filepath.Join("bootstrap", fmt.Sprintf("BOOTSTRAP-%d-%d", shard, replica))
}

// checker holds the state of one Check.
type checker struct {
	report   Report
	replicas map[replicaKey]*replica
	order    []replicaKey // the keys of the map replicas, in order of discovery
	leaving  []ReplicaID
	progress func(bytes uint64) // may be nil
	read     uint64             // bytes, so far
}

// countedReader reports what is read from a file as the progress of a check.
type countedReader struct {
	io.Reader
	c *checker
}

func (r countedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.c.read += uint64(n)
	if r.c.progress != nil {
		r.c.progress(r.c.read)
	}
	return n, err
}

// ReplicaID identifies a replica of a Raft group.
type ReplicaID struct{ Shard, Replica uint64 }

// replicaKey identifies a replica, whose files are spread over several directories under host.
type replicaKey struct {
	host             string // the HOST/DEPLOYMENT directory
	shard, replicaID uint64
}

// replica collects what was found in the directories of one replica.
type replica struct {
	hasBootstrap   bool // its initial members are recorded
	hasLog         bool
	hasRecords     bool // the log is not empty
	hasSnapshotDir bool
	deleted        bool     // the snapshot directory marks the replica as removed from this host
	newestSnapshot uint64   // index of its newest snapshot
	neededSnapshot uint64   // index of the snapshot that its log starts from
	records        []Record // newest first
}

// replica returns what is known of a replica, and adds it if it is new.
func (c *checker) replica(host string, shard, id uint64) *replica {
	k := replicaKey{host, shard, id}
	r := c.replicas[k]
	if r == nil {
		r = &replica{}
		c.replicas[k] = r
		c.order = append(c.order, k)
	}
	return r
}

// hostOf returns the HOST/DEPLOYMENT directory that a directory of logs, snapshots or bootstrap records belongs to.
func hostOf(dir string) string { return filepath.Dir(filepath.Dir(dir)) }

// checkDirectory checks the files in dir, which it recognizes by name.
func (c *checker) checkDirectory(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fileError(dir, err)
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}

	// First check the files that are recognized by their own names, and then the directory as a whole.
	for _, name := range names {
		path := filepath.Join(dir, name)
		shard, id, bootstrap := parsePair("BOOTSTRAP-", name)
		switch {
		case name == "NODEHOST.ID" || name == "dragonboat.ds":
			err = c.checkFlagFile(path)
		case bootstrap:
			c.replica(hostOf(dir), shard, id).hasBootstrap = true
			_, err = c.readSingleRecord(path)
		}
		if err != nil {
			return err
		}
	}

	if shard, id, ok := parsePair("snapshot-", filepath.Base(dir)); ok {
		return c.checkSnapshots(dir, c.replica(hostOf(dir), shard, id))
	}
	if files := listDatabase(names); files.any() {
		return c.checkDatabase(dir, files)
	}
	return nil
}

// checkReplicas cross-checks the directories of each replica, to detect missing files (TANLOG4). It skips the replicas that are
// being deleted, because their files disappear one by one.
func (c *checker) checkReplicas() error {
	for _, k := range c.order {
		r := c.replicas[k]
		if r.deleted || slices.Contains(c.leaving, ReplicaID{k.shard, k.replicaID}) {
			continue
		}

		name := fmt.Sprintf("%d-%d", k.shard, k.replicaID)
		switch {
		case r.hasSnapshotDir && r.hasRecords && !r.hasBootstrap:
			return damagef(filepath.Join(k.host, "tandb", "bootstrap", "BOOTSTRAP-"+name), 0,
				"the file is missing, though the replica has a log")
		case r.hasBootstrap && r.newestSnapshot > 0 && !r.hasLog:
			return damagef(filepath.Join(k.host, "tandb", "node-"+name), 0,
				"the log is missing, though the replica has a snapshot")
		case r.neededSnapshot > r.newestSnapshot:
			return damagef(filepath.Join(k.host, "snapshot-part-*", "snapshot-"+name, snapshotDir(r.neededSnapshot)), 0,
				"the Raft snapshot that the log starts from is missing")
		}
	}
	return nil
}

// open opens a regular file for reading, returns its size, and counts it in the report.
func (c *checker) open(path string) (*os.File, int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = errors.New("not a regular file")
	}
	if err != nil {
		_ = f.Close() // opened for reading only
		return nil, 0, err
	}

	c.report.Files++
	c.report.Bytes += st.Size()
	return f, st.Size(), nil
}

// scanFile calls each for every record in a file, and returns how the file ends. each gets the record's offsets, and its data
// only if keepData is set.
func (c *checker) scanFile(path string, keepData bool, each func(begin, end int64, data []byte) error) (tail, error) {
	f, size, err := c.open(path)
	if err != nil {
		return tail{}, fileError(path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only

	s := &scanner{r: countedReader{f, c}, keepData: keepData, each: each}
	if filepath.Ext(path) == ".log" { // only log files may have preallocated space
		s.file = f
		s.size = size
	}
	t, err := s.scan()
	return t, fileError(path, err)
}

// scanFinishedFile is scanFile for a file that was synced before it got its name, so that a torn tail is damage (TANLOG2).
func (c *checker) scanFinishedFile(path string, keepData bool, each func(begin, end int64, data []byte) error) error {
	t, err := c.scanFile(path, keepData, each)
	if err == nil && t.torn {
		err = damagef(path, t.end, "%s, although the file was completely written", t.why)
	}
	return err
}

// readSingleRecord reads a file that consists of a single record.
func (c *checker) readSingleRecord(path string) ([]byte, error) {
	var content []byte
	count := 0
	err := c.scanFinishedFile(path, true, func(begin, _ int64, data []byte) error {
		count++
		if count > 1 {
			return corruptionf(begin, "unexpected second record")
		}
		content = append(content, data...)
		return nil
	})
	if err == nil && count == 0 {
		err = damagef(path, 0, "the file is empty")
	}
	return content, err
}

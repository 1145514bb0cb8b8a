package tanlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Report says what Check has read.
type Report struct {
	Logs  int   // replicas' logs
	Files int   // files read
	Bytes int64 // bytes read
	Torn  []Torn
	Room  []Room
}

// Room is a log file that holds nothing behind End but room, and what a power failure left of an unfinished write into it. It
// must be cut there before Dragonboat reads it.
type Room struct {
	File string
	End  int64
}

// Torn is a file that ends as a crash leaves it. What follows End was never acknowledged.
type Torn struct {
	File string
	End  int64 // where its last whole record ends
	Why  string
}

// Check reads every file that Dragonboat kept below dir, which nothing may have open. No directory is a
// clean one. A *DamageError means that what is kept is not what was written. leaving are the replicas whose deletion has
// begun: of those any part may be gone already.
func Check(dir string, leaving ...Pair) (Report, error) {
	c := &checker{replicas: map[replicaKey]*replica{}, leaving: leaving}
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
	return c.report, err
}

type checker struct {
	report   Report
	replicas map[replicaKey]*replica
	order    []replicaKey // of replicas, as met
	leaving  []Pair
}

// Pair names a replica of a Raft group, wherever its files are.
type Pair struct{ Shard, Replica uint64 }

// replicaKey names a replica. Its files lie in several directories below host.
type replicaKey struct {
	host             string
	shard, replicaID uint64
}

// replica is what the directories of one replica told.
type replica struct {
	hasBootstrap   bool   // its founders are recorded
	hasLog         bool   // it has a log
	hasRecords     bool   // with something in it
	hasSnapshotDir bool   // it has a directory of snapshots
	deleted        bool   // which says that the replica was removed from here
	newestSnapshot uint64 // index of its newest snapshot
	neededSnapshot uint64 // index of the snapshot that its log starts from
}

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

// checkDirectory checks the files that lie in one directory.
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
	for _, name := range names {
		path := filepath.Join(dir, name)
		switch shard, id, bootstrap := parsePair("BOOTSTRAP-", name); {
		case name == "NODEHOST.ID" || name == "dragonboat.ds":
			err = c.checkFlagFile(path)
		case bootstrap:
			c.replica(filepath.Dir(filepath.Dir(dir)), shard, id).hasBootstrap = true
			_, err = c.readSingleRecord(path)
		}
		if err != nil {
			return err
		}
	}
	if shard, id, ok := parsePair("snapshot-", filepath.Base(dir)); ok {
		return c.checkSnapshots(dir, c.replica(filepath.Dir(filepath.Dir(dir)), shard, id))
	}
	if files := listDatabase(names); files.any() {
		return c.checkDatabase(dir, files)
	}
	return nil
}

// checkReplicas compares what the directories of a replica told about each other (TANLOG4).
func (c *checker) checkReplicas() error {
	for _, k := range c.order {
		r := c.replicas[k]
		if r.deleted || slices.Contains(c.leaving, Pair{k.shard, k.replicaID}) {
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

// open opens a file for one reading and counts it.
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

// scanFile scans a file of records.
func (c *checker) scanFile(path string, keepData bool, each func(begin, end int64, data []byte) error) (tail, error) {
	f, size, err := c.open(path)
	if err != nil {
		return tail{}, fileError(path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only
	s := &scanner{r: f, keepData: keepData, each: each}
	if filepath.Ext(path) == ".log" {
		s.file, s.size = f, size
	}
	t, err := s.scan()
	return t, fileError(path, err)
}

// scanFinishedFile scans a file of records that was synced before it got its name, so that it cannot be torn (TANLOG2).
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
		if count++; count > 1 {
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

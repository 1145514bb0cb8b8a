package tanlog

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// This file reads whatever is intact in the files of a stopped node, for salvage. Unlike Check, it does not give up at damage.

// Files locates the files of one replica, for reading them without Dragonboat.
type Files struct {
	ReplicaID
	Deployment uint64
	Snapshots  []SnapshotFile // newest first
	log        string         // the directory of its log, which may not exist
}

// SnapshotFile is a Raft snapshot that includes the entries up to Index.
type SnapshotFile struct {
	Path  string
	Index uint64
}

// List finds the replicas that have a log or a snapshot under dir. It skips directories that it cannot read.
func List(dir string) (all []*Files) {
	// find returns the replica that a directory is named after, and adds it if it is new. For an invalid name, it returns a value
	// that is not listed.
	find := func(deployment, name, prefix string) *Files {
		shard, id, ok := parsePair(prefix, name)
		number, err := strconv.ParseUint(filepath.Base(deployment), 10, 64)
		if !ok || err != nil {
			return new(Files)
		}

		log := filepath.Join(dir, deployment, "tandb", Dir(shard, id))
		if i := slices.IndexFunc(all, func(f *Files) bool { return f.log == log }); i >= 0 {
			return all[i]
		}
		all = append(all, &Files{ReplicaID: ReplicaID{shard, id}, Deployment: number, log: log})
		return all[len(all)-1]
	}

	// The paths are HOST/DEPLOYMENT/tandb/node-S-R and HOST/DEPLOYMENT/snapshot-part-P/snapshot-S-R/snapshot-I/FILE; see doc.go.
	logs, _ := fs.Glob(os.DirFS(dir), "*/*/tandb/node-*") // the patterns are valid
	for _, path := range logs {
		parts := strings.Split(path, "/")
		find(filepath.Join(parts[:2]...), parts[3], "node-")
	}

	snapshots, _ := fs.Glob(os.DirFS(dir), "*/*/snapshot-part-*/snapshot-*/snapshot-*/*.gbsnap")
	for _, path := range slices.Backward(snapshots) { // newest first: the names have the index in fixed width
		parts := strings.Split(path, "/")
		index, err := strconv.ParseUint(strings.TrimPrefix(parts[4], "snapshot-"), 16, 64)
		if err != nil {
			continue // the snapshot is incomplete
		}
		f := find(filepath.Join(parts[:2]...), parts[3], "snapshot-")
		f.Snapshots = append(f.Snapshots, SnapshotFile{filepath.Join(dir, path), index})
	}
	return all
}

// Check verifies the snapshot's checksums.
func (s SnapshotFile) Check() error { return new(checker).checkSnapshotFile(s.Path) }

// Read passes the content of the snapshot to load. It does not verify the checksums.
func (s SnapshotFile) Read(load func(io.Reader) error) error {
	f, size, err := new(checker).open(s.Path)
	if err != nil {
		return fileError(s.Path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only

	var blocks []io.Reader // the data of each block, without the checksum that follows it
	end := size - snapshotTrailerSize
	for at := int64(snapshotHeaderSize); at < end; at += snapshotBlockSize + checksumSize {
		length := min(snapshotBlockSize, end-at-checksumSize)
		blocks = append(blocks, io.NewSectionReader(f, at, length))
	}
	return load(io.MultiReader(blocks...))
}

// Patch is a write to a log file that the node's journal holds. The file itself may lack it.
type Patch struct {
	At    int64
	Bytes []byte
}

// end returns the offset after the last byte of the write.
func (p Patch) end() int64 { return p.At + int64(len(p.Bytes)) }

// Patches holds the writes of a journal, by the path of the log file.
type Patches map[string][]Patch

// Add appends a write, and merges it with the previous one if they are adjacent. It copies data.
func (all Patches) Add(path string, at int64, data []byte) {
	p := all[path]
	if n := len(p) - 1; n >= 0 && p[n].end() == at {
		p[n].Bytes = append(p[n].Bytes, data...)
		return
	}
	all[path] = append(p, Patch{at, bytes.Clone(data)})
}

// patchedFile shows a file as it would be after a replay of the journal. Beyond its end it has zeros.
type patchedFile struct {
	file    io.ReaderAt
	patches []Patch
}

func (f patchedFile) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.file.ReadAt(b, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return n, err
	}
	clear(b[n:])

	for _, p := range f.patches {
		from := max(at, p.At)
		to := min(at+int64(len(b)), p.end())
		if from < to {
			copy(b[from-at:], p.Bytes[from-p.At:])
		}
	}
	return len(b), nil
}

// ReadIntact calls each for the records of a log file or a journal, up to a torn tail or the first damage. Unlike ReadRecords, it
// reports the damage only afterward. An error from each is returned as it is.
func ReadIntact(path string, patches []Patch, own Recognizer, each func(record []byte) error) error {
	f, size, err := new(checker).open(path)
	if err != nil {
		return fileError(path, err)
	}
	defer func() { _ = f.Close() }() // opened for reading only

	for _, p := range patches {
		size = max(size, p.end())
	}
	file := io.NewSectionReader(patchedFile{f, patches}, 0, size)
	s := &scanner{r: file, file: file, size: size, own: own}
	return s.eachRecord(path, each)
}

// Logs returns the paths of the replica's log files, oldest first. It relies on no manifest, so the first ones may be obsolete.
// The error is damage that reading the files would not reveal, such as a missing one. patches has the journal's writes, and only
// determines how thoroughly the files can be checked.
func (f *Files) Logs(patches Patches) (paths []string, damage error) {
	entries, err := os.ReadDir(f.log)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}

	files := listDatabase(names)
	slices.Sort(files.logs)
	patched := false
	for _, n := range files.logs {
		path := filepath.Join(f.log, logName(n))
		paths = append(paths, path)
		patched = patched || len(patches[path]) > 0
	}

	c := &checker{replicas: map[replicaKey]*replica{}}
	if !patched {
		return paths, cmp.Or(fileError(f.log, err), c.checkDatabase(f.log, files))
	}

	// Without the journal's writes, the log files may look damaged, so check only that they exist.
	m, err := c.readManifest(f.log)
	if err != nil {
		return paths, err
	}
	for _, n := range m.liveLogs() {
		if !slices.Contains(files.logs, n) {
			return paths, fileError(filepath.Join(f.log, logName(n)), fs.ErrNotExist)
		}
	}
	return paths, nil
}

package tanlog

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// databaseFiles are the files that make up one replica's log, which tan calls a database. The slices hold the files' numbers.
type databaseFiles struct {
	current   bool // the file CURRENT exists
	manifests []uint64
	logs      []uint64
	indexes   []uint64
}

func (f databaseFiles) any() bool {
	return f.current || len(f.manifests)+len(f.logs)+len(f.indexes) > 0
}

// listDatabase selects the files of a log by name. It ignores temporary files, which tan removes.
func listDatabase(names []string) databaseFiles {
	var f databaseFiles
	for _, name := range names {
		if name == "CURRENT" {
			f.current = true
		} else if n, ok := parseNumbered(name, "MANIFEST-", ""); ok {
			f.manifests = append(f.manifests, n)
		} else if n, ok := parseNumbered(name, "", ".log"); ok {
			f.logs = append(f.logs, n)
		} else if n, ok := parseNumbered(name, "", ".index"); ok {
			f.indexes = append(f.indexes, n)
		}
	}
	return f
}

// parseNumbered parses a file name whose number is in tan's format: zero-padded to at least six digits.
func parseNumbered(name, prefix, suffix string) (uint64, bool) {
	s, ok := strings.CutPrefix(name, prefix)
	if !ok {
		return 0, false
	}
	s, ok = strings.CutSuffix(s, suffix)
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(s, 10, 63)
	return n, err == nil && fmt.Sprintf("%06d", n) == s
}

// parsePair parses a name of the form prefix + "SHARD-REPLICA".
func parsePair(prefix, name string) (shard, id uint64, ok bool) {
	s, ok := strings.CutPrefix(name, prefix)
	if !ok {
		return 0, 0, false
	}
	a, b, ok := strings.Cut(s, "-")
	if !ok {
		return 0, 0, false
	}

	shard, err1 := strconv.ParseUint(a, 10, 64)
	id, err2 := strconv.ParseUint(b, 10, 64)
	return shard, id, err1 == nil && err2 == nil && fmt.Sprintf("%d-%d", shard, id) == s
}

// checkDatabase checks a replica's log: CURRENT names the manifest, and the manifest lists the log files.
func (c *checker) checkDatabase(dir string, files databaseFiles) error {
	c.report.Logs++
	r := &replica{} // stays unregistered if the directory is not named after a replica
	if shard, id, ok := parsePair("node-", filepath.Base(dir)); ok {
		r = c.replica(hostOf(dir), shard, id)
	}
	r.hasLog = true

	if !files.current {
		// tan creates its first manifest and then CURRENT before any other file, so only that manifest can exist without CURRENT.
		if len(files.logs)+len(files.indexes) > 0 || !slices.Equal(files.manifests, []uint64{1}) {
			return damagef(filepath.Join(dir, "CURRENT"), 0, "the file is missing, though there is a log")
		}
		return nil
	}

	m, err := c.readManifest(dir)
	if err != nil {
		return err
	}
	if err := checkUnlistedLogs(dir, files, m); err != nil {
		return err
	}
	return c.checkLogs(dir, files, m, r)
}

// checkUnlistedLogs reports damage if a log file has records but the manifest does not mention it, because tan would delete it as
// obsolete. There are two exceptions. A file whose number is below the manifest's is older, and really is obsolete. And a crash
// can leave a new file that is still empty.
func checkUnlistedLogs(dir string, files databaseFiles, m *manifest) error {
	for _, n := range files.logs {
		if m.live[n] || m.dropped[n] || n < m.number {
			continue
		}

		path := filepath.Join(dir, logName(n))
		st, err := os.Stat(path)
		if err != nil {
			return fileError(path, err)
		}
		if st.Size() > 0 {
			return damagef(filepath.Join(dir, m.name()), m.end, "the manifest does not list %s, which contains records", logName(n))
		}
	}
	return nil
}

// checkLogs checks the live log files and their indexes. An index refers to records by their offsets, and a record must begin at
// each of them (TANLOG4). Reading an index adds its offsets to refs, and checking a log file takes out those that point into it.
// An index may refer to an earlier log file, for the latest Raft state and snapshot, so the files are checked from newest to
// oldest.
func (c *checker) checkLogs(dir string, files databaseFiles, m *manifest, r *replica) error {
	live := m.liveLogs()
	refs := &recordRefs{byLog: map[uint64][]recordRef{}} // the offsets that the indexes read so far refer to
	newest := true                                       // true until the first index has been read
	for i, n := range slices.Backward(live) {
		last := i == len(live)-1
		indexed := slices.Contains(files.indexes, n)
		if !slices.Contains(files.logs, n) {
			return damagef(filepath.Join(dir, logName(n)), 0, "the file is missing, though %s lists it", m.name())
		}
		if !indexed && !last {
			return damagef(filepath.Join(dir, indexName(n)), 0, "the file is missing, though a newer log file exists")
		}

		if indexed {
			// Only the last log file's index is final. An earlier index may refer to a Raft state or a snapshot that has been
			// superseded, and whose file has been deleted.
			index := &indexReader{
				log:      n,
				manifest: m,
				refs:     refs,
				final:    last,
				file:     filepath.Join(dir, logName(n)),
			}
			snapshot, err := c.readIndex(dir, index)
			if err != nil {
				return err
			}
			r.records = addRecords(r.records, index.entries) // where the entries are, for Report.Records
			if newest {
				r.neededSnapshot = snapshot // the newest index names the snapshot that the log starts from
				newest = false
			}
		}

		mayBeTorn := !indexed // a file gets its index only after it has been written completely (TANLOG2)
		records, err := c.checkLogFile(dir, n, mayBeTorn, refs.take(n))
		if err != nil {
			return err
		}
		r.hasRecords = r.hasRecords || records
	}
	return nil
}

// checkLogFile checks log file n, and that a record begins at each offset in refs. It reports whether the file has any records.
func (c *checker) checkLogFile(dir string, n uint64, mayBeTorn bool, refs []recordRef) (bool, error) {
	path := filepath.Join(dir, logName(n))
	slices.SortFunc(refs, func(a, b recordRef) int { return cmp.Compare(a.offset, b.offset) })

	records := false
	t, err := c.scanFile(path, false, func(begin, _ int64, _ []byte) error {
		records = true
		// Records and refs are both in ascending order. Remove the refs that point at this record. A ref with a lower offset has
		// matched no earlier record either, so it points into the middle of one.
		for len(refs) > 0 && refs[0].offset == begin {
			refs = refs[1:]
		}
		if len(refs) > 0 && refs[0].offset < begin {
			return corruptionf(begin, "%s refers to offset %d, which is not the start of a record",
				indexName(refs[0].index), refs[0].offset)
		}
		return nil
	})

	switch {
	case err != nil:
		return false, err
	case t.torn && !mayBeTorn:
		return false, damagef(path, t.end, "%s, although the file was completely written", t.why)
	case len(refs) > 0:
		return false, damagef(path, t.end, "the file ends, but %s refers to a record at offset %d",
			indexName(refs[0].index), refs[0].offset)
	case t.torn:
		c.report.Torn = append(c.report.Torn, Torn{path, t.end, t.why})
	}
	if t.preallocated {
		c.report.Preallocated = append(c.report.Preallocated, Preallocated{path, t.end})
	}
	return records, nil
}

func logName(n uint64) string   { return fmt.Sprintf("%06d.log", n) }
func indexName(n uint64) string { return fmt.Sprintf("%06d.index", n) }

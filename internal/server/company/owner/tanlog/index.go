package tanlog

import (
	"math"
	"path/filepath"
)

// Each finished log file N.log has an index N.index. It gives the offsets of the Raft entries in N.log, and the positions of the
// latest snapshot and Raft state, which may be in an earlier log file. This file parses an index and collects those offsets, so
// that checkLogFile can verify that a record begins at each of them (TANLOG4).
//
// An index is a sequence of records. The first has the number of replicas. Four records, called parts here, follow for each:
//
//	replicaPart    shard ID, replica ID
//	entriesPart    count, that many indexEntry values, compaction index
//	snapshotPart   the same, with a count of at most 1
//	statePart      the same, with a count of at most 1
//
// An indexEntry is not a Raft entry: it says where in a log file a range of Raft entries, a snapshot or a state is recorded.

// recordRef is an offset at which a record must begin, with the number of the index file that refers to it.
type recordRef struct {
	offset int64
	index  uint64
}

// recordRefs collects the references to log files that have not been checked yet.
type recordRefs struct{ byLog map[uint64][]recordRef }

// take removes and returns the references to a log file.
func (p *recordRefs) take(log uint64) []recordRef {
	refs := p.byLog[log]
	delete(p.byLog, log)
	return refs
}

// Values of indexEntry.end that mark the entry for the latest Raft state or snapshot.
const (
	stateEnd    = math.MaxUint64
	snapshotEnd = math.MaxUint64 - 1
)

// indexEntry gives the location of the Raft entries from start to end, or of the latest state or snapshot. log is the number of
// the log file. For a snapshot, start is its Raft index.
type indexEntry struct{ start, end, log, offset, length uint64 }

// The parts, in the order of their records.
const (
	replicaPart  = iota // shard and replica
	entriesPart         // entries in this log file
	snapshotPart        // latest snapshot, in this log file or an earlier one
	statePart           // latest state, likewise
	partCount
)

// indexReader parses the records of one log file's index.
type indexReader struct {
	log      uint64 // the number of the log file, and of its index
	manifest *manifest
	refs     *recordRefs
	final    bool // no later log file exists, so every file that the index refers to must be live

	replicas uint64   // the number of replicas in the index, as its first record states
	records  uint64   // read so far
	snapshot uint64   // Raft index of the latest snapshot
	file     string   // the path of the log file
	entries  []Record // where the Raft entries are, as read so far
}

// readIndex reads an index file, adds its references to r.refs, and returns the Raft index of the latest snapshot in it.
func (c *checker) readIndex(dir string, r *indexReader) (uint64, error) {
	path := filepath.Join(dir, indexName(r.log))
	err := c.scanFinishedFile(path, true, func(begin, _ int64, data []byte) error { return r.readRecord(begin, data) })
	if err != nil {
		return 0, err
	}

	// The first record is followed by partCount records for each replica.
	if r.records == 0 || (r.records-1)%partCount != 0 || (r.records-1)/partCount != r.replicas {
		return 0, damagef(path, 0, "the index has %d records for %d replicas", r.records, r.replicas)
	}
	return r.snapshot, nil
}

// readRecord parses the next record of the index. begin is its offset, for error messages.
func (r *indexReader) readRecord(begin int64, data []byte) error {
	d := decoder{data}
	part := (r.records - 1) % partCount // meaningless for the first record
	first := r.records == 0
	r.records++
	ok := true
	switch {
	case first:
		r.replicas, ok = d.uvarint()
	case part == replicaPart:
		_, _, ok = d.pair()
	default:
		return r.readEntries(begin, part, d)
	}
	if !ok || !d.done() {
		return corruptionf(begin, "cannot decode index record %d", r.records)
	}
	return nil
}

// readEntries reads a record that lists index entries: their count, the entries, and the compaction index. part says which of a
// replica's records this is. Only the entriesPart may list more than one entry.
func (r *indexReader) readEntries(begin int64, part uint64, d decoder) error {
	count, ok := d.uvarint()
	tooMany := part != entriesPart && count > 1
	if !ok || tooMany {
		return corruptionf(begin, "cannot decode index record %d", r.records)
	}

	for ; count > 0 && ok; count-- {
		var e indexEntry
		e, ok = d.entry()
		if !ok {
			break
		}
		if err := r.addEntry(begin, part, e); err != nil {
			return err
		}
	}

	if ok {
		_, ok = d.uvarint() // the Raft index up to which the log was compacted
	}
	if !ok || !d.done() {
		return corruptionf(begin, "cannot decode index record %d", r.records)
	}
	return nil
}

// addEntry validates an index entry and adds its offset to r.refs.
func (r *indexReader) addEntry(begin int64, part uint64, e indexEntry) error {
	if part != entriesPart && e.log == 0 {
		return nil // no snapshot or state yet
	}

	var valid bool
	switch part {
	case snapshotPart:
		valid = e.log <= r.log && e.end == snapshotEnd
	case statePart:
		valid = e.log <= r.log && e.end == stateEnd
	default:
		valid = e.log == r.log && e.start <= e.end && e.end < snapshotEnd
	}
	if !valid || e.offset > math.MaxInt64 {
		return corruptionf(begin, "the index refers to an invalid range, entries %d to %d in log file %d", e.start, e.end, e.log)
	}

	if part == snapshotPart {
		r.snapshot = max(r.snapshot, e.start)
	}
	if part == entriesPart {
		r.entries = append(r.entries, Record{File: r.file, Offset: int64(e.offset), First: e.start, Last: e.end})
	}

	// Only a live log file will be checked, so keep no reference to another.
	if !r.manifest.live[e.log] {
		if r.final {
			return corruptionf(begin, "the index refers to log file %d, which %s does not list", e.log, r.manifest.name())
		}
		return nil // a later log file has a newer state or snapshot
	}
	r.refs.byLog[e.log] = append(r.refs.byLog[e.log], recordRef{int64(e.offset), r.log})
	return nil
}

// entry reads an index entry, which is five varints.
func (d *decoder) entry() (indexEntry, bool) {
	var n [5]uint64
	for i := range n {
		var ok bool
		if n[i], ok = d.uvarint(); !ok {
			return indexEntry{}, false
		}
	}
	return indexEntry{start: n[0], end: n[1], log: n[2], offset: n[3], length: n[4]}, true
}

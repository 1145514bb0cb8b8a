package tanlog

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// Each record of a manifest is a sequence of pairs of a tag and a file number. These are the tags.
const (
	nextFileTag = 1 // the number that the next new file will get; not needed for the check
	dropFileTag = 2 // the log file is no longer in use
	newFileTag  = 3 // the log file is in use
)

// manifest lists the log files that are in use. It is the result of applying all records of a manifest file.
type manifest struct {
	number  uint64
	live    map[uint64]bool // log files in use
	dropped map[uint64]bool // removed log files, which may still exist on disk
	records int
	end     int64 // the end of the last complete record
}

func (m *manifest) name() string { return manifestName(m.number) }

func manifestName(n uint64) string { return fmt.Sprintf("MANIFEST-%06d", n) }

// liveLogs lists the log files in use, oldest first.
func (m *manifest) liveLogs() []uint64 {
	all := make([]uint64, 0, len(m.live))
	for n := range m.live {
		all = append(all, n)
	}
	slices.Sort(all)
	return all
}

// readManifest reads CURRENT and the manifest that it names.
func (c *checker) readManifest(dir string) (*manifest, error) {
	current := filepath.Join(dir, "CURRENT")
	content, err := c.readSingleRecord(current)
	if err != nil {
		return nil, err
	}
	name, hasNewline := strings.CutSuffix(string(content), "\n")
	number, ok := parseNumbered(name, "MANIFEST-", "")
	if !ok || !hasNewline {
		return nil, damagef(current, headerSize, "the file does not name a manifest")
	}

	m := &manifest{number: number, live: map[uint64]bool{}, dropped: map[uint64]bool{}}
	path := filepath.Join(dir, name)
	t, err := c.scanFile(path, true, func(begin, _ int64, data []byte) error { return m.apply(begin, data) })
	if err != nil {
		return nil, err
	}
	m.end = t.end

	// tan writes one record to the first manifest before CURRENT points to it. It writes two to each later manifest: the second
	// is the change for which that manifest was created.
	minRecords := 1
	if m.number > 1 {
		minRecords = 2
	}
	if m.records < minRecords {
		return nil, damagef(path, t.end, "the manifest is incomplete: it ends after %d records", m.records)
	}
	if t.torn {
		c.report.Torn = append(c.report.Torn, Torn{path, t.end, t.why})
	}
	return m, nil
}

// apply applies one record. begin is its offset, for error messages.
func (m *manifest) apply(begin int64, data []byte) error {
	m.records++
	d := decoder{data}
	var added []uint64 // added only after the record's removals
	for !d.done() {
		tag, n, ok := d.pair()
		switch {
		case !ok:
			return corruptionf(begin, "a manifest record ends in the middle of a number")
		case tag == nextFileTag:
		case tag == dropFileTag && (m.live[n] || m.dropped[n]):
			delete(m.live, n)
			m.dropped[n] = true
		case tag == dropFileTag:
			return corruptionf(begin, "the manifest removes log file %d, which it never added", n)
		case tag == newFileTag:
			added = append(added, n)
		default:
			return corruptionf(begin, "unknown manifest change type %d", tag)
		}
	}

	for _, n := range added {
		if m.dropped[n] {
			return corruptionf(begin, "the manifest adds log file %d, which it already removed", n)
		}
		m.live[n] = true
	}
	return nil
}

// decoder reads the varints that make up manifests and indexes.
type decoder struct{ b []byte }

func (d *decoder) done() bool { return len(d.b) == 0 }

func (d *decoder) uvarint() (uint64, bool) {
	n, size := binary.Uvarint(d.b)
	if size <= 0 {
		return 0, false
	}
	d.b = d.b[size:]
	return n, true
}

func (d *decoder) pair() (a, b uint64, ok bool) {
	if a, ok = d.uvarint(); !ok {
		return 0, 0, false
	}
	b, ok = d.uvarint()
	return a, b, ok
}

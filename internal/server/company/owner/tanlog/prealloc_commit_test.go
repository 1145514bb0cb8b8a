package tanlog

import "testing"

// TANLOG6: a record that only advances the commit index is not synced, so it shares a write with the next entry. If it crosses into
// a new sector and the power fails, the disk may have the whole entry without the start of that record.
func TestTornWriteOfCommitRecordsAndAnEntry(t *testing.T) {
	const synced = 2*diskSector - 20
	for _, c := range []struct {
		name  string
		sizes []int // of the records after the synced ones
		torn  bool
	}{
		{"one commit record", []int{30, 2000}, true},
		{"several", []int{30, 30, 30, 100}, true},
		{"a record after an entry, which was therefore synced", []int{30, 2000, 30}, false},
	} {
		file := AppendRecord(nil, 0, make([]byte, synced-headerSize))
		for _, size := range c.sizes {
			file = AppendRecord(file, int64(len(file)), make([]byte, size))
		}
		image := withFill(file, 4*diskSector)
		copy(image, withFill(file[:synced], 0))
		n, tail, err := scanLog(image)
		if torn := err == nil && n == 1 && tail.torn && tail.end == synced; torn != c.torn || !torn && err == nil {
			t.Errorf("%s: %d records, %+v, %v", c.name, n, tail, err)
		}
	}
}

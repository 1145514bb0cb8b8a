package logfile

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/lni/vfs"
	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
)

// isErr reports whether err matches want, which may be nil.
func isErr(err, want error) bool {
	return want == nil && err == nil || want != nil && errors.Is(err, want)
}

// powerDisk is an in-memory file that simulates power failures. Any subset of the unsynced sectors may survive. The file grows
// only if the data after its old end was written.
type powerDisk struct {
	vfs.File
	now, synced []byte
	writes      int
}

const diskSector = 512 // the unit that a disk writes atomically

func (d *powerDisk) SetDirect(bool) error { return nil }

func (d *powerDisk) WriteDirect(p, more []byte, at int64, sync bool) error {
	for _, part := range [][]byte{p, more} {
		if at%sector != 0 || len(part)%sector != 0 {
			return errors.New("not aligned")
		}
		if end := int(at) + len(part); end > len(d.now) {
			d.now = append(d.now, make([]byte, end-len(d.now))...)
		}
		at += int64(copy(d.now[at:], part))
	}
	d.writes++
	if sync { // a synchronous write makes only its own range durable
		from, to := int(at)-len(p)-len(more), int(at)
		if to > len(d.synced) {
			d.synced = append(d.synced, make([]byte, to-len(d.synced))...)
		}
		copy(d.synced[from:to], d.now[from:to])
	}
	return nil
}

func (d *powerDisk) Reserve(_, _ int64) {}

func (d *powerDisk) Datasync() error {
	d.synced = append(d.synced[:0], d.now...)
	return nil
}

func (d *powerDisk) Truncate(n int64) error {
	d.now = d.now[:n]
	return nil
}

func (d *powerDisk) Close() error { return nil }

func (d *powerDisk) Stat() (os.FileInfo, error) { return nil, errors.ErrUnsupported }

// afterPowerFailure returns a possible content of the file after a power failure.
func (d *powerDisk) afterPowerFailure(t *rapid.T) []byte {
	content := bytes.Clone(d.synced)
	if rapid.Bool().Draw(t, "longer") {
		content = bytes.Clone(d.now)
	}
	for at := 0; at < min(len(content), len(d.synced)); at += diskSector {
		from := d.synced
		if bytes.Equal(from[at:at+diskSector], d.now[at:at+diskSector]) || rapid.Bool().Draw(t, "written") {
			from = d.now
		}
		copy(content[at:at+diskSector], from[at:at+diskSector])
	}
	return content
}

// LOGFILE2: synced data survives a power failure. Each later sector holds the appended data or the fill pattern, or is beyond the
// end of the file.
func TestPowerFailureInALog(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	filler := newFiller([]byte(fillPattern))
	lost := 0
	rapid.Check(t, func(t *rapid.T) {
		d := &powerDisk{}
		f := newLogFile(d, filler)
		var want []byte
		synced := 0
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			n := rapid.IntRange(1, 300).Draw(t, "bytes")
			switch rapid.IntRange(0, 30).Draw(t, "size") {
			case 0:
				n += largeBuffer
			case 1, 2:
				n += maxPreallocatingWrite - sector
			case 3, 4, 5, 6, 7, 8, 9, 10:
				n *= 100
			}
			p := bytes.Repeat([]byte{byte(len(want)%250 + 1)}, n)
			if _, err := f.Write(p); err != nil {
				t.Fatal(err)
			}
			want = append(want, p...)
			if rapid.IntRange(0, 3).Draw(t, "sync") > 0 {
				if err := f.Sync(); err != nil {
					t.Fatal(err)
				}
				synced = len(want)
			}
		}
		// The power may fail during the last sync, which leaves any subset of its sectors written.
		before := bytes.Clone(d.synced)
		if rapid.Bool().Draw(t, "in a sync") {
			if err := f.Sync(); err != nil {
				t.Fatal(err)
			}
			d.synced = before
		}
		content := d.afterPowerFailure(t)
		if len(content) < synced || !bytes.Equal(content[:synced], want[:synced]) {
			t.Fatalf("%d bytes were synced, and are not what the file of %d begins with", synced, len(content))
		}
		for at := synced; at < len(content); {
			to := min(len(content), at-at%diskSector+diskSector)
			asAppended := bytes.Equal(content[at:min(to, max(at, len(want)))], want[min(at, len(want)):min(to, len(want))]) &&
				bytes.Equal(content[max(at, min(to, len(want))):to], fillerAt(filler, max(at, min(to, len(want))), to))
			if !asAppended && !bytes.Equal(content[at:to], fillerAt(filler, at, to)) {
				t.Fatalf("%d bytes were synced, %d appended, the file has %d, and something else at %d", synced, len(want), len(content), at)
			}
			if !asAppended {
				lost++
			}
			at = to
		}
	})
	if t.Logf("%d sectors were not written", lost); lost == 0 {
		t.Error("no sector was ever lost")
	}
}

// fillerAt returns the fill pattern for a range of the file.
func fillerAt(filler []byte, from, to int) []byte {
	b := make([]byte, to-from)
	for n := 0; n < len(b); {
		n += copy(b[n:], filler[(from+n)%sector:])
	}
	return b
}

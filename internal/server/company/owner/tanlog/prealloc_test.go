package tanlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
)

// withFill appends the fill pattern to file as package logfile does: up to the next sector boundary, and then extra bytes more.
func withFill(file []byte, extra int) []byte {
	file = slices.Clip(file)
	for n := (len(file)+diskSector-1)/diskSector*diskSector + extra; len(file) < n; {
		file = append(file, fillPattern[len(file)%len(fillPattern)])
	}
	return file
}

func scanLog(file []byte) (records int, t tail, err error) {
	s := &scanner{r: bytes.NewReader(file), file: bytes.NewReader(file), size: int64(len(file)), each: func(_, _ int64, _ []byte) error {
		records++
		return nil
	}}
	t, err = s.scan()
	return records, t, err
}

// TANLOG6: preallocated space after the records is neither damage nor a torn tail, and the scanner reports where it begins.
func TestPreallocatedSpaceIsNotDamage(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		file, ends := encode(drawRecords(t))
		extra := rapid.IntRange(1, 300).Draw(t, "sectors") * diskSector
		n, tail, err := scanLog(withFill(file, extra))
		if err != nil || n != len(ends) || tail.torn || !tail.preallocated || tail.end != int64(len(file)) {
			t.Fatalf("%d records that end at %d: %d, %+v, %v", len(ends), len(file), n, tail, err)
		}
	})
	if n, tail, err := scanLog(withFill(nil, 1)); err != nil || n != 0 || tail.end != 0 || tail.torn {
		t.Errorf("nothing but room: %d, %+v, %v", n, tail, err)
	}
}

// TANLOG6: a power failure can persist any subset of a write's sectors. The scanner reads all earlier records and reports where
// they end.
func TestTornWriteIntoPreallocatedSpace(t *testing.T) {
	slow.Skip(t)
	torn := 0
	rapid.Check(t, func(t *rapid.T) {
		file, ends := encode(drawRecords(t))
		begin := 0 // the start of the record that is being written
		if len(ends) > 1 {
			begin = int(ends[len(ends)-2])
		}
		whole := withFill(file, 64*diskSector)
		image := withFill(file[:begin:begin], 0)
		image = withFill(image, len(whole)-len(image))
		// A write that uses up the preallocated space extends past the end of the file, which grows only once the write is
		// complete.
		if length := rapid.IntRange(len(withFill(file[:begin:begin], 0))/diskSector, len(whole)/diskSector).Draw(t, "length"); rapid.Bool().Draw(t, "to its end") {
			whole, image = whole[:length*diskSector], image[:length*diskSector]
		}
		missing := false
		sectors := rapid.SliceOfN(rapid.Bool(), len(whole)/diskSector, len(whole)/diskSector).Draw(t, "written")
		for s, written := range sectors {
			at := s * diskSector
			if written {
				copy(image[at:at+diskSector], whole[at:at+diskSector])
			} else if at < len(file) && at+diskSector > begin {
				missing = true
			}
		}
		n, tail, err := scanLog(image)
		want, end := len(ends)-1, int64(begin)
		if !missing && len(image) >= len(file) {
			want, end = len(ends), int64(len(file))
		}
		if err != nil || n != want || tail.end != end || !tail.preallocated && (missing || len(image) > len(withFill(file, 0))) {
			t.Fatalf("a record from %d to %d, sectors missing: %v: %d records, %+v, %v", begin, len(file), missing, n, tail, err)
		}
		if tail.torn {
			torn++
		}
	})
	if torn == 0 {
		t.Error("none was torn")
	}
}

// TANLOG6: in a file with preallocated space, an altered byte anywhere is still damage, and so is a zeroed sector.
func TestDamageInPreallocatedLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		file, ends := encode(drawRecords(t))
		image := withFill(file, 3*diskSector)
		what := rapid.SampledFrom([]string{"byte", "header", "length", "sector", "room", "into room"}).Draw(t, "what")
		switch what {
		case "byte":
			image[rapid.IntRange(0, len(file)-1).Draw(t, "at")] ^= rapid.ByteRange(1, 255).Draw(t, "mask")
		case "length": // of the last record
			at := 0
			if len(ends) > 1 {
				at = int(ends[len(ends)-2])
			}
			if left := blockSize - at%blockSize; left < headerSize {
				at += left
			}
			image[at+4+rapid.IntRange(0, 1).Draw(t, "byte")] ^= rapid.ByteRange(1, 255).Draw(t, "mask")
		case "room": // anywhere in the preallocated space, as the `corrupt` command does
			rnd := newRand(rapid.Uint64().Draw(t, "room"))
			for range rapid.IntRange(1, 8).Draw(t, "bytes") {
				image[len(file)+rnd.IntN(len(image)-len(file))] ^= byte(1 + rnd.IntN(255))
			}
			if bytes.Equal(image, withFill(file, 3*diskSector)) {
				t.Skip("altered twice")
			}
		case "into room": // a sector reverts to the fill pattern, and a complete record follows
			if len(ends) < 2 || ends[len(ends)-2] < diskSector {
				t.Skip("there is none")
			}
			at := rapid.IntRange(0, int(ends[len(ends)-2])/diskSector-1).Draw(t, "at") * diskSector
			copy(image[at:], withFill(nil, diskSector))
		case "header":
			image[rapid.IntRange(0, headerSize-1).Draw(t, "at")] ^= rapid.ByteRange(1, 255).Draw(t, "mask")
		case "sector":
			at := rapid.IntRange(0, (len(file)-1)/diskSector).Draw(t, "at") * diskSector
			clear(image[at:min(len(file), at+diskSector)])
			if bytes.Equal(image, withFill(file, 3*diskSector)) {
				t.Skip("it was zero")
			}
		}
		n, tail, err := scanLog(image)
		if what == "room" && err == nil && n == len(ends) && tail.end == int64(len(file)) && onlyAtSectorEdges(image, len(file)) {
			return // a torn write can leave the same bytes, and every record is kept
		}
		if _, ok := errors.AsType[*corruption](err); !ok {
			t.Fatalf("%s altered in a file of %d bytes: %+v, %v", what, len(file), tail, err)
		}
	})
}

// onlyAtSectorEdges reports whether every byte after end that differs from the fill pattern is less than a header's length from a
// sector boundary.
func onlyAtSectorEdges(image []byte, end int) bool {
	for at := end; at < len(image); at++ {
		if in := at % diskSector; countFillBytes(image[at:at+1], int64(at)) == 0 && in >= headerSize && diskSector-in >= headerSize {
			return false
		}
	}
	return true
}

// TANLOG6: a record can begin or end a few bytes from a sector boundary, and a power failure can leave only those bytes.
func TestTornWriteLeavesLessThanAHeader(t *testing.T) {
	for _, boundary := range []int{2 * diskSector, blockSize} { // at the end of a block, the first bytes are padding
		for first := range headerSize {
			for last := range headerSize {
				synced := boundary - first
				file := AppendRecord(nil, 0, make([]byte, synced-headerSize))
				image := withFill(file, 4*diskSector)
				size := 2*diskSector + last - headerSize
				if boundary != blockSize {
					size += first
				}
				file = AppendRecord(file, int64(synced), make([]byte, size))
				copy(image[synced:boundary], file[synced:])
				copy(image[boundary+2*diskSector:], file[boundary+2*diskSector:])
				if n, tail, err := scanLog(image); err != nil || n != 1 || tail.end != int64(synced) || !tail.preallocated {
					t.Errorf("%d bytes before offset %d and the last %d bytes: %d records, %+v, %v", first, boundary, last, n, tail, err)
				}
			}
		}
	}
}

// TANLOG6: a finished log may have preallocated space, but must still contain every record that its index refers to.
func TestPreallocatedSpaceInFinishedLogs(t *testing.T) {
	for name, c := range map[string]struct {
		log    string
		finish bool
		change func(file []byte) []byte
		rooms  int
		ok     bool
	}{
		"the last":                 {"000003.log", false, func(f []byte) []byte { return withFill(f, diskSector) }, 1, true},
		"the last, finished":       {"000003.log", true, func(f []byte) []byte { return withFill(f, diskSector) }, 1, true},
		"an earlier one":           {"000002.log", true, func(f []byte) []byte { return withFill(f, diskSector) }, 1, true},
		"room for an indexed one":  {"000002.log", true, func(f []byte) []byte { return withFill(f[:0], diskSector) }, 0, false},
		"room for the last one":    {"000003.log", true, func(f []byte) []byte { return withFill(f[:0], diskSector) }, 0, false},
		"nothing but a new record": {"000003.log", false, func(f []byte) []byte { return withFill(f[:0], diskSector) }, 1, true},
	} {
		f := handmade()
		if c.finish {
			f["000003.index"] = recordFile(indexOf(3, 37)...)
		}
		f[c.log] = c.change(f[c.log])
		dir := t.TempDir()
		writeFiles(t, dir, f)
		r, err := Check(dir)
		if (err == nil) != c.ok || len(r.Torn) > 0 || c.ok && len(r.Preallocated) != c.rooms {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

// Dragonboat reads all entries of a log that was truncated where Report.Preallocated says.
func TestDragonboatReadsTruncatedLog(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		live, _, killed := makeImages(t)
		path := lastMatch(t, killed, "*.log")
		all := entriesIn(t, killed)
		log, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, withFill(log, 100*diskSector), 0o600); err != nil {
			t.Fatal(err)
		}
		r := mustCheck(t, killed)
		if len(r.Preallocated) != 1 || r.Preallocated[0].File != path || filepath.Base(path) != filepath.Base(r.Preallocated[0].File) || len(r.Torn) > 0 {
			t.Fatalf("%+v", r)
		}
		if err := os.Truncate(path, r.Preallocated[0].End); err != nil {
			t.Fatal(err)
		}
		expectEntriesAfterStart(t, live, killed, all)
	})
}

// TANLOG6: an altered length is damage even if the record's last byte matches the fill pattern.
func TestAlteredLengthOfRecordEndingInFillByte(t *testing.T) {
	record := []byte("12345678")
	record[len(record)-1] = fillPattern[(headerSize+len(record)-1)%len(fillPattern)]
	file, _ := encode([][]byte{record})
	image := withFill(file, 3*diskSector)
	image[5] ^= 2
	var f *corruption
	if _, tail, err := scanLog(image); !errors.As(err, &f) {
		t.Errorf("%+v, %v", tail, err)
	}
}

// TANLOG6: a complete record after a lost sector shows damage, even if its last byte matches the fill pattern.
func TestLostSectorBeforeRecordEndingInFillByte(t *testing.T) {
	file := AppendRecord(nil, 0, make([]byte, 2*diskSector))
	record := []byte("12345678")
	record[len(record)-1] = fillPattern[(len(file)+headerSize+len(record)-1)%len(fillPattern)]
	image := withFill(AppendRecord(file, int64(len(file)), record), 3*diskSector)
	copy(image, withFill(nil, diskSector))
	var f *corruption
	if _, tail, err := scanLog(image); !errors.As(err, &f) {
		t.Errorf("%+v, %v", tail, err)
	}
}

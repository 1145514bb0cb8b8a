package disk

import (
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// isDamage reports whether err is a *DamageError with code Corrupt.
func isDamage(err error) bool {
	var d *DamageError
	return errors.As(err, &d) && message.CodeOf(err) == message.Corrupt
}

// filesAtRest returns the files of a store after Close and after a kill while idle, with their expected contents.
func filesAtRest(t *testing.T) (closed, killed *memFS, expected model) {
	t.Helper()
	m, _, expected := runWorkload(t, 3, 60)
	s := mustOpen(t, m, small)
	// Write two groups that the manifest does not record, so that only the mark shows that the last one was synced.
	for i, groups := uint64(1000), uint64(0); groups < 2; i++ {
		c := cell{tag(i), "the last one"}
		expected.put(reg(1), c)
		if err := put(t, s, reg(1), c.tag, []byte(c.value)); err != nil {
			t.Fatal(err)
		}
		waitIdle(t, s)
		_ = s.runInWriter(func() error { groups = s.current.Seq - s.manifest.newest().Seq; return nil })
	}
	killed = m.afterKill()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return m, killed, expected
}

// newestSegment returns the path of the newest segment.
func newestSegment(m *memFS) (newest string) {
	for _, path := range m.paths() {
		if filepath.Ext(path) == ".reg" {
			newest = path
		}
	}
	return newest
}

// DISK2: a record that is corrupted while the store is open is not served.
func TestFlipsWhileOpen(t *testing.T) {
	_, killed, expected := filesAtRest(t)
	s := mustOpen(t, killed, small)
	rnd := rand.New(rand.NewPCG(5, 5))
	corrupt, right := 0, 0
	for _, path := range killed.paths() {
		if filepath.Ext(path) != ".reg" {
			continue
		}
		for at := range len(killed.bytes(path)) {
			mask := byte(1 + rnd.IntN(255))
			flip := func(b []byte) []byte { b[at] ^= mask; return b }
			killed.edit(path, flip)
			for r, want := range expected.values {
				s.cache.slot(r).Store(nil) // force a read from the file
				got, ok, err := s.Get(r, MaxValue)
				switch {
				case isDamage(err) && strings.Contains(err.Error(), path) && strings.Contains(err.Error(), "offset"):
					corrupt++
				case err != nil || !ok || got.Tag != want.tag || string(got.Value) != want.value:
					t.Fatalf("byte %d of %s: %s is %+v, %v, %v", at, path, r, got, ok, err)
				default:
					right++
				}
			}
			killed.edit(path, flip)
		}
	}
	if corrupt == 0 {
		t.Error("no flip was met")
	}
	t.Logf("%d reads said Corrupt, %d were right", corrupt, right)
}

// DISK2: a misdirected write that replaces a record with another valid record is detected.
func TestMisdirectedRecord(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, Options{})
	for i := range uint64(3) {
		if err := put(t, s, reg(i), tag(i+1), []byte("value")); err != nil {
			t.Fatal(err)
		}
	}
	e, c, _ := s.index.find(reg(1))
	for what, b := range map[string][]byte{
		"register": appendRecord(nil, reg(2), tag(2), []byte("value")),
		"tag":      appendRecord(nil, reg(1), tag(1), []byte("value")),
		"size":     appendRecord(nil, reg(1), tag(2), []byte("valu")),
	} {
		m.edit(c.path, func(file []byte) []byte { copy(file[e.offset:], b); return file })
		if got, _, err := s.Get(reg(1), 10); !isDamage(err) {
			t.Errorf("another %s: %+v, %v", what, got, err)
		}
	}
}

// DISK4: a scan does not accept groups that are valid in themselves but were not written in this order at this position.
func TestGroupChainIsVerified(t *testing.T) {
	c := segment{number: firstSegment, path: "x", nonce: 7}
	head := c.header(testID)
	add := func(b []byte, g group, nonce uint64, offset int) ([]byte, group) {
		body := appendRecord(nil, reg(g.seq), tag(1), []byte("value"))
		g.length, g.count, g.bodySum = uint32(len(body)), 1, crc32.Checksum(body, castagnoli)
		h := make([]byte, groupHeader)
		g.putHeader(h, nonce, int64(offset))
		return append(append(slices.Clone(b), h...), body...), g
	}
	one, first := add(head, group{seq: 1, prev: c.Sum}, 7, len(head))
	garbage := append(slices.Clone(one), 0)
	for _, row := range []struct {
		what    string
		base    []byte
		g       group
		nonce   uint64
		shift   int
		groups  uint64
		refused bool
	}{
		{"the next", one, group{seq: 2, prev: first.sum}, 7, 0, 2, false},
		{"one with another number", one, group{seq: 3, prev: first.sum}, 7, 0, 1, true},
		{"one after another group", one, group{seq: 2, prev: first.sum + 1}, 7, 0, 1, true},
		{"one of another segment", one, group{seq: 2, prev: first.sum}, 8, 0, 1, false},
		{"one of another place", one, group{seq: 2, prev: first.sum}, 7, 9, 1, false},
		{"rubbish, and one of the same sync", garbage, group{seq: 2, prev: first.sum}, 7, 0, 1, false},
		{"rubbish, and one of a later sync", garbage, group{seq: 3, prev: 0}, 7, 0, 1, true},
		{"much rubbish, and one of a later sync", append(slices.Clone(one), make([]byte, scanBuffer-groupHeader/2)...), group{seq: 3, prev: 0}, 7, 0, 1, true},
		{"rubbish, and a later one that a user copied", garbage, group{seq: 3, prev: 0}, 8, 0, 1, false},
		{"rubbish, and a later one of another place", garbage, group{seq: 3, prev: 0}, 7, 1, 1, false},
	} {
		b, _ := add(row.base, row.g, row.nonce, len(row.base)+row.shift)
		m := newMemFS()
		f, _ := m.Create("x")
		_, _ = f.WriteAt(b, 0)
		c := segment{number: firstSegment, path: "x", file: f}
		if why := c.parseHeader(b, testID); why != "" {
			t.Fatal(why)
		}
		torn, err := c.scan(&scanReader{file: f, size: int64(len(b))}, c.seal, false, func(scannedRecord) {})
		if isDamage(err) != row.refused || err == nil && (c.Seq != row.groups || (torn == "") != (row.groups == 2)) {
			t.Errorf("%s: %d groups, torn %q, %v", row.what, c.Seq, torn, err)
		}
	}
}

// DISK3: a write that is torn at any byte has no effect, even if zeros or garbage follow it.
func TestTornAtEveryByte(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, Options{Shards: testShards, Shard: testShard})
	now := newModel()
	for i := range uint64(5) {
		c := cell{tag(i + 1), strings.Repeat("v", int(i)*20)}
		now.put(reg(i), c)
		if err := put(t, s, reg(i), c.tag, []byte(c.value)); err != nil {
			t.Fatal(err)
		}
	}
	path, end := s.current.path, int64(0)
	_ = s.runInWriter(func() error { end = s.current.End; return nil })
	if err := put(t, s, reg(9), tag(9), []byte("the torn one")); err != nil {
		t.Fatal(err)
	}
	whole := int64(0)
	_ = s.runInWriter(func() error { whole = s.current.End; return nil })
	image := m.afterKill()
	full := image.bytes(path)[:whole]
	rnd := rand.New(rand.NewPCG(6, 6))
	for cut := end; cut < whole; cut++ {
		for _, tail := range []int{0, 1, groupHeader, 300, -1} {
			rest := make([]byte, max(tail, 0))
			if tail < 0 {
				for range 200 {
					rest = append(rest, byte(rnd.Uint32()))
				}
			}
			torn := image.afterKill()
			torn.edit(path, func([]byte) []byte { return append(slices.Clone(full[:cut]), rest...) })
			s, err := open(torn, "d", testID, Options{Shards: testShards, Shard: testShard})
			if err != nil {
				t.Fatalf("cut at %d of %d, tail %d: %v", cut, whole, tail, err)
			}
			if err := now.diff(s); err != nil {
				t.Fatalf("cut at %d of %d, tail %d: %v", cut, whole, tail, err)
			}
			_ = s.Close()
		}
	}
}

// DISK3: a torn write does not hide earlier damage. If the torn group's header is intact, Open detects any flip before it.
func TestFlipBeforeTornEnd(t *testing.T) {
	_, killed, _ := filesAtRest(t)
	last := newestSegment(killed)
	s := mustOpen(t, killed.afterKill(), small)
	var c segment
	_ = s.runInWriter(func() error { c = *s.current; return nil })
	torn := make([]byte, groupHeader)
	g := group{seq: c.Seq + 1, length: 500, count: 3, prev: c.Sum}
	g.putHeader(torn, c.nonce, c.End)
	killed.edit(last, func(b []byte) []byte { return append(b[:c.End:c.End], append(torn, "a part of it"...)...) })
	_ = mustOpen(t, killed.afterKill(), small).Close() // without a flip, Open truncates the torn write and succeeds
	for at := range c.End {
		corrupted := killed.afterKill()
		corrupted.edit(last, func(b []byte) []byte { b[at] ^= 4; return b })
		if s, err := open(corrupted, "d", testID, small); !isDamage(err) {
			_ = s.Close()
			t.Fatalf("byte %d of %d was accepted: %v", at, c.End, err)
		}
	}
}

// DISK4: Open rejects files that are missing, swapped, outdated or from another store.
func TestWrongFilesAreRefused(t *testing.T) {
	older, _, _ := runWorkload(t, 4, 80)
	s := mustOpen(t, older.afterKill(), small)
	newer := s.fs.(*memFS)
	for i := range uint64(12) {
		if err := put(t, s, reg(100+i), tag(i+1), make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	var segments []string
	for _, path := range newer.paths() {
		if filepath.Ext(path) == ".reg" {
			segments = append(segments, path)
		}
	}
	if len(segments) < 4 {
		t.Fatalf("there are only %q", segments)
	}
	type row struct {
		what   string
		change func(m *memFS)
	}
	var rows []row
	for _, path := range append([]string{filepath.Join("d", manifestName)}, segments...) {
		rows = append(rows, row{path + " is missing", func(m *memFS) { _ = m.Remove(path) }},
			row{path + " is cut to its header", func(m *memFS) {
				m.edit(path, func(b []byte) []byte { return b[:segmentFixed+len(testID.Cluster)] })
			}},
			row{path + " is empty", func(m *memFS) { m.edit(path, func([]byte) []byte { return nil }) }})
		if old := older.names[path]; old != nil && string(old.data) != string(newer.bytes(path)) {
			rows = append(rows, row{path + " is an older copy", func(m *memFS) { m.edit(path, func([]byte) []byte { return old.data }) }})
		}
	}
	for _, i := range []int{0, 1, len(segments) - 2} {
		rows = append(rows, row{segments[i] + " is swapped with the next", func(m *memFS) {
			m.names[segments[i]], m.names[segments[i+1]] = m.names[segments[i+1]], m.names[segments[i]]
		}}, row{segments[i] + " is a copy of the next", func(m *memFS) {
			m.names[segments[i]] = m.names[segments[i+1]]
		}}, row{segments[i] + " lacks its last group", func(m *memFS) {
			m.edit(segments[i], func(b []byte) []byte { return b[:len(b)-recordHeader] })
		}}, row{segments[i] + " goes on", func(m *memFS) {
			m.edit(segments[i], func(b []byte) []byte { return append(b, 0) })
		}})
	}
	rows = append(rows,
		row{"an older copy of the manifest and the newest segment, among newer ones", func(m *memFS) {
			for _, path := range []string{filepath.Join("d", manifestName), segments[0]} {
				if old := older.names[path]; old != nil {
					m.names[path] = old
				}
			}
		}},
		row{"a later segment", func(m *memFS) { m.names["d/00009999.reg"] = m.names[segments[0]] }})
	for _, r := range rows {
		m := newer.afterKill()
		r.change(m)
		before := m.afterKill()
		s, err := open(m, "d", testID, Options{SegmentSize: small.SegmentSize, Shards: testShards, Shard: testShard, MustExist: true})
		if !isDamage(err) {
			_ = s.Close()
			t.Errorf("%s: %v", r.what, err)
			continue
		}
		for _, path := range m.paths() {
			if string(m.bytes(path)) != string(before.bytes(path)) {
				t.Errorf("%s: Open refused and changed %s", r.what, path)
			}
		}
	}
	t.Logf("%d kinds of wrong files", len(rows))
	for _, id := range []Identity{{"other", 3, 2}, {"test", 4, 2}, {"test", 3, 1}, {"", 3, 2}} {
		if _, err := open(newer.afterKill(), "d", id, small); !isDamage(err) || !strings.Contains(err.Error(), "belong") {
			t.Errorf("opened as %s: %v", id, err)
		}
	}
	if _, err := open(newer.afterKill(), "d", testID, Options{Shards: 5, Shard: testShard}); !isDamage(err) {
		t.Errorf("opened with other shards: %v", err)
	}
	if _, err := open(newMemFS(), "d", testID, Options{MustExist: true}); !isDamage(err) {
		t.Errorf("an empty directory that was known: %v", err)
	}
}

// DISK4: Open rejects an outdated manifest that lists the same segments and differs only in its blobs.
func TestOlderManifestIsRefused(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, small)
	if err := keepBlob(s, "epoch", "1"); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join("d", manifestName)
	older := m.bytes(path)
	if err := keepBlob(s, "epoch", "2"); err != nil {
		t.Fatal(err)
	}
	waitIdle(t, s) // the writer records the manifest's serial number in a mark when it is idle
	for what, m := range map[string]*memFS{"killed": m.afterKill(), "closed": func() *memFS { _ = s.Close(); return m }()} {
		m.edit(path, func([]byte) []byte { return older })
		if _, err := open(m, "d", testID, small); !isDamage(err) || !strings.Contains(err.Error(), "outdated copy") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// DISK4: a segment that has groups but is not in the manifest shows that the manifest is missing or outdated.
func TestUnknownSegmentIsRefused(t *testing.T) {
	m := newMemFS()
	o := Options{SegmentSize: 200}
	s := mustOpen(t, m, o)
	manifest := filepath.Join("d", manifestName)
	older := m.bytes(manifest)
	if err := put(t, s, reg(1), tag(1), make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	waitIdle(t, s)
	gone := m.afterKill()
	_ = gone.Remove(manifest)
	if _, err := open(gone, "d", testID, o); !isDamage(err) {
		t.Errorf("without a manifest: %v", err)
	}
	if err := put(t, s, reg(2), tag(1), make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	before := m.afterKill()
	before.edit(manifest, func([]byte) []byte { return older })
	if _, err := open(before, "d", testID, o); !isDamage(err) {
		t.Errorf("with the manifest of before the segment: %v", err)
	}
}

// DISK4: Open records the end of the newest segment, so that a later truncation is detected.
func TestOpenRecordsSegmentEnd(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, Options{})
	ends := [3]int64{}
	for i := range ends {
		if err := put(t, s, reg(uint64(i)), tag(1), nil); err != nil {
			t.Fatal(err)
		}
		_ = s.runInWriter(func() error { ends[i] = s.current.End; return nil })
	}
	path := newestSegment(m)
	cut := func(m *memFS, end int64) (*memFS, error) {
		m.edit(path, func(b []byte) []byte { return b[:end] })
		s, err := open(m, "d", testID, Options{})
		if err == nil {
			_ = s.Close()
		}
		return m, err
	}
	image, err := cut(m.afterKill(), ends[1]) // as after a crash in the last put
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cut(image, ends[0]); !isDamage(err) {
		t.Errorf("cut again: %v", err)
	}
	image = m.afterKill()
	if _, err := open(image, "d", testID, Options{}); err != nil {
		t.Fatal(err)
	}
	if _, err := cut(image.afterKill(), ends[0]); !isDamage(err) {
		t.Errorf("cut while it was open: %v", err)
	}
}

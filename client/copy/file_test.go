package copy

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// written returns the file of a closed copy, with one edit per record.
func written(t *testing.T) []byte {
	path := filepath.Join(t.TempDir(), "copy")
	h := newHub()
	h.down = true
	c, _ := openAt(t, path, h, Options{})
	for i := range 5 {
		add(t, c, list, strconv.Itoa(i))
	}
	crashed, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return crashed
}

func reopened(t *testing.T, b []byte, o Options) (c *Copy, path string, err error) {
	path = filepath.Join(t.TempDir(), "copy")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	h := newHub()
	h.down = true
	c, err = Open(t.Context(), path, h, o)
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, path, err
}

// A file with a torn write opens with everything before that write. COPY5
func TestTornFile(t *testing.T) {
	b := written(t)
	most := 0
	for n := len(b) % 7; n <= len(b); n += 7 {
		c, _, err := reopened(t, b[:n], Options{})
		if err != nil {
			t.Fatalf("%d of %d bytes: %v", n, len(b), err)
		}
		got := 0
		if d, err := c.Document(list); err == nil {
			got = len(d.Entries)
			if !strings.HasPrefix("0 1 2 3 4", ids(d)) {
				t.Fatalf("%d of %d bytes: %s", n, len(b), ids(d))
			}
		}
		if got < most {
			t.Fatalf("%d of %d bytes have %d entries, and fewer had %d", n, len(b), got, most)
		}
		most = got
		if n == len(b)-7 { // it can be written again
			add(t, c, list, "again")
		}
		c.Close()
	}
	if most != 5 {
		t.Errorf("all of the file has %d entries", most)
	}
}

// Corruption of synced data is reported, and never misread. COPY5
func TestDamagedFile(t *testing.T) {
	b := written(t)
	last := bytes.LastIndex(b, []byte(recordMagic))
	repaired := 0
	for at := len(version1); at < last; at += 13 {
		bad := bytes.Clone(b)
		bad[at] ^= 0x10
		_, path, err := reopened(t, bad, Options{})
		if message.CodeOf(err) != message.Corrupt || !strings.Contains(err.Error(), path) {
			t.Fatalf("byte %d of %d is damaged: %v", at, len(b), err)
		}
		if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, bad) {
			t.Fatalf("the damaged file was changed: %v", err)
		}
		c, path, err := reopened(t, bad, Options{Repair: true})
		if err != nil {
			t.Fatalf("byte %d of %d with Repair: %v", at, len(b), err)
		}
		if d, err := c.Document(list); err == nil {
			repaired = max(repaired, len(d.Entries))
		}
		if old, err := os.ReadFile(path + ".damaged"); err != nil || !bytes.Equal(old, bad) {
			t.Fatalf("the damaged file is not kept: %v", err)
		}
		c.Close()
		if _, err := Open(t.Context(), path, newHub(), Options{}); err != nil {
			t.Fatalf("after the repair: %v", err)
		}
	}
	if repaired < 4 {
		t.Errorf("a repaired file has %d entries at most, and one of 5 was damaged", repaired)
	}
}

func TestOtherFiles(t *testing.T) {
	for text, code := range map[string]message.Code{"my diary\n": message.InvalidArgument, "dmalloc copy 9\nxyz": message.Unsupported, "": message.Done, "dmallo": message.Done} {
		c, path, err := reopened(t, []byte(text), Options{Repair: true})
		if message.CodeOf(err) != code {
			t.Errorf("%q: %v", text, err)
		}
		if err != nil {
			if now, _ := os.ReadFile(path); string(now) != text {
				t.Errorf("%q was changed to %q", text, now)
			}
			continue
		}
		add(t, c, list, "x")
		c.Close()
	}
}

// Compaction bounds the size of a file, and preserves its content.
func TestCompaction(t *testing.T) {
	path := filepath.Join(t.TempDir(), "copy")
	c, _ := openAt(t, path, newHub(), Options{Lazy: true})
	text := strings.Repeat("x", 200<<10)
	largest := int64(0)
	for i := range 60 {
		add(t, c, list, "a")
		if err := c.Edit(list, func(d *client.Document) *client.Document {
			return d.Delete("a").InsertID(Entry(map[string]any{"n": i, "text": text})).Delete("b")
		}); err != nil {
			t.Fatal(err)
		}
		if err := c.Edit(list, func(d *client.Document) *client.Document { return d.Delete(d.Entries[0].ID) }); err != nil {
			t.Fatal(err)
		}
		s, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		largest = max(largest, s.Size())
	}
	add(t, c, list, "last")
	mustSync(t, c)
	want := shows(t, c, list)
	c.Close()
	if largest > 3*compactionSlack {
		t.Errorf("the file had %d bytes", largest)
	}
	if c, _ = openAt(t, path, newHub(), Options{}); shows(t, c, list) != want {
		t.Errorf("%s, then %s", want, shows(t, c, list))
	}
}

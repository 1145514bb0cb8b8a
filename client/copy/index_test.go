package copy

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/message"
)

// decoded counts the documents whose content is in memory.
func decoded(c *Copy) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.docs {
		if x.Document != nil {
			n++
		}
	}
	return n
}

func putText(t *testing.T, h *hub, name, text string) {
	t.Helper()
	d := &client.Document{ID: name[strings.Index(name, "/")+1:], Entries: []client.DocumentEntry{Entry(map[string]string{"text": text})}}
	d.Entries[0].ID = text[:min(len(text), 16)]
	if _, err := h.PutDocument(t.Context(), name, d, client.AnyVersion); err != nil {
		t.Fatal(err)
	}
}

// closedCopy returns the path of a copy of the namespace todo, whose documents 0 to n-1 each have the entry "first".
func closedCopy(t *testing.T, h *hub, n int) string {
	for i := range n {
		putText(t, h, fmt.Sprint("todo/", i), "first")
	}
	path := filepath.Join(t.TempDir(), "copy")
	c, _ := openAt(t, path, h, Options{})
	if err := c.Watch("todo/"); err != nil {
		t.Fatal(err)
	}
	mustSync(t, c)
	c.Close()
	return path
}

func TestOnlyChangedDocumentsAreDecoded(t *testing.T) {
	h := newHub()
	path := closedCopy(t, h, 50)
	putText(t, h, "todo/3", "second")
	c, _ := openAt(t, path, h, Options{})
	add(t, c, "todo/4", "mine")
	if mustSync(t, c); decoded(c) != 2 {
		t.Errorf("%d documents were decoded for 2 changes", decoded(c))
	}
	c.Close()
	c, _ = openAt(t, path, h, Options{})
	if mustSync(t, c); decoded(c) != 0 {
		t.Errorf("%d documents were decoded without a change", decoded(c))
	}
	if got := shows(t, c, "todo/3") + ", " + shows(t, c, "todo/4"); got != "second, first mine" {
		t.Error(got)
	}
	if c.Close(); shows(t, c, "todo/5") != "first" {
		t.Errorf("a closed copy shows %s", shows(t, c, "todo/5"))
	}
	if err := os.WriteFile(path, []byte(version1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Document("todo/6"); message.CodeOf(err) != message.Canceled {
		t.Errorf("a closed copy whose file was replaced: %v", err)
	}
}

// Damage in a document that is not decoded is found by Open, or by its first use if it happens later. COPY5
func TestDamagedOutline(t *testing.T) {
	h := newHub()
	path := closedCopy(t, h, 1)
	c, _ := openAt(t, path, h, Options{})
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[bytes.LastIndex(b, []byte("first"))] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Document("todo/0"); message.CodeOf(err) != message.Corrupt {
		t.Errorf("reading: %v", err)
	}
	if err := c.Drop("todo/0"); message.CodeOf(err) != message.Corrupt {
		t.Errorf("changing: %v", err)
	}
	c.Close()
	if _, err := Open(t.Context(), path, h, Options{}); message.CodeOf(err) != message.Corrupt {
		t.Errorf("opening: %v", err)
	}
	c, _ = openAt(t, path, h, Options{Repair: true})
	if mustSync(t, c); shows(t, c, "todo/0") != "first" {
		t.Errorf("after the repair it shows %s", shows(t, c, "todo/0"))
	}
}

// Whatever happens to a file, indexing it gives the same documents as replaying all its records, and those that were written.
func TestIndexEqualsReplay(t *testing.T) {
	for seed := range uint64(8) {
		dice, path := rand.New(rand.NewPCG(seed, 0)), filepath.Join(t.TempDir(), "copy")
		want, rev := map[string]*offline.Copy{}, uint64(1)
		for range 6 {
			j, err := openFile(path, false)
			if err != nil {
				t.Fatal(err)
			}
			for range 25 {
				name := fmt.Sprint("todo/", dice.IntN(12))
				x, err := j.load(name)
				if x == nil {
					x = newDocument(name)
				}
				next := x.Shown().InsertID(Entry(map[string]string{"text": strings.Repeat("x", dice.IntN(2)*dice.IntN(2000))}))
				rev++
				s := []*offline.Step{
					{Kind: offline.Heard, Rev: rev, Document: next}, {Kind: offline.Heard, Rev: rev / 2, Document: next}, {Kind: offline.Heard, Rev: rev},
					{Kind: offline.Heard, Rev: rev, Document: newDocument(name).Shown().InsertID(Entry(map[string]string{"text": strings.Repeat("x", scanBuffer+dice.IntN(100)-140)}))},
					{Kind: offline.Edited, Changes: offline.Changes(x.Shown(), next)}, {Kind: offline.Discarded}, {Kind: offline.Removed, Rev: rev},
					{Kind: offline.LossSeen, Rev: 9}, {Kind: offline.Reset}, nil,
				}[dice.IntN(10)]
				switch {
				case err != nil:
				case s == nil:
					err = j.Forget(name)
					delete(want, name)
				default:
					want[name], err = j.Do(name, x, s, false)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if dice.IntN(3) == 0 {
				err = j.rewrite()
			}
			if dice.IntN(2) == 0 {
				j.broken = errCut // like a crash, which leaves no checkpoints
			}
			if j.Close(); err != nil {
				t.Fatal(err)
			}
			expectFile(t, path, want)
		}
	}
}

func expectFile(t *testing.T, path string, want map[string]*offline.Copy) {
	t.Helper()
	j, err := openFile(path, false)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	j.broken = errCut // nothing is to be written
	for _, how := range []string{"indexed", "replayed"} {
		if len(j.docs) != len(want) {
			t.Fatalf("%s: %d documents, want %d", how, len(j.docs), len(want))
		}
		for name, x := range want {
			if got, err := j.load(name); err != nil || !bytes.Equal(got.Append(nil), x.Append(nil)) {
				t.Fatalf("%s: %s differs, %v", how, name, err)
			}
		}
		if err := j.replayAll(false); err != nil {
			t.Fatal(err)
		}
	}
}

//go:build long

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
)

// The leaders of live documents hang, are cut off and die while an offline copy makes edits. Each fault may lose the last second of
// acknowledged edits. The copy detects the loss and resends its edits.
func TestLiveCopyThroughFaults(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "5")
	l.must("ns add cursors live")
	heap := l.dial(0)
	var addresses []string
	for _, n := range l.must("nodes").Nodes {
		addresses = append(addresses, "http://"+n.HTTP)
	}
	names := make([]string, 20) // so that each node leads some
	for i := range names {
		names[i] = fmt.Sprintf("cursors/d%d", i)
	}
	var all []*copy.Copy
	for i, up := range []copy.Upstream{heap, copy.HTTP(addresses[1:], "")} {
		c, err := copy.Open(t.Context(), filepath.Join(t.TempDir(), "copy"), up, copy.Options{Lazy: true, Event: func(e copy.Event) {
			if e.Kind == copy.Lost || e.Kind == copy.Refused {
				t.Errorf("copy %d: %+v", i, e)
			}
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		all = append(all, c)
	}
	last := 0
	edit := func() {
		last++
		for i, c := range all {
			for _, name := range names {
				e := client.DocumentEntry{ID: fmt.Sprint("copy", i), Sig: client.NewDocumentID(), Body: json.RawMessage(fmt.Sprintf(`{"at":%d}`, last))}
				if err := c.Edit(name, func(d *client.Document) *client.Document { return d.InsertID(e).Edit(e) }); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	sync := func() {
		t.Helper()
		for i, c := range all {
			if err := c.Sync(within(t, 30*time.Second)); err != nil {
				t.Fatalf("copy %d: %v", i, err)
			}
		}
	}
	edit()
	sync()
	// A list needs them in the log: a document that is lost whole looks like one that others have removed.
	if _, _, err := heap.Documents(t.Context(), "cursors", "", 100); err != nil {
		t.Fatal(err)
	}
	for _, fault := range [][2]string{{"pause 4 --yes", "resume 4"}, {"partition 3|0,1,2,4 --yes", "heal"}, {"kill 1 --yes", "revive 1"}} {
		for range 5 {
			edit()
			sync()
		}
		l.must(fault[0])
		l.must("sleep 4") // so that others lead
		l.must(fault[1])
		for _, name := range names {
			l.until(fmt.Sprintf("%s: %s has edit %d of all", fault[0], name, last), func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				d, _, err := heap.Document(ctx, name)
				return err == nil && strings.Count(fmt.Sprintf("%s", d.Entries), fmt.Sprintf(`{"at":%d}`, last)) == len(all)
			})
		}
	}
}

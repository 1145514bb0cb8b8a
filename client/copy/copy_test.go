package copy

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const list = "todo/groceries"

// eventLog records the events of a copy.
type eventLog struct {
	mu  sync.Mutex // guards what follows
	all []Event
	c   chan struct{} // has a token after each event
}

func (h *eventLog) event(e Event) {
	h.mu.Lock()
	h.all = append(h.all, e)
	h.mu.Unlock()
	wait.Signal(h.c)
}

// wait waits for an event, and consumes all events up to it.
func (h *eventLog) wait(t *testing.T, kind Kind, name string) Event {
	t.Helper()
	late := time.After(20 * time.Second)
	for {
		h.mu.Lock()
		for i, e := range h.all {
			if e.Kind == kind && e.Name == name {
				h.all = slices.Delete(h.all, 0, i+1)
				h.mu.Unlock()
				return e
			}
		}
		h.mu.Unlock()
		select {
		case <-h.c:
		case <-late:
			t.Fatalf("no event %s of %s; there were %+v", kind, name, h.all)
		}
	}
}

func (h *eventLog) kinds() (all []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.all {
		if e.Name != "" {
			all = append(all, string(e.Kind))
		}
	}
	return all
}

func openAt(t *testing.T, path string, up Upstream, o Options) (*Copy, *eventLog) {
	t.Helper()
	h := &eventLog{c: make(chan struct{}, 1)}
	o.Event = h.event
	c, err := Open(t.Context(), path, up, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c, h
}

func open(t *testing.T, up Upstream) (*Copy, *eventLog) {
	return openAt(t, filepath.Join(t.TempDir(), "copy"), up, Options{})
}

func add(t *testing.T, c *Copy, name, text string) {
	t.Helper()
	if err := c.Edit(name, func(d *client.Document) *client.Document {
		return d.InsertID(client.DocumentEntry{ID: text, Sig: client.NewDocumentID(), Body: json.RawMessage(`{"text":"` + text + `"}`)})
	}); err != nil {
		t.Fatal(err)
	}
}

func mustSync(t *testing.T, c *Copy) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
}

func shows(t *testing.T, c *Copy, name string) string {
	t.Helper()
	d, err := c.Document(name)
	if err != nil {
		return message.CodeOf(err).String()
	}
	return ids(d)
}

func ids(d *client.Document) string {
	var all []string
	for _, e := range d.Entries {
		all = append(all, e.ID)
	}
	return strings.Join(all, " ")
}

// Two copies edit a list. Each gets events for the other's edits, and none for its own.
func TestEdits(t *testing.T) {
	h := newHub()
	a, heardA := open(t, h)
	b, heardB := open(t, h)
	if err := b.Watch(list); err != nil {
		t.Fatal(err)
	}
	mustSync(t, b)
	if got := shows(t, b, list); got != "missing" {
		t.Errorf("before there is a document: %s", got)
	}
	add(t, a, list, "milk")
	if got := shows(t, a, list); got != "milk" {
		t.Errorf("after an edit: %s", got)
	}
	heardB.wait(t, Changed, list)
	add(t, b, list, "bread")
	heardA.wait(t, Changed, list)
	for _, c := range []*Copy{a, b} {
		mustSync(t, c)
		if got := shows(t, c, list); got != "milk bread" || len(c.Pending()) != 0 {
			t.Errorf("in the end: %s, %v", got, c.Pending())
		}
	}
	heardB.wait(t, Saved, list)
	if got := heardB.kinds(); len(got) != 0 {
		t.Errorf("a correctly predicted edit caused events: %v", got)
	}
}

// Offline edits survive a crash, and are applied once. COPY1
func TestOffline(t *testing.T) {
	h := newHub()
	path := filepath.Join(t.TempDir(), "copy")
	c, heard := openAt(t, path, h, Options{})
	add(t, c, list, "milk")
	mustSync(t, c)
	h.set(true)
	heard.wait(t, Offline, "")
	add(t, c, list, "bread")
	add(t, c, "todo/new", "one")
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := c.Sync(ctx); message.CodeOf(err) != message.Timeout || !strings.Contains(err.Error(), "is unreachable") {
		t.Errorf("Sync without a connection: %v", err)
	}
	crashed, err := os.ReadFile(path) // as it is while the copy is open
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if err := os.WriteFile(path, crashed, 0o600); err != nil {
		t.Fatal(err)
	}
	h.set(false)
	c, _ = openAt(t, path, h, Options{})
	if got := fmt.Sprint(shows(t, c, list), c.Names()); got != "milk bread[todo/groceries todo/new]" {
		t.Errorf("after a crash: %s", got)
	}
	mustSync(t, c)
	if got := ids(h.read(t, list)) + ", " + ids(h.read(t, "todo/new")); got != "milk bread, one" {
		t.Errorf("the cluster has %s", got)
	}
	if err := c.Edit(list, returnNil); err != nil {
		t.Error(err)
	}
}

func returnNil(*client.Document) *client.Document { return nil }

// A device that was offline for long replaces nothing, and one that was not replaces entries. Both get an event. COPY3, COPY4
func TestConcurrentEditsAreReported(t *testing.T) {
	for _, yield := range []time.Duration{time.Nanosecond, time.Hour} {
		h := newHub()
		mine := &line{hub: h}
		path := filepath.Join(t.TempDir(), "copy")
		c, heard := openAt(t, path, mine, Options{Yield: yield})
		other, _ := open(t, h)
		add(t, c, list, "milk")
		mustSync(t, c)
		other.Watch(list)
		mustSync(t, other)
		mine.set(true)
		heard.wait(t, Offline, "")
		for who, c := range map[string]*Copy{"mine": c, "theirs": other} {
			if err := c.Edit(list, func(d *client.Document) *client.Document {
				return d.Edit(client.DocumentEntry{ID: "milk", Body: json.RawMessage(`{"text":"` + who + `"}`)})
			}); err != nil {
				t.Fatal(err)
			}
		}
		mustSync(t, other)
		time.Sleep(2 * time.Millisecond) // Yield looks at a clock of milliseconds
		mine.set(false)
		e := heard.wait(t, Lost, list)
		mustSync(t, c)
		want := "mine"
		if yield < time.Hour {
			want = "theirs"
		}
		d := h.read(t, list)
		if got := string(d.Entries[0].Body); len(e.Loss.Met) != 1 || !strings.Contains(string(e.Loss.Met[0].Entry.Body), "theirs") || !strings.Contains(got, want) {
			t.Errorf("after %s: %s, event %+v", yield, got, e)
		}
	}
}

// A document that others have deleted is kept while it has unsaved edits, and Put creates it again.
func TestEditsOfDeletedDocumentAreKept(t *testing.T) {
	h := newHub()
	c, heard := open(t, h)
	add(t, c, list, "milk")
	mustSync(t, c)
	h.set(true)
	heard.wait(t, Offline, "")
	add(t, c, list, "bread")
	h.drop(list)
	h.set(false)
	if e := heard.wait(t, Lost, list); e.Loss.Gone == nil || ids(e.Loss.Gone) != "milk bread" {
		t.Errorf("event: %+v", e)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := c.Sync(ctx); message.CodeOf(err) != message.Missing {
		t.Errorf("Sync of a document that is gone: %v", err)
	}
	if p := c.Pending(); len(p) != 1 || !p[0].Gone || shows(t, c, list) != "milk bread" {
		t.Errorf("pending: %+v", p)
	}
	d, err := c.Document(list)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Put(list, d); err != nil {
		t.Fatal(err)
	}
	if mustSync(t, c); ids(h.read(t, list)) != "milk bread" {
		t.Errorf("put back: %s", ids(h.read(t, list)))
	}
}

// Drop deletes a document, even offline, unless others have changed it since.
func TestDrop(t *testing.T) {
	h := newHub()
	up := &line{hub: h}
	c, heard := open(t, up)
	other, _ := open(t, h)
	for _, name := range []string{"todo/1", "todo/2"} {
		add(t, c, name, "milk")
		mustSync(t, c)
		other.Watch(name)
	}
	mustSync(t, other)
	up.set(true)
	heard.wait(t, Offline, "")
	for _, name := range []string{"todo/1", "todo/2"} {
		if err := c.Drop(name); err != nil || shows(t, c, name) != "missing" {
			t.Errorf("removed: %v %s", err, shows(t, c, name))
		}
	}
	add(t, other, "todo/2", "bread")
	mustSync(t, other)
	up.set(false)
	if e := heard.wait(t, Lost, "todo/2"); e.Loss.Stays == nil {
		t.Errorf("event %+v", e)
	}
	mustSync(t, c)
	mustSync(t, other)
	for _, c := range []*Copy{c, other} {
		if got := shows(t, c, "todo/1") + ", " + shows(t, c, "todo/2"); got != "missing, milk bread" {
			t.Errorf("in the end: %s", got)
		}
	}
}

func TestRefusals(t *testing.T) {
	h := newHub()
	path := filepath.Join(t.TempDir(), "copy")
	c, heard := openAt(t, path, h, Options{})
	if _, err := Open(t.Context(), path, h, Options{}); message.CodeOf(err) != message.Busy || !strings.Contains(err.Error(), path) { // COPY5
		t.Errorf("opened twice: %v", err)
	}
	add(t, c, "todo/readonly", "x")
	if e := heard.wait(t, Refused, "todo/readonly"); message.CodeOf(e.Err) != message.Forbidden {
		t.Errorf("event: %v", e)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := c.Sync(ctx); message.CodeOf(err) != message.Forbidden || len(c.Pending()) != 1 || c.Pending()[0].Err == nil {
		t.Errorf("Sync of refused edits: %v %+v", err, c.Pending())
	}
	if err := c.Forget("todo/readonly"); message.CodeOf(err) != message.Conflict {
		t.Errorf("forgotten with edits: %v", err)
	}
	if err := c.Discard("todo/readonly"); err != nil {
		t.Error(err)
	}
	if err := c.Forget("todo/readonly"); err != nil || len(c.Names()) != 0 {
		t.Errorf("forgotten: %v, %v", err, c.Names())
	}
	mustSync(t, c)
	for _, name := range []string{"todo", "todo/a/b", "todo/.", "todo/..", "todo/\xff", "/x", "a b/c", "todo/" + strings.Repeat("x", 129)} {
		if err := c.Watch(name); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("Watch %.20q: %v", name, err)
		}
	}
	for want, f := range map[string]func(d *client.Document) *client.Document{
		"JSON object":          func(d *client.Document) *client.Document { return d.InsertID(Entry(5)) },
		"cannot change the id": func(d *client.Document) *client.Document { return &client.Document{ID: "other"} },
		"two entries": func(d *client.Document) *client.Document {
			d = d.Copy()
			d.Entries = append(d.Entries, client.DocumentEntry{ID: "x"}, client.DocumentEntry{ID: "x"})
			return d
		},
	} {
		if err := c.Edit("todo/x", f); message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("an invalid edit: %v", err)
		}
	}
	if err := c.Edit("todo/", returnNil); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("an edit of a namespace: %v", err)
	}
}

// A copy can watch a whole namespace, and can create keyed (unordered) documents.
func TestNamespace(t *testing.T) {
	h := newHub()
	a, _ := open(t, h)
	for i := range 3 {
		add(t, a, "todo/"+strconv.Itoa(i), "x")
	}
	if err := a.Edit("todo/keyed", func(d *client.Document) *client.Document {
		d = d.Copy()
		d.Keyed = true
		return d.InsertID(client.DocumentEntry{ID: "b", Sig: "1"}).InsertID(client.DocumentEntry{ID: "a", Sig: "1"})
	}); err != nil {
		t.Fatal(err)
	}
	add(t, a, "other/1", "x")
	mustSync(t, a)
	b, _ := open(t, h)
	if err := b.Watch("todo/"); err != nil {
		t.Fatal(err)
	}
	mustSync(t, b)
	if got := fmt.Sprint(b.Names()); got != "[todo/0 todo/1 todo/2 todo/keyed]" || shows(t, b, "todo/2") != "x" || shows(t, b, "todo/keyed") != "a b" {
		t.Errorf("%s", got)
	}
}

// A Sync without changes transfers no documents again. A Sync after a change by others waits for that change.
func TestSyncAgain(t *testing.T) {
	h := newHub()
	a, _ := open(t, h)
	for i := range 3 {
		add(t, a, "todo/"+strconv.Itoa(i), "x")
	}
	mustSync(t, a)
	b, _ := open(t, h)
	if err := b.Watch("todo/"); err != nil {
		t.Fatal(err)
	}
	mustSync(t, b)
	add(t, a, "todo/0", "y") // only the stream can report this, which proves that it has started
	mustSync(t, a)
	mustSync(t, b)
	told := func() int {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.events
	}
	before := told()
	for range 3 {
		mustSync(t, b)
	}
	if n := told() - before; n != 0 {
		t.Errorf("%d events have told what was known", n)
	}
	for i := range 20 {
		add(t, a, "todo/1", strconv.Itoa(i))
		mustSync(t, a)
		mustSync(t, b)
		if got, want := shows(t, b, "todo/1"), shows(t, a, "todo/1"); got != want {
			t.Fatalf("after a sync it shows %s, and not %s", got, want)
		}
	}
	h.drop("todo/2")
	add(t, a, "todo/new", "x")
	mustSync(t, a)
	mustSync(t, b)
	if shows(t, b, "todo/2") != "missing" || shows(t, b, "todo/new") != "x" {
		t.Errorf("todo/2 shows %s, todo/new %s", shows(t, b, "todo/2"), shows(t, b, "todo/new"))
	}
}

// withheld is a hub whose streams report nothing until the test allows it.
type withheld struct {
	*hub
	may chan struct{}
}

func (w withheld) WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error {
	select {
	case <-w.may:
		return w.hub.WatchDocuments(ctx, seen, f)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A copy that is opened again needs only the list of versions to be up to date. It waits for the stream if one of them has changed.
func TestSyncOpened(t *testing.T) {
	h, path := withheld{newHub(), make(chan struct{})}, filepath.Join(t.TempDir(), "copy")
	a, _ := open(t, h.hub)
	add(t, a, list, "milk")
	mustSync(t, a)
	for _, up := range []Upstream{h.hub, h} {
		b, _ := openAt(t, path, up, Options{})
		if err := b.Watch("todo/"); err != nil {
			t.Fatal(err)
		}
		mustSync(t, b)
		b.Close()
	}
	add(t, a, list, "tea")
	mustSync(t, a)
	b, _ := openAt(t, path, h, Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := b.Sync(ctx); message.CodeOf(err) != message.Timeout {
		t.Errorf("a sync that lacks an edit: %v", err)
	}
	close(h.may)
	mustSync(t, b)
	if got, want := shows(t, b, list), shows(t, a, list); got != want {
		t.Errorf("it shows %s, and not %s", got, want)
	}
}

// If another cluster takes over the address, the old content is reported, and unsent edits are kept.
func TestOtherCluster(t *testing.T) {
	h := newHub()
	c, heard := open(t, h)
	add(t, c, list, "milk")
	mustSync(t, c)
	h.set(true)
	heard.wait(t, Offline, "")
	h.mu.Lock()
	h.cluster, h.docs, h.version = "c2", map[string]held{}, 2
	h.mu.Unlock()
	h.set(false)
	if e := heard.wait(t, Lost, list); e.Loss.Gone == nil || shows(t, c, list) != "missing" {
		t.Errorf("event: %+v", e)
	}
}

// Copies edit while connections and replies are lost and programs crash. In the end all are equal, and have every entry once.
// COPY2, DOC10
func TestCopiesConvergeUnderFaults(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			h := newHub()
			h.rng = rand.New(rand.NewPCG(seed, 1))
			paths, copies := make([]string, 3), make([]*Copy, 3)
			for i := range copies {
				paths[i] = filepath.Join(t.TempDir(), "copy")
				copies[i], _ = openAt(t, paths[i], h, Options{Lazy: true})
			}
			r := rand.New(rand.NewPCG(seed, 2))
			for i := range 60 {
				k := r.IntN(len(copies))
				add(t, copies[k], "todo/"+strconv.Itoa(r.IntN(3)), strconv.Itoa(i))
				if r.IntN(15) == 0 {
					copies[k].Close()
					copies[k], _ = openAt(t, paths[k], h, Options{Lazy: true})
				}
			}
			for _, c := range copies {
				c.Watch("todo/0", "todo/1", "todo/2")
			}
			h.mu.Lock()
			h.rng = nil
			h.mu.Unlock()
			for range 2 {
				for _, c := range copies {
					mustSync(t, c)
				}
			}
			count := map[string]int{}
			for i := range 3 {
				name := "todo/" + strconv.Itoa(i)
				want := ids(h.read(t, name))
				for _, id := range strings.Fields(want) {
					count[id]++
				}
				for k, c := range copies {
					if got := shows(t, c, name); got != want {
						t.Errorf("copy %d of %s has %s, the cluster %s", k, name, got, want)
					}
				}
			}
			for i := range 60 {
				if n := count[strconv.Itoa(i)]; n != 1 {
					t.Errorf("entry %d is there %d times", i, n)
				}
			}
		})
	}
}

// forgetful is a hub that loses its replies to the first edits, and records the IDs of all.
type forgetful struct {
	*hub
	ids []string
}

func (f *forgetful) EditDocument(ctx context.Context, name string, e *client.DocumentEdit, when uint64) (client.Edited, error) {
	f.ids = append(f.ids, e.ID)
	edited, err := f.hub.EditDocument(ctx, name, e, when)
	if len(f.ids) < 3 {
		return client.Edited{}, errCut
	}
	return edited, err
}

// The cluster recognizes a retry by the edit's ID. Under a new one, it would restore what others have removed meanwhile.
func TestRetryKeepsTheEditID(t *testing.T) {
	f := &forgetful{hub: newHub()}
	c, _ := open(t, f)
	add(t, c, list, "milk")
	mustSync(t, c)
	c.Close()
	if len(f.ids) != 3 || len(slices.Compact(slices.Clone(f.ids))) != 1 {
		t.Errorf("the attempts have the IDs %q, want one ID three times", f.ids)
	}
}

package integration_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// heapUser changes a heap at random, and looks at it as users do.
type heapUser struct {
	t    *testing.T
	ctx  context.Context //nolint:containedctx // it lives for one test
	heap *client.Heap
	dice *rand.Rand
}

func pickOne[T any](u *heapUser, all ...T) T { return all[u.dice.IntN(len(all))] }

// step makes one change. It draws from few names and values, so that many changes undo each other or change nothing.
func (u *heapUser) step() {
	ctx, h := u.ctx, u.heap
	address := message.Addr(message.HeapBase)
	if all := testcluster.Must[[]message.Allocation](u.t)(h.Table(ctx, 0, 100)); len(all) > 0 {
		address = pickOne(u, all...).Address
	}
	name, table, key := pickOne(u, "x", "y"), pickOne(u, "t", "u"), pickOne(u, "1", "2", "3")
	ns := pickOne(u, "docs", "live")
	define := func(types ...string) (err error) {
		_, err = h.MakeTable(ctx, message.Table{Name: table, Key: pickOne(u, "text", "text", "int"), Types: []json.RawMessage{json.RawMessage(pickOne(u, types...))}})
		return err
	}
	var err error
	switch u.dice.IntN(20) {
	case 0:
		_, err = h.MallocWith(ctx, pickOne[uint64](u, 8, 5000), client.MallocOptions{Acks: pickOne(u, message.AcksDefault, message.AcksAll)})
	case 1:
		err = h.Free(ctx, address)
	case 2:
		_, err = h.WriteAt(ctx, []byte{pickOne[byte](u, 0, 1)}, address)
	case 3:
		err = h.Name(ctx, name, address)
	case 4:
		err = h.Unname(ctx, name)
	case 5:
		err = define(`{"n":"int"}`, `{"n":"int","more?":"text"}`)
	case 6:
		if err = h.DropTable(ctx, table); u.dice.IntN(4) > 0 {
			err = define(`{"n":"int"}`)
		}
	case 7, 8, 9:
		_, err = h.TablePut(ctx, table, key, fmt.Appendf(nil, `{"n":%d}`, pickOne(u, 1, 2, 1000)), client.AnyVersion)
	case 10:
		err = h.TableRemove(ctx, table, key, client.AnyVersion)
	case 11: // a value in pieces, which gets another manifest each time
		file := bytes.Repeat([]byte{1}, message.MaxValue+1)
		if err = h.TableRemove(ctx, "files", fmt.Sprintf("%x", sha256.Sum256(file)), client.AnyVersion); u.dice.IntN(3) > 0 {
			_, err = h.TableLoad(ctx, "files", "", bytes.NewReader(file), client.AnyVersion)
		}
	case 12:
		_, err = h.MakeNamespace(ctx, "docs", message.Pager{Kind: pickOne(u, "cluster", "cluster", "readonly")})
	case 13:
		err = h.DropNamespace(ctx, "docs")
	case 14:
		err = h.DropDocument(ctx, ns+"/"+name, client.AnyVersion)
	default: // an edit lengthens the document's history even if it changes nothing
		change := client.DocumentChange{Kind: pickOne(u, client.DocumentInsert, client.DocumentRemove), Entry: client.DocumentEntry{ID: "e", Sig: "1"}}
		_, err = h.EditDocument(ctx, ns+"/"+name, &client.DocumentEdit{Changes: []client.DocumentChange{change}}, client.AnyVersion)
	}
	refusals := []message.Code{message.Done, message.Missing, message.Taken, message.NotAllocated, message.AlreadyFree, message.InvalidArgument, message.Forbidden}
	if !slices.Contains(refusals, message.CodeOf(err)) {
		u.t.Fatal(err)
	}
}

// view reads everything through the client, and returns the content of each thing by its label.
func (u *heapUser) view() map[string]string {
	t, ctx, h := u.t, u.ctx, u.heap
	all := map[string]string{}
	for _, x := range testcluster.Must[[]message.Allocation](t)(h.Table(ctx, 0, 100)) {
		data := make([]byte, x.Size)
		if err := h.ReadAt(ctx, data, x.Address); err != nil {
			t.Fatal(err)
		}
		all[x.Address.String()] = fmt.Sprint(x.Acks, sha256.Sum256(data))
	}
	for _, n := range testcluster.Must[[]message.Name](t)(h.Names(ctx)) {
		all["name "+n.Name] = n.Address.String()
	}
	for _, x := range testcluster.Must[*message.Directory](t)(h.Decided(ctx)).Tables {
		if x.Pager != nil {
			rows, _, err := h.Documents(ctx, x.Name, "", 100)
			var contents []string
			for _, row := range testcluster.Must[[]client.DocumentRow](t)(rows, err) {
				d, _, err := h.Document(ctx, x.Name+"/"+row.ID)
				text := string(message.JSON(testcluster.Must[*client.Document](t)(d, err)))
				all["document "+x.Name+" "+row.ID], contents = text, append(contents, text)
			}
			all["namespace "+x.Name] = fmt.Sprint(x.Pager.Kind, contents)
			continue
		}
		rows, _, err := h.TableList(ctx, x.Name, "", 100)
		var contents []string
		for _, row := range testcluster.Must[[]client.TableRow](t)(rows, err) {
			value := sha256.New()
			kind := testcluster.Must[client.TableRow](t)(h.TableSave(ctx, x.Name, row.Key, value)).Type
			text := fmt.Sprintf("%s %s %d %x", x.Key, row.Key, kind, value.Sum(nil))
			all["key "+x.Name+" "+row.Key], contents = text, append(contents, text)
		}
		all["table "+x.Name] = fmt.Sprintf("%s %s %v", x.Key, x.Types, contents)
	}
	return all
}

// diff returns the labels of all that Diff reports, and counts the kinds.
func (u *heapUser) diff(from, to string, kinds map[string]int) (labels []string) {
	open := func(id string) *client.Past { return testcluster.Must[*client.Past](u.t)(u.heap.Past(u.ctx, id)) }
	for c, err := range open(from).Diff(open(to)) {
		if err != nil {
			u.t.Fatal(err)
		}
		label := c.Address.String()
		if thing, _, found := strings.Cut(c.Kind, "_"); found {
			label = strings.TrimSpace(thing + " " + c.Name + " " + c.Key)
		}
		labels = append(labels, label)
		kinds[c.Kind]++
	}
	slices.Sort(labels)
	return slices.Compact(labels)
}

func differingLabels(a, b map[string]string) (labels []string) {
	both := maps.Clone(a)
	maps.Copy(both, b)
	for _, label := range slices.Sorted(maps.Keys(both)) {
		if a[label] != b[label] {
			labels = append(labels, label)
		}
	}
	return labels
}

// PAST2: Diff names exactly the things that look different after a restore, so it is empty if and only if a restore would
// change nothing that users can see.
func TestDiffIsWhatRestoreUndoes(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	slow.Sequential(t)
	for seed := range uint64(2) {
		testcluster.Subtest(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			cluster := testcluster.New(t, 1, func(s *message.Settings) { s.Companies = 2 })
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			u := &heapUser{t, ctx, cluster.Heap(), rand.New(rand.NewPCG(seed, 0))}
			testcluster.Must[message.Table](t)(u.heap.MakeNamespace(ctx, "live", message.Pager{Kind: message.PagerLive}))
			testcluster.Must[message.Table](t)(u.heap.MakeTable(ctx, message.Table{Name: "files", Key: "content", Types: []json.RawMessage{json.RawMessage(`"bytes"`)}}))
			snap := func() string { return testcluster.Must[client.CreatedSnapshot](t)(u.heap.Snap(ctx, "")).ID }
			kinds := map[string]int{}
			base, then := snap(), u.view()
			for round := range 60 {
				for range pickOne(u, 1, 1, 2, 15) {
					u.step()
				}
				latest, now := snap(), u.view()
				got := u.diff(base, latest, kinds)
				if len(got) == 0 {
					kinds["none"]++
				}
				restores := round%15 == 14
				if restores {
					testcluster.Must[client.Restored](t)(u.heap.Restore(ctx, base))
					then = u.view()
					if rest := u.diff(base, snap(), kinds); len(rest) > 0 {
						t.Fatalf("round %d: after the restore, Diff still reports %q", round, rest)
					}
				}
				if want := differingLabels(then, now); !slices.Equal(got, want) {
					t.Fatalf("round %d: Diff reports %q, and a restore undoes %q", round, got, want)
				}
				if !restores {
					base, then = latest, now
				}
			}
			for _, kind := range []string{"none", "allocated", "table_changed", "key_changed", "namespace_changed", "document_changed"} {
				if kinds[kind] == 0 {
					t.Errorf("no round tested %s: %v", kind, kinds)
				}
			}
			t.Log(kinds)
		})
	}
}

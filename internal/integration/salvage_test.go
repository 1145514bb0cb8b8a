package integration_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/snapshots/salvage"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// salvaged makes a snapshot from stopped nodes, and restores it in a new cluster. It returns that cluster's client, and the report
// as text.
func salvaged(t *testing.T, c *testcluster.Cluster, ids ...message.NodeID) (*client.Heap, string) {
	t.Helper()
	file, report, err := c.Salvage(ids...)
	check(t, err)
	text := ""
	for _, p := range report.Parts {
		text += fmt.Sprintf("%s: %s: %s\n", p.Name, p.State, p.Detail)
	}
	h := testcluster.New(t, 3).Heap()
	ok(h.Restore(t.Context(), ok(h.LoadSnapshot(t.Context(), bytes.NewReader(file), nil))(t).ID))(t)
	return h, text + strings.Join(report.Warnings, "\n")
}

func expectReport(t *testing.T, report string, want ...string) {
	t.Helper()
	for _, w := range want {
		if absent, negated := strings.CutPrefix(w, "!"); strings.Contains(report, absent) == negated {
			t.Errorf("want %q in the report:\n%s", w, report)
		}
	}
}

// fillKeys puts the keys k00 and following into a table.
func fillKeys(t *testing.T, h *client.Heap, table string, from, before int) {
	t.Helper()
	for i := from; i < before; i++ {
		check(t, tableStore(h, table).put(t.Context(), fmt.Sprintf("k%02d", i)))
	}
}

// expectKeys checks that a table has at least the first n keys of fillKeys, each once.
func expectKeys(t *testing.T, h *client.Heap, table string, n int) {
	t.Helper()
	keys := ok(tableStore(h, table).list(t.Context()))(t)
	for i := range n {
		key := fmt.Sprintf("k%02d", i)
		if _, err := h.TableGet(t.Context(), table, key); err != nil || len(keys) < n || keys[i] != key {
			t.Fatalf("%s of %s: %v; the table has %q", key, table, err, keys)
		}
	}
}

// filesOf returns the content and the time of everything in a directory.
func filesOf(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path) // a directory has none
		all[path] = ok(d.Info())(t).ModTime().String() + string(content)
		return err
	}))
	return all
}

// The only survivor led every company, so it has all acknowledged writes, although a power failure leaves the last ones only in its
// journal, and not marked as committed.
func TestSalvageOneOfThree(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), t.Context()
		h := c.Dial(0)
		makeTable(ctx, t, h, "t")
		c.Kill(2)
		fillKeys(t, h.Heap, "t", 0, 30)
		big := ok(h.Malloc(ctx, 30<<20))(t)
		ok(h.Write(ctx, []byte("last"), big.Address+30<<20-4))(t)
		named := ok(h.MallocNamed(ctx, 16, "config"))(t)
		ok(h.WriteRegister(ctx, 1, []byte("register")))(t)
		if _, _, err := c.Salvage(0); message.CodeOf(err) != message.Busy {
			t.Errorf("a running node: %v", err)
		}
		ok(h.Write(ctx, []byte("hello"), named.Address))(t)
		c.PowerOff(rand.New(rand.NewPCG(1, 0)), 0, 1)

		restored, report := salvaged(t, c, 0)
		expectReport(t, report, "company 1: may be stale", "intact replicas: 1 of 3", "registers: may be stale", "!missing:", "!damaged")
		expectKeys(t, restored, "t", 30)
		expectRegister(ctx, t, restored, 1, "register")
		if a := ok(restored.Named(ctx, "config"))(t); textAt(t, restored, a, 5) != "hello" || textAt(t, restored, big.Address+30<<20-4, 4) != "last" {
			t.Error("the allocations have other contents")
		}

		restored, report = salvaged(t, c, 2, 1) // the stale one first
		expectReport(t, report, "company 3: complete", "registers: complete", "!stale:")
		expectKeys(t, restored, "t", 30)
		expectRegister(ctx, t, restored, 1, "register")

		before := filesOf(t, c.Dir(0))
		ok(salvage.Write(io.Discard, []string{c.Dir(0), c.Dir(0)}, time.Now()))(t)
		if !maps.Equal(before, filesOf(t, c.Dir(0))) {
			t.Error("SALVAGE1: the directory has changed")
		}
		other := testcluster.New(t, 1)
		other.Stop(0)
		if _, err := salvage.Write(io.Discard, []string{c.Dir(0), other.Dir(0)}, time.Now()); err == nil || !strings.Contains(err.Error(), "one cluster") {
			t.Errorf("two clusters: %v", err)
		}
	})
}

// Every file is damaged in turn. With an intact directory beside it nothing may be lost, and alone it may lose only what it reports.
func TestSalvageDamagedFiles(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(2)), t.Context()
		h := c.Dial(0)
		makeTable(ctx, t, h, "t")
		a := ok(h.Malloc(ctx, 1<<16))(t)
		for range 100 { // enough for a Raft snapshot
			ok(h.Write(ctx, bytes.Repeat([]byte{1}, 1<<16), a.Address))(t)
		}
		time.Sleep(30 * time.Second)
		fillKeys(t, h.Heap, "t", 0, 20)
		for address := range uint64(10) {
			ok(h.WriteRegister(ctx, address, []byte("register")))(t)
		}
		time.Sleep(time.Second)
		c.Kill(0, 1, 2)
		want, _, err := c.Salvage(0, 1)
		check(t, err)
		files, snapshots := filesOf(t, c.Dir(0)), 0
		for _, path := range slices.Sorted(maps.Keys(files)) {
			content, _ := os.ReadFile(path)
			if len(content) == 0 || strings.HasSuffix(path, "cluster.json") {
				continue
			}
			if strings.HasSuffix(path, ".gbsnap") {
				snapshots++
			}
			flipped := bytes.Clone(content)
			flipped[min(len(content)/2, 1500)] ^= 0x10
			for how, damage := range map[string]func() error{
				"a flipped bit": func() error { return os.WriteFile(path, flipped, 0o600) },
				"removal":       func() error { return os.Remove(path) },
			} {
				check(t, damage())
				if file, _, err := c.Salvage(0, 1); err != nil || !sameData(t, file, want) {
					t.Errorf("%s of %s loses data that another node has (error %v)", how, path, err)
				}
				if file, report, err := c.Salvage(0); err != nil || len(report.Warnings) == 0 && !sameData(t, file, want) {
					t.Errorf("%s of %s loses data without a warning (error %v)", how, path, err)
				}
				check(t, os.WriteFile(path, content, 0o600))
			}
		}
		if snapshots == 0 {
			t.Error("no Raft snapshot was damaged")
		}
	})
}

// sameData reports whether two snapshot files differ at most in their manifests, which come last.
func sameData(t *testing.T, a, b []byte) bool {
	var chunks [2][]image.Name
	for i, file := range [][]byte{a, b} {
		r := ok(image.NewFileReader(bytes.NewReader(file)))(t)
		for {
			name, _, err := r.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			check(t, err)
			chunks[i] = append(chunks[i], name)
		}
	}
	return slices.Equal(chunks[0][:len(chunks[0])-1], chunks[1][:len(chunks[1])-1])
}

// separate starts a cluster in which company N has its only replica on node N-1, and all three nodes have the directory. A node
// that is stopped early therefore leaves one company stale, once copy has kept its files.
func separate(t *testing.T) (c *testcluster.Cluster, h *client.Conn, freeze func(message.NodeID) (thaw func())) {
	c = testcluster.New(t, 3, func(s *message.Settings) { s.Replicas = 1 })
	return c, c.Dial(0), func(id message.NodeID) func() {
		c.Kill(id)
		old := filepath.Join(t.TempDir(), "old")
		check(t, os.CopyFS(old, os.DirFS(c.Dir(id))))
		c.Ready(c.Restart(id))
		return func() { check(t, errors.Join(os.RemoveAll(c.Dir(id)), os.CopyFS(c.Dir(id), os.DirFS(old)))) }
	}
}

// steps sends the steps of transactions that write "new" at the start of allocations.
type steps struct {
	t *testing.T
	c *testcluster.Cluster
}

func (s steps) send(op message.Op, txn message.Txn, at message.Addr, other message.CompanyID) {
	s.t.Helper()
	m := message.New(op)
	m.Txn = txn
	m.Company, _ = at.Company()
	if op == message.PREPARE || op == message.CHANGE {
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.SetBytes, Address: at, Size: 3, Data: []byte("new")})
	}
	if op == message.PREPARE {
		m.Value = uint64(other)
	} else if op == message.CHANGE {
		m.Blocks = []message.Block{{Company: other}}
	}
	check(s.t, call(s.c.Nodes[message.NodeID(m.Company-1)], m).Err())
}

func TestSalvageTransactions(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, h, freeze := separate(t)
		ctx, s := t.Context(), steps{t, c}
		// Each transaction writes to company 1, its home, and to company 2 or 3. The files of company 2 are frozen halfway.
		cases := []struct {
			name                string
			company             message.CompanyID
			early               bool // it is prepared before the freeze
			decided, finished   bool
			wantHome, wantOther string
			txn                 message.Txn
			home, other         message.Addr
		}{
			{name: "only prepared", company: 3, wantHome: "old", wantOther: "old"},
			{name: "half committed", company: 3, decided: true, wantHome: "new", wantOther: "new"},
			{name: "forgotten by its home", company: 2, early: true, decided: true, finished: true, wantHome: "new", wantOther: "new"},
			{name: "missed", company: 2, decided: true, finished: true, wantHome: "new", wantOther: "old"},
		}
		for i := range cases {
			x := &cases[i]
			x.txn, x.home, x.other = message.Txn{Client: message.ClientID{1}, Seq: uint64(i + 1)}, mallocIn(t, c, 1, 8), mallocIn(t, c, x.company, 8)
			ok(h.Write(ctx, []byte("old"), x.home))(t)
			ok(h.Write(ctx, []byte("old"), x.other))(t)
		}
		for _, x := range cases {
			if x.early {
				s.send(message.PREPARE, x.txn, x.other, 1)
				s.send(message.CHANGE, x.txn, x.home, x.company)
			}
		}
		thaw := freeze(1)
		for _, x := range cases {
			if !x.early {
				s.send(message.PREPARE, x.txn, x.other, 1)
			}
			if x.decided && !x.early {
				s.send(message.CHANGE, x.txn, x.home, x.company)
			}
			if x.finished {
				s.send(message.COMMITPREPARED, x.txn, x.other, 0)
				s.send(message.FINISH, x.txn, x.home, 0)
			}
		}
		c.Kill(0, 1, 2)
		thaw()
		restored, report := salvaged(t, c, 0, 1, 2)
		expectReport(t, report, "company 1: complete", "company 2: may be stale", "company 2 lacks its part of at least 1 transaction ", "!aborted")
		for _, x := range cases {
			if home, other := textAt(t, restored, x.home, 3), textAt(t, restored, x.other, 3); home != x.wantHome || other != x.wantOther {
				t.Errorf("%s: the home has %q, and the other company %q", x.name, home, other)
			}
		}
		_, report = salvaged(t, c, 1, 2)
		expectReport(t, report, "company 1: missing", "company 3: aborted 2 prepared transactions")
	})
}

// All slots of company 1 move to company 2, and one of the parties survives from before that.
func TestSalvageAfterAMove(t *testing.T) {
	slow.Thorough(t)
	for _, x := range []struct {
		name      string
		stale     []message.NodeID
		survivors []message.NodeID
		want      string
	}{
		{"the source", []message.NodeID{0}, []message.NodeID{0, 1, 2}, "!missed a move"},
		{"source and target", []message.NodeID{0, 1}, []message.NodeID{0, 1, 2}, "company 2 has missed a move of keys of t"},
		{"the directory", []message.NodeID{0, 2}, []message.NodeID{0, 1, 2}, "the directory is damaged"},
	} {
		testcluster.Subtest(t, x.name, func(t *testing.T) {
			c, h, freeze := separate(t)
			ctx := t.Context()
			makeTable(ctx, t, h, "t")
			fillKeys(t, h.Heap, "t", 0, 40)
			var thaws []func()
			for _, id := range x.stale {
				thaws = append(thaws, freeze(id))
			}
			check(t, h.MoveSlots(ctx, "t", ok(h.Decided(ctx))(t).Table("t").SlotsOf(1), 2))
			c.Kill(0, 1, 2)
			for _, thaw := range thaws {
				thaw()
			}
			if x.name == "the directory" {
				for _, path := range ok(filepath.Glob(filepath.Join(c.Dir(1), "raft/*/*/tandb/node-0-*/*.log")))(t) {
					check(t, os.Remove(path))
				}
			}
			restored, report := salvaged(t, c, x.survivors...)
			expectReport(t, report, x.want)
			expectKeys(t, restored, "t", 40)
			table := ok(restored.Decided(ctx))(t).Table("t")
			if len(table.SlotsOf(1)) != 0 {
				t.Errorf("the move was undone: %+v", table)
			}
			check(t, restored.MoveSlots(ctx, "t", table.SlotsOf(2), 3))
			expectKeys(t, restored, "t", 40)
		})
	}
}

// Company 1 survives from before a name was given to an allocation in company 2, and before a spanning allocation was made.
func TestSalvageNamesAndSpanningAllocations(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, h, freeze := separate(t)
		ctx := t.Context()
		first, second, third := mallocIn(t, c, 1, 8), mallocIn(t, c, 2, 8), mallocIn(t, c, 1, 8)
		check(t, errors.Join(h.Name(ctx, "reused", first), h.Name(ctx, "removed", third)))
		thaw := freeze(0)
		check(t, errors.Join(h.Unname(ctx, "reused"), h.Unname(ctx, "removed"), h.Name(ctx, "reused", second)))
		big := ok(h.Malloc(ctx, 150<<20))(t)
		c.Kill(0, 1, 2)
		thaw()
		file, report, err := c.Salvage(0, 1, 2)
		check(t, err)
		want := "freed the blocks of 1 allocation"
		if big.Blocks[0].Company != 1 {
			want = "have lost blocks, which cannot be read: " + big.Address.String()
		}
		expectReport(t, strings.Join(report.Warnings, "\n"), want, "two allocations have the name reused")
		restored := testcluster.New(t, 3, func(s *message.Settings) { s.Replicas = 1 }).Heap()
		ok(restored.Restore(ctx, ok(restored.LoadSnapshot(ctx, bytes.NewReader(file), nil))(t).ID))(t)
		if a, b := ok(restored.Named(ctx, "reused"))(t), ok(restored.Named(ctx, "removed"))(t); a != second || b != third {
			t.Errorf("the names refer to %s and %s, want %s and %s", a, b, second, third)
		}
	})
}

// The directory has no majority when company 1 receives a named allocation, so the name is still pending when the last node stops.
func TestSalvageLetsAPendingNameBeRetried(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, _, _ := separate(t)
		m := message.New(message.MALLOC)
		m.Company, m.Size, m.Data, m.Client, m.Seq = 1, 8, []byte("late"), message.ClientID{1}, 1
		c.Kill(1, 2)
		time.Sleep(5 * time.Second) // a leader of the directory would log the claim, and salvage would use that entry
		if a := call(c.Nodes[0], m); a.Status == message.Done {
			t.Fatal("the name was confirmed without the directory")
		}
		c.Kill(0)
		restored, _ := salvaged(t, c, 0, 1, 2)
		if all := ok(restored.Table(t.Context(), 0, 10))(t); len(all) != 0 {
			t.Fatalf("the unconfirmed allocation was restored: %+v", all)
		}
		a := ok(restored.RPC.Forward(t.Context(), 1, m))(t)
		check(t, a.Err())
		if got := ok(restored.Named(t.Context(), "late"))(t); got != a.Address {
			t.Errorf("the name refers to %s, but the retry allocated %s", got, a.Address)
		}
	})
}

// Node 2 stops before a restore. Its replicas are of the old generation, and must not be used even if they have more entries.
func TestSalvageAfterARestore(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), t.Context()
		h := c.Dial(0)
		makeTable(ctx, t, h, "t")
		fillKeys(t, h.Heap, "t", 0, 10)
		id := ok(h.Snap(ctx, ""))(t).ID
		fillKeys(t, h.Heap, "t", 10, 60)
		c.Kill(2)
		ok(h.Restore(ctx, id))(t)
		c.Kill(0, 1)
		for _, unstarted := range []bool{false, true} {
			if unstarted { // as if the node had stopped before it started its new replicas
				for _, path := range ok(filepath.Glob(filepath.Join(c.Dir(0), "raft/*/*/*/*-????????*-*")))(t) {
					check(t, os.RemoveAll(path))
				}
			}
			restored, report := salvaged(t, c, 2, 0)
			if keys := ok(tableStore(restored, "t").list(ctx))(t); len(keys) != 10 {
				t.Errorf("the table has %d keys, want 10; the report is\n%s", len(keys), report)
			}
		}
	})
}

// mallocIn allocates in one company of a cluster from separate.
func mallocIn(t *testing.T, c *testcluster.Cluster, company message.CompanyID, size uint64) message.Addr {
	m := message.New(message.MALLOC)
	m.Company, m.Size = company, size
	a := call(c.Nodes[message.NodeID(company-1)], m)
	check(t, a.Err())
	return a.Address
}

func textAt(t *testing.T, h *client.Heap, a message.Addr, size int) string {
	t.Helper()
	b := make([]byte, size)
	check(t, h.ReadAt(t.Context(), b, a))
	return string(b)
}

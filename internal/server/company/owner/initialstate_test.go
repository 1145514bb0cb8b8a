package owner

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
	"github.com/lni/vfs"

	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// InitialState makes seqMachine an initialStateSource.
func (n *seqMachine) InitialState() io.WriterTo {
	s := image(make([]byte, 8))
	for _, seq := range n.seqs {
		s = binary.LittleEndian.AppendUint64(s, seq)
	}
	return s
}

// successorAssignment returns the assignment of the founder of company 1's next generation.
func successorAssignment() Assignment {
	return Assignment{Company: 1, Generation: 1, Replica: 2, Voting: true, Founders: []message.Founder{{Node: 0, Replica: 2, From: 1}}, HasInitialState: true}
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// recoverCompany starts the next generation of company 1 as a node would. It saves the old replica's state as an initial state,
// drops that replica and starts the new one. It skips the steps that an earlier call has completed.
func recoverCompany(t testing.TB, cfg Config) (*Host, *Replica, *seqMachine, error) {
	h, err := Open(cfg)
	if err != nil {
		return nil, nil, nil, err
	}
	fail := func(err error) (*Host, *Replica, *seqMachine, error) {
		h.Close()
		return nil, nil, nil, err
	}
	kept, removed := h.StoredReplicas()[1], filepath.Join(cfg.Dir, "removed") // stands in for the record in the node's identity file
	if _, gone := h.disk.fs.Stat(removed); gone != nil {
		old, err := h.Start(Assignment{Company: 1, Replica: 1, Voting: true}, &seqMachine{})
		if err != nil {
			return fail(err)
		}
		awaitCaughtUp(t, old)
		if err := h.WriteInitialState(1, 2); err != nil {
			return fail(err)
		}
		if err := h.saveInitialState(&machine{id: 1}, removed, image("x")); err != nil {
			return fail(err)
		}
	}
	if kept != 2 {
		if err := h.Drop(testContext(t), 1, 0, 1); err != nil {
			return fail(err)
		}
	}
	assignment, state := successorAssignment(), &seqMachine{}
	if kept == 2 {
		assignment.Founders, assignment.HasInitialState = nil, h.HasInitialState(1, 2)
	}
	r, err := h.Start(assignment, state)
	if err != nil {
		return fail(err)
	}
	return h, r, state, nil
}

// A new generation has the survivor's state and higher terms. That also holds after restarts from the initial state, and from the
// snapshot that replaces the initial state.
func TestNewGenerationKeepsState(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := singleNodeConfig(memdir.New(t))
		h, r, _, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		awaitCaughtUp(t, r)
		for seq := uint64(1); seq <= 20; seq++ {
			if code := propose(r, seq, 10); code != message.Done {
				t.Fatal(code)
			}
		}
		_, before, _ := r.Leader()
		told := r.Status().Applied
		h.Close()
		var want []uint64
		for seq := uint64(1); seq <= 20; seq++ {
			want = append(want, seq)
		}
		for life := range uint64(4) {
			h, r, state, err := recoverCompany(t, cfg)
			if err != nil {
				t.Fatal(err)
			}
			awaitCaughtUp(t, r)
			if _, term, _ := r.Leader(); term <= before || term>>32 != 1 {
				t.Errorf("it begins anew in term %d, after %d", term, before)
			}
			r.View(func(Machine) {
				if got := state.seqs; !slices.Equal(withoutZeros(got), want) {
					t.Errorf("life %d has %v, want %v", life, got, want)
				}
			})
			if code := propose(r, 100+life, 10); code != message.Done {
				t.Fatal(code)
			}
			want = append(want, 100+life)
			r.View(func(Machine) {
				if state.Index() <= told {
					t.Errorf("it goes on at index %d, after %d", state.Index(), told)
				}
			})
			told = max(told, r.Status().Applied)
			if life == 2 {
				if err := r.Seal(testContext(t)); err != nil {
					t.Fatal(err)
				}
				log, err := h.nh.GetLogReader(r.shard())
				if err != nil {
					t.Fatal(err)
				}
				if first, _ := log.GetRange(); first <= 1 {
					t.Errorf("the log begins at %d, and who joined would replay it", first)
				}
				if err := h.RemoveInitialState(1, 2); err != nil || h.HasInitialState(1, 2) {
					t.Fatal("the initial state is still there", err)
				}
			}
			h.Close()
		}
	})
}

// withoutZeros returns seqs without the sequence number 0.
func withoutZeros(seqs []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(seqs), func(s uint64) bool { return s == 0 })
}

// hookFS calls a hook before each operation that changes or syncs a directory.
type hookFS struct {
	vfs.FS
	at func()
}

func (c *hookFS) Create(name string) (vfs.File, error) {
	c.at()
	return c.FS.Create(name)
}

func (c *hookFS) Rename(from, to string) error {
	c.at()
	return c.FS.Rename(from, to)
}

func (c *hookFS) RemoveAll(name string) error {
	c.at()
	return c.FS.RemoveAll(name)
}

func (c *hookFS) OpenDir(name string) (vfs.File, error) {
	c.at()
	return c.FS.OpenDir(name)
}

// A missing or corrupt initial state is never treated as an empty state. A partly written one has only its temporary name.
func TestDamagedInitialState(t *testing.T) {
	dir := memdir.New(t)
	h, err := Open(singleNodeConfig(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	for name, content := range map[string][]byte{"seed-1-2.tmp": make([]byte, 16), "seed-1-2": make([]byte, 13)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := h.Start(successorAssignment(), &seqMachine{})
		if message.CodeOf(err) != message.Corrupt {
			t.Errorf("with %s: %v", name, err)
		}
	}
	if _, ok := h.StoredReplicas()[1]; ok || h.Replica(1) != nil {
		t.Error("it has begun")
	}
	if err := errors.Join(h.RemoveInitialState(1, 2), h.RemoveInitialState(1, 2)); err != nil || h.HasInitialState(1, 2) {
		t.Error("removed twice", err)
	}
}

// A replica that has started but not yet loaded its snapshot has an empty state, so no initial state may be taken from it.
func TestNoInitialStateBeforeTheSnapshotIsLoaded(t *testing.T) {
	c := &machine{id: 1, state: &seqMachine{}}
	tail := func(uint64) (uint64, []pb.Entry) { return 21, nil }
	if _, err := c.retire(tail); message.CodeOf(err) != message.Busy || c.retired {
		t.Errorf("with entries 1 to 20 in a snapshot that is not loaded: %v", err)
	}
	c.applied.Store(20)
	if _, err := c.retire(tail); err != nil || !c.retired {
		t.Errorf("when it is loaded: %v", err)
	}

	cfg := singleNodeConfig(memdir.New(t))
	h, r, _, err := openSingleNode(cfg)
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	var want []uint64
	for seq := uint64(1); seq <= 20; seq++ {
		if code := propose(r, seq, 10); code != message.Done {
			t.Fatal(code)
		}
		want = append(want, seq)
	}
	if err := r.Seal(testContext(t)); err != nil {
		t.Fatal(err)
	}
	h.Close()
	if h, _, _, err = openSingleNode(cfg); err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	for ctx := testContext(t); ; {
		if err = h.WriteInitialState(1, 2); err == nil || ctx.Err() != nil {
			break
		}
		time.Sleep(time.Millisecond)
	}
	assignment, state := successorAssignment(), &seqMachine{}
	if err != nil || h.loadInitialState(assignment, state) != nil || !slices.Equal(withoutZeros(state.seqs), want) {
		t.Errorf("the initial state has %v, %v; want %v", state.seqs, err, want)
	}
}

// The state never sees a change of membership, so its index is below that of a snapshot which ends with one. That is no gap.
func TestInitialStateFromASnapshotThatEndsWithAMembershipChange(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("restart %t: %v", restart, err)
				}
			}
			ctx, cfg := testContext(t), singleNodeConfig(memdir.New(t))
			h, r, _, err := openSingleNode(cfg)
			must(err)
			defer func() { h.Close() }()
			awaitCaughtUp(t, r)
			must(r.syncRequest(ctx, func(ctx context.Context) error {
				members, err := h.nh.SyncGetShardMembership(ctx, r.shard())
				if err != nil {
					return err
				}
				return h.nh.SyncRequestAddReplica(ctx, r.shard(), 5, target(testCluster, 1, 1), members.ConfigChangeID) // it never starts, so no entry follows
			}))
			must(r.Seal(ctx))
			if restart {
				h.Close()
				h, _, _, err = openSingleNode(cfg)
				must(err)
			}
			time.Sleep(time.Second)
			must(h.WriteInitialState(1, 6))
		})
	}
}

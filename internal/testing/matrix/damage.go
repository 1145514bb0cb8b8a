package matrix

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// damageSnapshots flips a bit in each of a node's files of snapshot chunks. A check must repair them from the other copies.
func damageSnapshots(r *run) {
	r.snapshot()
	resume := r.load.Pause()
	defer resume()
	r.awaitHealth()

	id := r.running()[0]
	r.fault("damage the snapshots of node %s", id)
	r.Kill(id)
	pattern := filepath.Join(r.Dir(id), "snapshots", "*.blob")
	for _, path := range testcluster.Must[[]string](r.T)(filepath.Glob(pattern)) {
		data := testcluster.Must[[]byte](r.T)(os.ReadFile(path))
		if len(data) > 0 {
			data[r.dice.IntN(len(data))] ^= 1
			r.await("write "+path, func(context.Context) error { return os.WriteFile(path, data, 0o600) })
		}
	}

	r.restart(id)
	r.awaitHealth()
	for id := range r.snapshotCopies() {
		r.operate("repair snapshot "+id[:8], func(ctx context.Context) error {
			_, err := r.admin.CheckSnapshot(ctx, id)
			return unlessMissing(err)
		})
	}
}

// fileDamage is a way to damage a file.
type fileDamage string

const (
	flipFile     fileDamage = "flip a bit in"
	truncateFile fileDamage = "truncate"
	removeFile   fileDamage = "remove"
)

// A node that refuses to start must say what is wrong, and what to do.
var (
	refusalCause  = regexp.MustCompile(`damaged|corrupt|missing|has lost`)
	refusalRemedy = regexp.MustCompile(`revive \S+ --wipe|remove it`)
)

// damageSomeFiles damages files of a few random kinds, one after another.
func damageSomeFiles(r *run) {
	r.snapshot()
	for range 3 {
		id := r.running()[0]
		existing := FilesByKind(r.Dir(id))
		kinds := slices.DeleteFunc(FileKinds(), func(k FileKind) bool { return len(existing[k.Pattern]) == 0 })
		r.damageFile(id, oneOf(r.dice, kinds...), oneOf(r.dice, flipFile, truncateFile, removeFile))
	}
}

// DamageOf returns the operation that damages a file of one kind in every way.
func DamageOf(kind FileKind) Operation {
	perform := func(r *run) {
		for _, how := range []fileDamage{flipFile, truncateFile, removeFile} {
			r.snapshot() // which also appends to several logs at once, so that the nodes use their journals
			id := r.nodeWithFile(kind)
			if !r.damageFile(id, kind, how) {
				r.fail(history.Idle, "node %s has no file %s", id, kind.Pattern)
			}
		}
	}
	return Operation{
		Name:    "damaged " + kind.Pattern,
		perform: outage(perform),
		options: []testcluster.Option{shortLogs},
		small:   true,
	}
}

// nodeWithFile waits until some node has compacted a log, and has a file of a kind or will write one when it stops.
func (r *run) nodeWithFile(kind FileKind) (id message.NodeID) {
	r.await("wait for a file "+kind.Pattern, func(ctx context.Context) error {
		// Writes with receipts make a node compact a log, which in turn makes it write its receipts.
		ctx, _ = client.WithReceipts(ctx)
		if _, err := r.admin.WriteAt(ctx, r.archive.data[:1], r.archive.address); err != nil {
			return err
		}
		for _, id = range r.running() {
			files := FilesByKind(r.Dir(id))
			// A node that has just been wiped has receipts and Raft snapshots from other nodes, before it compacts a log itself.
			hasCompacted := len(files["receipts/*.sst"]) > 0 && len(files[ownSnapshotFiles]) > 0
			if hasCompacted && (!kind.afterCrash || len(files[kind.Pattern]) > 0) {
				return nil
			}
		}
		return errors.New("no node has one")
	})
	return id
}

// damageFile stops a node, damages one of its files of a kind, and starts it again. The node must repair itself, or refuse to start
// and be wiped. It must then have all of its snapshots and receipts. The result is false if the node had no such file.
func (r *run) damageFile(id message.NodeID, kind FileKind, how fileDamage) (found bool) {
	r.collectReceipt()
	r.awaitCopies()
	r.ExpectDamage(id)
	if kind.afterCrash {
		r.Kill(id)
	} else {
		r.stopGracefully(id)
	}

	files := FilesByKind(r.Dir(id))
	if unknown := files[""]; len(unknown) > 0 {
		r.fail(history.Defect, "the files %q are of no known kind; add it to FileKinds", unknown)
	}
	if len(files[kind.Pattern]) == 0 {
		r.restart(id)
		return false
	}
	path := oneOf(r.dice, files[kind.Pattern]...)
	r.fault("stop node %s, and %s its file %s", id, how, strings.TrimPrefix(path, r.Dir(id)+"/"))
	if err := r.applyDamage(path, how); err != nil {
		r.T.Fatal(err)
	}

	if refusal := r.startOrRefuse(id); refusal != nil {
		r.note("node %s refuses to start: %v", id, refusal)
		if !kind.essential {
			r.fail(history.Defect, "node %s must not need %s, but refuses to start: %v", id, path, refusal)
		} else if text := refusal.Error(); !refusalCause.MatchString(text) || !refusalRemedy.MatchString(text) {
			r.fail(history.Defect, "node %s does not name the cause and the remedy after damage to %s: %v", id, path, refusal)
		}
		r.collectReceipt() // the other nodes keep serving
		r.operate("replace the disk of node "+id.String(), func(ctx context.Context) error { return r.Wipe(ctx, id) })
		r.restart(id)
	}

	if kind.isScrubbed() {
		r.expectRepair()
	}
	r.awaitCopies()
	r.expectReceiptsOn(id)
	return true
}

// applyDamage damages a file. Only a removal changes an empty one.
func (r *run) applyDamage(path string, how fileDamage) error {
	if how == removeFile {
		return os.Remove(path)
	}
	data, err := os.ReadFile(path)
	if err != nil || len(data) == 0 {
		return err
	}
	at := r.dice.IntN(len(data))
	r.note("at byte %d of %d", at, len(data))
	if how == truncateFile {
		return os.Truncate(path, int64(at))
	}
	data[at] ^= 1 << r.dice.IntN(8)
	return os.WriteFile(path, data, 0o600)
}

// startOrRefuse starts a node, and waits until it is ready. It returns the reason if the node refuses, and leaves it stopped.
func (r *run) startOrRefuse(id message.NodeID) (refusal error) {
	if err := r.TryRestart(id); err != nil {
		return err
	}
	r.truth.started(r.Nodes[id])
	r.inject()
	r.await("wait for node "+id.String(), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err := r.Nodes[id].Ready(ctx)
		select {
		case refusal = <-r.Nodes[id].Failed():
			return nil
		default:
			return err
		}
	})
	if refusal != nil {
		r.Kill(id)
	}
	return refusal
}

// expectReceiptsOn checks that a node gives the same proof of each receipt of its companies as their other owners do.
func (r *run) expectReceiptsOn(id message.NodeID) {
	for _, leaf := range r.archive.receipts {
		r.await(fmt.Sprintf("prove receipt %s on node %s", leaf, id), func(ctx context.Context) error {
			owners := r.owners(r.directory().Company(leaf.Company))
			if !slices.Contains(owners, id) {
				return nil
			}
			proofs := map[string]bool{}
			for _, owner := range owners {
				m := message.New(message.PROVE)
				m.Company = leaf.Company
				message.Set(m, message.TreeRequest{Generation: leaf.Generation, Size: leaf.Number + 1, Leaf: leaf.Number})
				a, err := r.Nodes[id].Heap().Ask(ctx, owner, m)
				if err != nil {
					return err
				}
				proofs[string(a.Data)] = true
			}
			if len(proofs) > 1 {
				r.fail(history.Diverged, "the owners have different proofs of receipt %s", leaf)
			}
			return nil
		})
	}
}

// lie injects each Byzantine fault into one replica of signed registers, and checks that no other replica is accused.
func lie(r *run) {
	id := r.running()[0]
	for _, how := range shuffled(r.dice, []faults.Lie{faults.Old, faults.Other, faults.Split, faults.Silent}) {
		r.fault("node %s lies: %s", id, how)
		r.view(id).Lie = how // the node's injected faults, which pass puts into effect
		r.pass(time.Second)
	}

	r.endFaults()
	time.Sleep(detection) // the time that the cluster may take to notice a fault
	r.operate("forgive it", func(ctx context.Context) error {
		_, err := r.admin.Forgive(ctx, id)
		// The liar has been forgiven, so any node that is still accused is innocent.
		if liars, _ := r.admin.Liars(ctx); len(liars) > 0 {
			return fmt.Errorf("node %s is accused: %s", liars[0].Node, liars[0].What)
		}
		return err
	})
}

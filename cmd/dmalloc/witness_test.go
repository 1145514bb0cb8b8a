package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

const watched = "5f3a0123456789ab"

// books are the receipts of a cluster with one node and one company.
type books struct {
	t      *testing.T
	key    *translog.Key
	edge   translog.Edge
	hashes []translog.Hash
	leaves [][]byte
}

func newBooks(t *testing.T, notes ...string) *books {
	key, err := translog.NewKey(translog.NodeName(watched, 0), make([]byte, translog.SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	b := &books{t: t, key: key}
	b.add(notes...)
	return b
}

func (b *books) origin() translog.Origin { return translog.Origin{Cluster: watched, Company: 1} }

func (b *books) add(notes ...string) {
	for _, n := range notes {
		text := (&translog.Leaf{Origin: b.origin(), Op: message.WRITE, Data: translog.HashOf([]byte(n))}).AppendText(nil)
		b.leaves = append(b.leaves, text)
		b.hashes = append(b.hashes, b.edge.Append(translog.HashOf(text))...)
	}
}

func (b *books) ReadHashes(indexes []int64) (hashes []translog.Hash, err error) {
	for _, i := range indexes {
		hashes = append(hashes, b.hashes[i])
	}
	return hashes, nil
}

func (b *books) Directory(context.Context) (*message.Directory, error) {
	return &message.Directory{Companies: []message.Company{{ID: 0}, {ID: 1}}}, nil
}

func (b *books) Keys(context.Context) ([]byte, error) {
	return (&translog.Keys{Cluster: watched, Majority: 1, Public: []string{b.key.Public()}}).Text(), nil
}

func (b *books) Checkpoint(_ context.Context, c message.CompanyID) ([]byte, error) {
	if c != 1 {
		return nil, message.Errorf(message.Missing, "company %s has no receipts", c)
	}
	return translog.Sign(b.edge.Checkpoint(b.origin()), b.key)
}

func (b *books) Leaf(_ context.Context, _ message.CompanyID, _ uint64, size, index int64) ([]byte, tlog.RecordProof, error) {
	p, err := tlog.ProveRecord(size, index, b)
	return b.leaves[index], p, err
}

func (b *books) Continues(_ context.Context, _ message.CompanyID, _ uint64, size, old int64) (tlog.TreeProof, error) {
	return tlog.ProveTree(size, old, b)
}

// A witness that is started again and again notices a history that was changed in between, and keeps the evidence.
func TestWitnessRemembers(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "seen.txt")
	visit := func(b *books) (w *witnessRunner, good bool) {
		t.Helper()
		w = &witnessRunner{file: file, output: "table", timeout: time.Minute}
		unlock, err := w.open("")
		if err != nil {
			t.Fatal(err)
		}
		defer unlock()
		w.heap = b
		if err := w.begin(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if _, err := new(witnessRunner{file: file}).open(""); err == nil || !strings.Contains(err.Error(), "another witness") {
			t.Errorf("two witnesses share a file: %v", err)
		}
		return w, w.round(t.Context())
	}
	honest := newBooks(t, "a", "b", "c")
	if _, good := visit(honest); !good {
		t.Fatal("the first time")
	}
	honest.add("d", "e")
	w, good := visit(honest)
	if last, _ := w.witness.Last(1); !good || last.Size != 5 {
		t.Fatalf("the second time: %v", last)
	}
	receipt := filepath.Join(t.TempDir(), "b.tlog-proof")
	c := honest.edge.Checkpoint(honest.origin())
	signed, _ := honest.Checkpoint(t.Context(), 1)
	p, err := translog.Prove(honest.leaves[1], 1, c, signed, honest)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(receipt, p.Text(), 0o600); err != nil {
		t.Fatal(err)
	}
	if honest.add("f"); !w.compare(t.Context(), receipt) || w.forks != 0 {
		t.Error("a receipt of the same history")
	}

	w, good = visit(newBooks(t, "a", "B", "c", "d", "e", "f"))
	if good || w.forks != 1 {
		t.Error("a changed history was not noticed")
	}
	evidence, err := os.ReadFile(file + ".company-1.fork")
	if err != nil || bytes.Count(evidence, []byte("— "+translog.NodeName(watched, 0))) != 2 || !bytes.Contains(evidence, []byte("/1/0\n5\n")) {
		t.Errorf("the evidence: %v\n%s", err, evidence)
	}
	if err := os.WriteFile(file, []byte("dmalloc witness 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := new(witnessRunner{file: file}).open(""); err == nil || !strings.Contains(err.Error(), "truncated") {
		t.Errorf("a file that was cut off: %v", err)
	}
}

// noDirectory is a cluster whose directory does not answer.
type noDirectory struct{ *books }

func (noDirectory) Directory(ctx context.Context) (*message.Directory, error) {
	<-ctx.Done()
	return nil, message.Errorf(message.Unavailable, "the directory has no leader")
}

// printedBy returns what f writes to standard output and standard error. The test must not be parallel.
func printedBy(t *testing.T, f func()) string {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	stdout, stderr := os.Stdout, os.Stderr
	defer func() { os.Stdout, os.Stderr = stdout, stderr }()
	os.Stdout, os.Stderr = file, file
	f()

	text, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestWitnessReportsAnUnavailableDirectory(t *testing.T) {
	for _, output := range []string{"table", "json"} {
		synctest.Test(t, func(t *testing.T) {
			w := &witnessRunner{output: output, timeout: time.Second, heap: noDirectory{}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			var good bool
			text := printedBy(t, func() { good = w.round(ctx) })
			if good || ctx.Err() != nil || !strings.Contains(text, "the directory has no leader") {
				t.Errorf("round = %v and printed %q as %s, want false and the reason within --timeout", good, text, output)
			}
		})
	}
}

func TestWitnessClaimsOnlyEvidenceThatItSaved(t *testing.T) {
	dir := t.TempDir()
	w := &witnessRunner{file: filepath.Join(dir, "seen.txt"), output: "table", timeout: time.Minute, heap: newBooks(t, "a")}
	if err := w.begin(t.Context(), ""); err != nil || !w.round(t.Context()) {
		t.Fatalf("the first round failed (%v), want it to sign", err)
	}

	for _, x := range []struct {
		name, state, leaf string
		saved             bool
	}{
		{"the first fork", "seen.txt", "b", true},
		{"the same fork again", "seen.txt", "b", true},
		{"another fork", "seen.txt", "c", false},
		{"a file that cannot be written", "missing/seen.txt", "b", false},
	} {
		w.file = filepath.Join(dir, x.state)
		w.heap = newBooks(t, x.leaf)
		text := printedBy(t, func() { w.round(t.Context()) })
		if saved := strings.Contains(text, "are saved"); saved != x.saved || !strings.Contains(text, "Conflicting checkpoint") {
			t.Errorf("%s: the witness says that it is saved: %v, want %v and the evidence:\n%s", x.name, saved, x.saved, text)
		}
	}
}

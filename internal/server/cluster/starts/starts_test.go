package starts

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"dmalloc/internal/core/cluster/rollback"
	"dmalloc/message"
)

func open(t *testing.T, dir string, boot uint64) *Record {
	t.Helper()
	r, err := Open(dir, boot)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// flush saves what Run would save in the background.
func flush(t *testing.T, r *Record) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r.Run(ctx, func(err error) { t.Error(err) })
}

var (
	original = rollback.History{{Boot: 2, ID: 1}, {Boot: 3, ID: 1}}
	copied   = rollback.History{{Boot: 2, ID: 1}, {Boot: 3, ID: 2}, {Boot: 4, ID: 2}}
)

// STARTS1, STARTS2
func TestStartsSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	before := open(t, dir, 2).Own()
	r := open(t, dir, 3)
	if len(r.Own()) != 2 || r.Own().Outdated(before) {
		t.Errorf("the history %v does not continue %v", r.Own(), before)
	}
	if r.Judge(1, 0, original) {
		t.Error("an unknown peer is outdated")
	}
	r.NoteVote()
	flush(t, r)

	r = open(t, dir, 4)
	if !r.Own()[1].Voted {
		t.Errorf("the history %v lacks the vote", r.Own())
	}
	if !r.Judge(1, 0, copied) || r.Seen(1, 0) != original.Last() {
		t.Error("the peer's copy is accepted")
	}
	if r.Judge(1, 1, rollback.History{{Boot: 1}}) || r.Seen(1, 1).Boot != 1 {
		t.Error("the peer is refused after a wipe")
	}
}

// STARTS3: a damaged history must not be believed, because it would make intact files look like an old copy.
func TestDamagedFileIsIgnored(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, File)
	want := open(t, dir, 2).Own()
	intact, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range intact {
		damaged := append([]byte(nil), intact...)
		damaged[i] ^= 1
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := read(path).Own; got != nil {
			t.Errorf("with byte %d damaged, the history %v is read as %v", i, want, got)
		}
	}
	if open(t, dir, 3).Own().Outdated(want) {
		t.Error("the node is outdated after the damage")
	}
}

// STARTS4
func TestBarredFilesDoNotOpen(t *testing.T) {
	dir := t.TempDir()
	const why = "an <older> copy"
	if err := open(t, dir, 1).Bar(errors.New(why)); err != nil {
		t.Fatal(err)
	}
	for boot := uint64(2); boot < 4; boot++ {
		if _, err := Open(dir, boot); message.CodeOf(err) != message.Corrupt || err.Error() != why {
			t.Errorf("start %d: got %v", boot, err)
		}
	}
}

package integration_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/snapshots/salvage"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// checkFoundBy checks that a node has had one case of damage, and what has found it.
func (a *repairFixture) checkFoundBy(id message.NodeID, by message.Finder) {
	a.t.Helper()
	if found := a.awaitCase(id, 1, message.Reloaded); found.FoundBy != by {
		a.t.Errorf("node %s has found its damage by a %s, not by a %s", id, found.FoundBy, by)
	}
}

// checkSnapshot checks that a snapshot has the text.
func (a *repairFixture) checkSnapshot(id string) {
	a.t.Helper()
	got := make([]byte, len(accountText))
	check(a.t, ok(a.conn.Past(a.t.Context(), id))(a.t).ReadAt(got, a.address))
	if string(got) != accountText {
		a.t.Errorf("the snapshot has %q, want %q", got, accountText)
	}
}

// A snapshot right after a flip succeeds, even if it needs the damaged owner for a majority.
func TestSnapshotOfADamagedOwner(t *testing.T) {
	for name, stopped := range map[string]bool{"the others are a majority": false, "another owner is down": true} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				a := newRepairFixture(t, 3)
				damaged := a.leader(1)
				if stopped {
					other, _ := a.followers()
					a.Stop(other)
				}
				a.conn = a.Dial(damaged)
				a.FlipByte(damaged, a.address+8)

				a.checkSnapshot(ok(a.conn.Snap(t.Context(), ""))(t).ID)
				a.checkFoundBy(damaged, message.FoundBySnapshot)
			})
		})
	}
}

// The snapshot that undoes a restore is a cut like any other.
func TestRestoreOnADamagedOwner(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newRepairFixture(t, 1)
		id := ok(a.conn.Snap(t.Context(), ""))(t).ID
		a.FlipByte(0, a.address+8)

		a.checkSnapshot(ok(a.conn.Restore(t.Context(), id))(t).Undo.ID)
		a.checkServed()
		a.checkFoundBy(0, message.FoundBySnapshot)
	})
}

// KEYVIEWS4
func TestExportFromADamagedLeader(t *testing.T) {
	for _, target := range []company.FlipTarget{company.FlipValue, company.FlipKey} {
		t.Run(string(target), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				a, ctx := newRepairFixture(t, 3), t.Context()
				ok(a.conn.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}))(t)
				ok(a.conn.TablePut(ctx, "t", "key", []byte(`"value"`), client.AnyVersion))(t)
				var want, got bytes.Buffer
				ok(a.conn.ExportTable(ctx, "t", &want, client.ExportOptions{}))(t)

				leader := a.leader(1)
				a.ExpectDamage(leader)
				check(t, a.Replica(leader, 1).Alter(func(m owner.Machine) { m.(*owner.Heap).FlipIn(target, 0) }))
				ok(a.conn.ExportTable(ctx, "t", &got, client.ExportOptions{}))(t)
				if got.String() != want.String() {
					t.Errorf("exported %q, want %q", got.String(), want.String())
				}
				a.awaitCase(leader, 1, message.Reloaded)
			})
		})
	}
}

// damagingWriter acts as if the code that calls it had met damage.
type damagingWriter struct{}

func (damagingWriter) Write([]byte) (int, error) {
	integrity.Fail("the index of keys")
	return 0, nil
}

func TestSalvageReportsDamageInItsOwnMemory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newRepairFixture(t, 1)
		a.Stop(0)
		_, _, err := a.Salvage(0) // also stores the cluster's settings in the directory
		check(t, err)
		_, err = salvage.Write(damagingWriter{}, []string{a.Dir(0)}, time.Now())
		if message.CodeOf(err) != message.Broken || !strings.Contains(err.Error(), "the data directories are not affected") {
			t.Errorf("the salvage returned %v", err)
		}
	})
}

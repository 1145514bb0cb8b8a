package integration_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Concurrent changes of several companies share one sync of the journal, and a power failure leaves them only there.
func TestSalvageReadsTheJournal(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		companies := []message.CompanyID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}
		c, ctx := testcluster.New(t, 1, testcluster.Companies(len(companies))), t.Context()
		journalSyncs := func() uint64 {
			all := (*owner.Host)(testcluster.FieldValue(c.Nodes[0], "owners").UnsafePointer()).Syncs()
			return all[slices.IndexFunc(all, func(x message.Counter) bool { return x.Name == "journal_syncs" })].Value
		}
		acknowledged := 0
		allocate := func() {
			check(t, wait.Each(companies, func(id message.CompanyID) error {
				m := message.New(message.MALLOC)
				m.Size = 8
				a, err := c.Heap().RPC.Forward(ctx, id, m)
				if err != nil {
					return err
				}
				return a.Err()
			}))
			acknowledged += len(companies)
		}
		allocate() // after this, the logs have nothing else to sync

		for before := journalSyncs(); journalSyncs() == before; allocate() { // the scheduler decides which changes share a sync
			if acknowledged > 100_000 {
				t.Fatal("the journal is not used")
			}
		}
		t.Log(acknowledged, "allocations")
		c.PowerOff(rand.New(rand.NewPCG(1, 0)), 0)

		h, _ := salvaged(t, c, 0)
		if got := len(ok(h.Table(ctx, 0, 200_000))(t)); got != acknowledged {
			t.Fatalf("salvage has %d of %d acknowledged allocations", got, acknowledged)
		}
		with, _, err := c.Salvage(0)
		check(t, err)
		check(t, os.Remove(filepath.Join(c.Dir(0), "journal")))
		if without, _, err := c.Salvage(0); err != nil || sameData(t, with, without) {
			t.Errorf("the test did not depend on the journal (error %v)", err)
		}
	})
}

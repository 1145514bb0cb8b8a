package chunkstore

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// After it opens a database, Pebble reads the statistics of each table until it succeeds. A damaged table must not keep a
// processor busy.
func TestDamagedTableIsNotRetriedInABusyLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := vfs.NewMem()
		l, err := OpenLedger(LedgerConfig{Dir: "ledger", Files: files})
		if err != nil {
			t.Fatal(err)
		}
		succeed(t, dbOf(l.db).Set([]byte("key"), nil, pebble.NoSync))
		succeed(t, dbOf(l.db).Flush())
		names := l.db.tableFiles() // without the one that has the sync count, which the opening reads
		succeed(t, l.commit(syncCountBatch(0)))
		succeed(t, errors.Join(l.Sync(), l.Close()))
		for _, name := range names {
			if strings.HasSuffix(name, ".sst") {
				f, err := files.OpenReadWrite("ledger/"+name, vfs.WriteCategoryUnspecified)
				if err != nil {
					t.Fatal(err)
				}
				_, err = f.WriteAt(make([]byte, 300), 0) // includes the start of the properties
				if err := errors.Join(err, f.Close()); err != nil {
					t.Fatal(err)
				}
			}
		}

		const most = 20
		var attempts atomic.Int32
		l, err = OpenLedger(LedgerConfig{Dir: "ledger", Files: errorfs.Wrap(files, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpen && strings.HasSuffix(op.Path, ".sst") && attempts.Add(1) > most {
				time.Sleep(time.Second) // a busy loop would stop virtual time
			}
			return nil
		}))})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if n := attempts.Load(); n < 2 || n > most {
			t.Errorf("the damaged table was opened %d times in 10 s, want 2 to %d", n, most)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
}

//go:build long

package sim

import (
	"context"
	"runtime"
	"strings"
	"testing"
)

// Every history passes, whatever its seed.
func TestHistories(t *testing.T) {
	if *oneSeed >= 0 {
		f, err := ParseFaults(*without)
		if err != nil {
			t.Fatal(err)
		}
		r := Run(Config{Seed: uint64(*oneSeed), Salt: *salt, Clients: *clients, Ops: *ops, Without: f, Tell: true})
		if r.Failed() {
			t.Fatal(r)
		}
		t.Logf("%s\n%s", r, strings.Join(r.Story, "\n"))
		return
	}
	total, err := Many(context.Background(), Config{Seed: *fromSeed}, *histories, runtime.GOMAXPROCS(0), nil)
	if err != nil {
		t.Fatal(err)
	}
	if total.Failed != nil {
		t.Fatal(total.Failed)
	}
	t.Logf("%d histories, %d operations, %d of unknown outcome, %d events, trace %016x", total.Histories, total.Operations, total.Unknown,
		total.Events, total.Hash)
	t.Log(total.Deeds)
	for d, n := range total.Deeds {
		if n == 0 && total.Histories >= 500 {
			t.Errorf("no history had this: %s", statNames[d])
		}
	}
}

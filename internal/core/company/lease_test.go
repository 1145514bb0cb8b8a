package company

import (
	"bytes"
	"os"
	"testing"

	"dmalloc/internal/core/leases"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// leaseOf requests a lease from a to the end of its block.
func leaseOf(node message.NodeID, a message.Addr, flags message.Flags) *message.Message {
	return msg(message.LEASE, func(m *message.Message) {
		m.Address, m.Final, m.Value, m.Flags, m.Length = a, node, 1, flags, 1000
	})
}

// A snapshot from before leases existed is still read, and is saved in a current version.
func TestLoadsVersion1(t *testing.T) {
	kept, err := os.ReadFile("testdata/version1.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile("testdata/version1.text")
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{ID: 1, Capacity: testCapacity}
	c, err := Load(bytes.NewReader(kept), cfg)
	if err != nil || c.String() != string(want) {
		t.Fatalf("%v\n%s", err, c)
	}
	again, err := Load(bytes.NewReader(save(t, c)), cfg)
	if err != nil || again.String() != c.String() {
		t.Fatal("the state changes when it is saved and loaded:", err)
	}
}

// Owners with different leases have different checksums.
func TestChecksumCoversLeases(t *testing.T) {
	sums := map[string]bool{}
	for _, flags := range []message.Flags{0, message.Exclusive, message.Exclusive | message.WriteBack} {
		d := &driver{Company: newTest(1)}
		if r := d.do(leaseOf(1, d.do(malloc(100)).Address, flags)); r.Code != message.Done {
			t.Fatal(r)
		}
		sums[sumsOf(d.Company, 0).State] = true
	}
	if len(sums) != 3 {
		t.Errorf("3 states have %d checksums", len(sums))
	}
}

// A company that takes the data of two has the leases of two (PACKING4), also after a Raft snapshot.
func TestWeightRaisesTheLimitOnLeases(t *testing.T) {
	slow.Thorough(t)
	const holders = 512
	d := &driver{Company: New(Config{ID: 1, Capacity: 16 << 20})}
	var a message.Addr
	for range leases.MaxLeases / holders {
		a = d.do(malloc(message.PageSize)).Address
		for node := range message.NodeID(holders) {
			if r := d.do(leaseOf(node, a, 0)); r.Code != message.Done {
				t.Fatalf("a lease within the limit was refused: %s", r.Text)
			}
		}
	}

	for weight, want := range []message.Code{message.Busy, message.Busy, message.Done} {
		if r := d.doWeighted(weight, leaseOf(holders, a, 0)); r.Code != want {
			t.Errorf("one more lease with weight %d: %s, want %s", weight, r.Code, want)
		}
	}
	d.reload(t)
}

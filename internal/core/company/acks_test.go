package company

import (
	"bytes"
	"testing"
	"unsafe"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

func mallocWithAcks(size uint64, a message.Acks) *message.Message {
	m := malloc(size)
	m.Length = uint64(a)
	return m
}

// An allocation's acks setting survives Raft snapshots and heap snapshots. A company without custom acks is saved in a version that
// older binaries can read.
func TestAcksSurviveSnapshots(t *testing.T) {
	d := &driver{Company: newTest(1)}
	plain := d.do(malloc(100)).Address
	if v := d.Snapshot().version(); v != beforeRuns {
		t.Errorf("without custom acks the version is %d", v)
	}
	all, few := d.do(mallocWithAcks(5000, message.AcksAll)).Address, d.do(mallocWithAcks(20, message.AcksMajority)).Address
	if r := d.do(mallocWithAcks(20, message.AcksAll+1)); r.Code != message.InvalidArgument {
		t.Errorf("an invalid acks setting: %v", r)
	}
	loaded, err := Load(bytes.NewReader(save(t, d.Company)), Config{ID: 1, Capacity: testCapacity})
	if err != nil {
		t.Fatal(err)
	}
	s := image.NewMemStore()
	name, _, err := d.Snapshot().WriteChunks(s, new(ChunkCache))
	if err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]*Company{"loaded": loaded, "from a heap snapshot": restoreCompany(t, s, name, true)} {
		for a, want := range map[message.Addr]message.Acks{plain: message.AcksDefault, all: message.AcksAll, few: message.AcksMajority} {
			if x, ok := c.Extent(a); !ok || x.Acks != want {
				t.Errorf("%s: %s has acks %q, want %q", what, a, x.Acks, want)
			}
		}
	}
	d.do(free(all))
	d.do(free(few))
	if _, err := Load(bytes.NewReader(save(t, d.Company)), Config{ID: 1, Capacity: testCapacity}); err != nil {
		t.Errorf("after freeing all allocations with custom acks: %v", err)
	}
}

// An allocation that spans companies has its acks setting in each of them.
func TestAcksOfSpanningAllocations(t *testing.T) {
	home, other := &driver{Company: newTest(1)}, &driver{Company: newTest(2)}
	txn := message.Txn{Client: message.ClientID{1}, Seq: 1}
	part := other.do(msg(message.RESERVE, func(m *message.Message) {
		m.Txn, m.Size, m.Value, m.Length = txn, 4096, 1, uint64(message.AcksAll)
	}))
	a := home.do(msg(message.COMMIT, func(m *message.Message) {
		m.Txn, m.Size, m.Value, m.Length = txn, 8192, 4096, uint64(message.AcksAll)
		m.Blocks = []message.Block{{Size: 4096, Company: 2, Behind: part.Address}}
	}))
	other.do(msg(message.CONFIRM, func(m *message.Message) { m.Txn, m.Address = txn, a.Address }))
	w := write(part.Address, []byte("hello"))
	w.Flags, w.Txn = message.PartOf, txn
	for what, r := range map[string]Result{"reserve": part, "commit": a, "write to a part": other.do(w), "write to the home": home.do(write(a.Address, []byte("hello"))),
		"outcome": home.do(msg(message.OUTCOME, func(m *message.Message) { m.Txn = txn })), "free": home.do(free(a.Address))} {
		if r.Code != message.Done || r.Acks != message.AcksAll {
			t.Errorf("%s: acks %q, %s", what, r.Acks, r.Text)
		}
	}
}

func TestRecordIsSmall(t *testing.T) {
	if n := unsafe.Sizeof(record{}); n != 24 {
		t.Errorf("a record has %d bytes; there may be millions", n)
	}
}

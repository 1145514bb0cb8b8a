package company

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"dmalloc/internal/core/company/frame"
	"dmalloc/message"
)

// payload strips the framing. reframe gives altered bytes valid checksums, so that the decoder after the checksum is tested too.
func payload(b []byte) (p []byte) {
	for len(b) >= 8 {
		n := int(binary.LittleEndian.Uint32(b))
		if n > len(b)-8 {
			break
		}
		p, b = append(p, b[4:4+n]...), b[8+n:]
	}
	return p
}

func frames(p []byte) (b []byte) {
	for {
		n := min(len(p), frame.Max)
		b = binary.LittleEndian.AppendUint32(b, uint32(n))
		b = append(b, p[:n]...)
		p = p[n:]
		b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(withoutChecksums(b), crc32.MakeTable(crc32.Castagnoli)))
		if n == 0 {
			return b
		}
	}
}

// withoutChecksums removes the checksums from the frames in b. The last frame does not have its checksum yet.
func withoutChecksums(b []byte) (p []byte) {
	for len(b) > 0 {
		n := 4 + int(binary.LittleEndian.Uint32(b))
		p = append(p, b[:n]...)
		b = b[min(n+4, len(b)):]
	}
	return p
}

func reframe(b []byte) []byte { return frames(payload(b)) }

func FuzzLoad(f *testing.F) {
	cfg := Config{ID: 1, Capacity: testCapacity}
	d := &driver{Company: New(cfg)}
	f.Add(payload(save(f, d.Company)))
	for i := range uint64(3) {
		m := malloc(10 + i*5000)
		m.Client[0], m.Seq = 1, i
		d.do(write(d.do(m).Address, []byte("data")))
	}
	txn := message.Txn{Seq: 1}
	d.do(msg(message.RESERVE, func(m *message.Message) { m.Txn, m.Size, m.Value = txn, 100, 2 }))
	d.do(msg(message.ABORT, func(m *message.Message) { m.Txn.Seq = 2 }))
	d.do(msg(message.COMMIT, func(m *message.Message) {
		m.Txn.Seq, m.Size, m.Value, m.Client[0], m.Seq = 3, 5000, 4096, 1, 4
		m.Blocks = []message.Block{{Size: 904, Company: 2, Behind: 16}}
	}))
	f.Add(payload(save(f, d.Company)))
	for node := range message.NodeID(2) {
		d.do(leaseOf(node, message.HeapBase+message.PageSize, 0))
	}
	f.Add(payload(save(f, d.Company)))
	number := d.do(runOf(3, 7, 100, 40)).Token
	d.do(claimOf(3, 7, number, 5, 20))
	d.do(msg(message.SETTLE, func(m *message.Message) { m.Final, m.Value = 4, 9 }))
	f.Add(payload(save(f, d.Company)))
	d.applyAt(noon, changeOf(expiring("a", 100), setItem("b")), prepare(9, extension("a", 200)))
	f.Add(payload(save(f, d.Company)))
	f.Fuzz(func(t *testing.T, p []byte) {
		if _, err := Load(bytes.NewReader(p), cfg); err == nil && len(p) == 0 {
			t.Fatal("nothing was loaded")
		}
		b := frames(p)
		c, err := Load(bytes.NewReader(b), cfg)
		if err != nil {
			if message.CodeOf(err) != message.Corrupt {
				t.Fatal(err)
			}
			return
		}
		if err := c.Verify(); err != nil {
			t.Fatal(err)
		}
		again := save(t, c)
		if p[len(magic)] == beforeLeases { // version 1 is saved in a newer version
			next, err := Load(bytes.NewReader(again), cfg)
			if err != nil || next.String() != c.String() {
				t.Fatalf("one of version %d is not loaded again: %v", beforeLeases, err)
			}
		} else if !bytes.Equal(again, b) {
			t.Fatalf("%d bytes were loaded, %d saved", len(b), len(again))
		}
	})
}

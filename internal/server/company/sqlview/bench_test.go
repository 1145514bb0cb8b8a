package sqlview

import (
	"context"
	"testing"

	"dmalloc/message"
)

// plainSource is a Source of n one-page allocations, without the overhead of a lock or a map.
type plainSource int

func (n plainSource) at(a message.Addr) Extent {
	return Extent{Address: a, Size: 4096, State: message.Allocated, Home: a, HomeCompany: 1}
}

func (n plainSource) Extents(from message.Addr, most int) (out []Extent, err error) {
	i := 0
	if from > message.HeapBase {
		i = int((from - message.HeapBase + 4095) / 4096)
	}
	for ; i < int(n) && len(out) < most; i++ {
		out = append(out, n.at(message.HeapBase+message.Addr(i)*4096))
	}
	return out, nil
}

func (n plainSource) Summary() Summary { return Summary{} }

func (n plainSource) Leases() ([]message.Lease, error) { return nil, nil }

func BenchmarkChanged(b *testing.B) {
	table := openTable(b)
	table.Attach(1, plainSource(0))
	queryRows(b, table, "SELECT 1 FROM extents LIMIT 1")
	addrs, log := make([]message.Addr, 1), lines(1, 1, 1)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		addrs[0] = message.HeapBase + message.Addr(i%5000)*16
		table.Changed(1, addrs, log)
	}
}

func BenchmarkRefresh10kChanges(b *testing.B) {
	table := openTable(b)
	table.Attach(1, plainSource(10000))
	addrs := make([]message.Addr, 10000)
	for i := range addrs {
		addrs[i] = message.HeapBase + message.Addr(i*37%len(addrs))*4096
	}
	for b.Loop() {
		table.Changed(1, addrs, nil)
		queryRows(b, table, "SELECT 1 FROM extents LIMIT 1")
	}
}

func BenchmarkRebuild100k(b *testing.B) {
	table := openTable(b)
	for b.Loop() {
		table.Attach(1, plainSource(100_000))
		queryRows(b, table, "SELECT 1 FROM extents LIMIT 1")
	}
}

func BenchmarkQueryClean(b *testing.B) {
	table := openTable(b)
	table.Attach(1, plainSource(1000))
	for b.Loop() {
		if _, err := table.Query(context.Background(), "SELECT count(*) FROM companies", 0); err != nil {
			b.Fatal(err)
		}
	}
}

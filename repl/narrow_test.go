package repl

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// restoredCluster is a busy cluster after a restore, with long values in every column.
type restoredCluster struct {
	*stub.Cluster
	size, replicas int
}

func (f restoredCluster) Nodes(context.Context) (nodes []client.Node, _ error) {
	for i := range f.size {
		use := message.MemoryUse{Pages: uint64(900+i) << 20, Cache: 9000 << 10, Log: 1000, Tables: 9876 << 10, Registers: 160}.WithLimits(1<<30, 64<<20).WithResident(1200 << 20)
		n := client.Node{ID: message.NodeID(i), State: "alive", Pid: 4100000 + i, Address: fmt.Sprint("127.0.0.1:", 40000+i), HTTP: fmt.Sprint("127.0.0.1:", 50000+i),
			Memory: use.Resident, MemoryUse: &use, Detector: "alive", DetectorMS: 754_200, Leads: []message.CompanyID{message.CompanyID(i + 1)}}
		for k := range f.replicas {
			n.Owns = append(n.Owns, message.CompanyID((i+k)%f.size+1))
		}
		if i == 3 {
			n.State, n.Detector, n.DetectorMS = "starting", "suspect", 3000
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

func (f restoredCluster) Companies(context.Context) (companies []client.Company, _ error) {
	for i := range f.size + 1 {
		id := message.CompanyID(i)
		c := client.Company{ID: id, Base: id.Base(), Limit: id.Limit(), Alive: f.replicas, Term: 1<<message.TermBits + 12, Used: 300 << 20, Capacity: 341 << 20, Allocations: 123456}
		for k := range f.replicas {
			c.Owners = append(c.Owners, message.NodeID((i+k)%f.size))
		}
		c.Leader = &c.Owners[0]
		companies = append(companies, c)
	}
	return companies, nil
}

func (f restoredCluster) Stats(context.Context) ([]message.NodeStats, error) {
	return []message.NodeStats{{Operations: map[string]message.Latency{"WHOISLEADER": {Count: 123456789, P50: 812.5, P99: 150000, Max: 1600000}, "READ": {Count: 123456789, P50: 812.5, P99: 150000, Max: 1600000}},
		Counters: []message.Counter{{Name: "register_reads", Value: 8}, {Name: "register_reads_one_round", Value: 7}}}}, nil
}

func (f restoredCluster) TablePut(ctx context.Context, table, key string, value []byte, when uint64) (client.TableRow, error) {
	row, err := f.Cluster.TablePut(ctx, table, key, value, when)
	row.Version = 1<<message.IndexBits + 17
	return row, err
}

// printedAt returns the output of the last of some commands on a terminal of the given width. Width 0 is a pipe.
func printedAt(t *testing.T, heap api.Heap, width int, lines ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	o, err := Options{Heap: heap, Out: &out, Err: &errs}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	s := newShell(o, newConsole(&out, &errs, nil, nil))
	s.Console.outIsTerminal, s.Console.Width = width > 0, func() int { return width }
	for _, line := range lines {
		out.Reset()
		if s.runLine(t.Context(), line); s.failed {
			t.Fatalf("%s: %s", line, &errs)
		}
	}
	return out.String()
}

func TestTablesFit80Columns(t *testing.T) {
	for _, size := range [][2]int{{5, 3}, {20, 3}, {20, 5}} {
		for command, want := range map[string]struct {
			header string // the last column, which must be on the first line
			facts  []string
		}{
			"who _":     {"term", []string{"1:12", "in the allocation of 100 bytes at 0x5000"}},
			"nodes":     {"owns", []string{"4100004", "127.0.0.1:40004", ":50004", "the failure detectors have reported node 3 as suspect for 3s", "alive for 12m34s"}},
			"companies": {"allocs", []string{"0x504000000000", "1:12", "300M/341M", "123456", "64 GiB of addresses"}},
			"memory":    {"other", []string{"904", "each node: limit 1280 MiB, heap_limit 1 GiB, cache_limit 64 MiB"}},
			"stats":     {"max_us", []string{"1600000.0"}},
			"stats all": {"max_us", []string{"1600000.0", "register_reads_one_round_percent", "87.5"}},
		} {
			got := printedAt(t, restoredCluster{stub.New(), size[0], size[1]}, 80, "m 100", command)
			t.Logf("%s at %d nodes:\n%s", command, size[0], got)
			lines := strings.Split(got, "\n")
			if !strings.HasSuffix(lines[0], want.header) || slices.ContainsFunc(lines, func(l string) bool { return len(l) > 80 }) {
				t.Errorf("%s at %d nodes does not fit", command, size[0])
			}
			for _, fact := range want.facts {
				if !strings.Contains(got, fact) {
					t.Errorf("%s at %d nodes lacks %q", command, size[0], fact)
				}
			}
		}
	}
}

// notedSnapshots has a snapshot with a note, and the one that a restore of it took some time later.
type notedSnapshots struct {
	*stub.Cluster
	later time.Duration
}

func (f notedSnapshots) KeptSnapshots(context.Context) ([]client.KeptSnapshot, error) {
	all := make([]client.KeptSnapshot, 2)
	for i := range all {
		x := &all[i]
		x.ID, x.Size, x.Alone, x.Copies, x.Wanted = strings.Repeat("7c", 32), 100, 900<<10, 3, 3
		x.TakenMS = time.Date(2026, 1, 2, 12, 0, 0, 0, time.Local).Add(time.Duration(i) * f.later).UnixMilli()
	}
	all[0].Note, all[1].Undoes = "before the 2 KiB mistake", all[0].ID
	return all, nil
}

func TestSnapshotsFit80Columns(t *testing.T) {
	for _, later := range []time.Duration{time.Minute, 48 * time.Hour} {
		got := printedAt(t, notedSnapshots{stub.New(), later}, 80, "snap ls")
		t.Log("\n" + got)
		lines := strings.Split(got, "\n")
		if !strings.HasSuffix(lines[0], "note") || !strings.HasSuffix(lines[1], "before the 2 KiB mistake") || !strings.Contains(lines[2], "snap restore") ||
			!strings.Contains(got, "2026-01-02") || !strings.Contains(got, "3 of 3") || slices.ContainsFunc(lines, func(l string) bool { return len(l) > 80 }) {
			t.Errorf("snapshots that are %v apart do not fit, or lack a fact", later)
		}
	}
}

func TestGenerationsAreExplained(t *testing.T) {
	for _, output := range outputs {
		for _, restored := range []bool{false, true} {
			var heap api.Heap = stub.New()
			if restored {
				heap = restoredCluster{stub.New(), 5, 3}
			}
			var out, errs bytes.Buffer
			o, err := Options{Heap: heap, Out: &out, Err: &errs, Output: output}.WithDefaults()
			if err != nil {
				t.Fatal(err)
			}
			newShell(o, newConsole(&out, &errs, nil, nil)).runLine(t.Context(), "companies")
			if strings.Contains(errs.String(), "1:12 means term 12 of generation 1") != (restored && output == "table") {
				t.Errorf("as %s, restored %v: said %q", output, restored, &errs)
			}
		}
	}
}

func TestWideOutputKeepsEveryColumn(t *testing.T) {
	for _, width := range []int{0, 200} {
		header, _, _ := strings.Cut(printedAt(t, restoredCluster{stub.New(), 5, 3}, width, "nodes"), "\n")
		if got, want := strings.Join(strings.Fields(header), " "), "node state detector for pid address http memory cache leads owns"; got != want {
			t.Errorf("width %d: the header is %q, want %q", width, got, want)
		}
	}
}

func TestGenerationsAreReadableOnlyInTables(t *testing.T) {
	f := restoredCluster{stub.New(), 5, 3}
	stub.WithTables(f.Cluster)
	for output, want := range map[string][2]string{"table": {" 1:12 ", "@1:17"}, "csv": {",4294967308,", ",1099511627793,"}, "json": {":4294967308,", "1099511627793"}} {
		for i, command := range []string{"companies", "kv put t k 1"} {
			if got := printedAt(t, f, 0, "set output "+output, command); !strings.Contains(got, want[i]) {
				t.Errorf("%s as %s lacks %q:\n%s", command, output, want[i], got)
			}
		}
	}
	for _, version := range []string{"1:17", "@1:17", "1099511627793"} {
		for _, command := range []string{"kv put t k 1", "kv rm t k"} {
			printedAt(t, f, 0, command+" --if "+version)
			if got := f.Calls[len(f.Calls)-1]; !strings.HasSuffix(got, "|if 1099511627793") {
				t.Errorf("%s --if %s sent %q", command, version, got)
			}
		}
	}
}

package company

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

const tablePrefix = "tabletab"

func userKey(i int) []byte { return fmt.Appendf(nil, "%s\x01user:%011d", tablePrefix, i) }

// putOf is the request that a client sends for a table put.
func putOf(i int, value []byte) *message.Message {
	return changeOf(message.Item{Kind: message.CheckKey, Key: []byte(tablePrefix + "\x00")}, message.Item{Kind: message.SetKey, Key: userKey(i), Value: 1, Data: value})
}

// applyAll applies messages in entries of 500, and requires that they succeed.
func (d *driver) applyAll(tb testing.TB, out *Applied, all []*message.Message) {
	for len(all) > 0 {
		n := min(len(all), 500)
		d.next++
		d.ApplyTo(out, d.next, &message.Batch{Node: 1, Format: 6, Messages: all[:n]})
		for i := range out.Results {
			if out.Results[i].Code != message.Done {
				tb.Fatal(out.Results[i])
			}
		}
		all = all[n:]
	}
}

func newLarge() *driver { return &driver{Company: New(Config{ID: 1, Capacity: 1 << 30})} }

// BenchmarkKeys measures a table of 200,000 keys, which arrive in order or shuffled. It reports the CPU time of the process,
// which includes garbage collection.
func BenchmarkKeys(b *testing.B) {
	const n = 200_000
	for _, order := range []string{"sorted", "shuffled"} {
		var puts, gets, drops []*message.Message
		numbers := rand.New(rand.NewPCG(1, 2)).Perm(n)
		for i := range n {
			drops = append(drops, changeOf(message.Item{Kind: message.DropKey, Key: userKey(i)}))
			if order == "shuffled" {
				i = numbers[i]
			}
			puts = append(puts, putOf(i, []byte("sixteen bytes...")))
			gets = append(gets, msg(message.GET, func(m *message.Message) { m.Data = userKey(i) }))
		}
		var out Applied
		var d *driver
		empty, fill := func() { d = newLarge() }, func() { d.applyAll(b, &out, puts) }
		perKey := func(name string, prepare, work func()) {
			b.Run(order+"/"+name, func(b *testing.B) {
				var used time.Duration
				for b.Loop() {
					prepare()
					before, _ := platform.ProcessorTime(os.Getpid())
					work()
					after, _ := platform.ProcessorTime(os.Getpid())
					used += after - before
				}
				b.ReportMetric(float64(used)/float64(b.N)/n, "cpu-ns/key")
			})
		}
		filled := func() {
			if d == nil || d.tables.keys.Len() < n {
				empty()
				fill()
			}
		}
		perKey("insert", empty, fill)
		perKey("replace", filled, fill)
		perKey("get", filled, func() {
			for _, m := range gets {
				d.Read(m)
			}
		})
		perKey("delete", filled, func() { d.applyAll(b, &out, drops) })
		var file []byte
		perKey("load", func() { filled(); file = saved(b, d.Snapshot()) }, func() {
			if _, err := Load(bytes.NewReader(file), Config{ID: 1}); err != nil {
				b.Fatal(err)
			}
		})
		b.Run(order+"/snapshot of one change", func(b *testing.B) {
			store, drawn := image.NewMemStore(), new(ChunkCache)
			draw := func() {
				if _, _, err := d.Snapshot().WriteChunks(store, drawn); err != nil {
					b.Fatal(err)
				}
			}
			filled()
			draw()
			for i := 0; b.Loop(); i++ {
				d.applyAll(b, &out, []*message.Message{putOf(i%n, fmt.Appendf(nil, "%16d", i))})
				draw()
			}
		})
	}
}

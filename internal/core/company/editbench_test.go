package company

import (
	"encoding/json"
	"fmt"
	"syscall"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// BenchmarkEdit compares editing one entry of a document with a small write and a table put. Log entries have 16 messages.
func BenchmarkEdit(b *testing.B) {
	run := func(name string, entries int, next func(i int) *message.Message) {
		b.Run(name, func(b *testing.B) {
			d := &driver{Company: New(Config{ID: 1, Capacity: 1 << 36})}
			for k := range 64 {
				e := &document.Document{ID: fmt.Sprint("d", k)}
				for i := range entries {
					e.Entries = append(e.Entries, document.Entry{ID: fmt.Sprint("e", i), Sig: "abcdefghijkl", Body: json.RawMessage(`{"text":"sixteen bytes..."}`)})
				}
				value, err := document.Put(nil, e)
				if err != nil {
					b.Fatal(err)
				}
				d.do(changeOf(message.Item{Kind: message.SetKey, Key: []byte(e.ID), Value: 1, Data: value}))
			}
			d.do(malloc(1 << 20))
			batch, out := &message.Batch{Node: 1, Elapsed: 1}, Applied{}
			seq, i := uint64(0), 0
			processor := func() int64 {
				var u syscall.Rusage
				_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
				return u.Utime.Nano() + u.Stime.Nano()
			}
			was := processor()
			for b.Loop() {
				batch.Messages = batch.Messages[:0]
				for range 16 {
					m := next(i)
					i++
					seq++
					m.Client[0], m.Seq, m.Low = 1, seq, seq-min(seq, 16)
					batch.Messages = append(batch.Messages, m)
				}
				d.next++
				d.ApplyTo(&out, d.next, batch)
				if out.Results[0].Code != message.Done {
					b.Fatal(out.Results[0])
				}
			}
			b.ReportMetric(float64(processor()-was)/float64(seq), "cpu-ns/message") // CPU time, because the machine may be busy
		})
	}
	run("write", 1, func(i int) *message.Message { return write(0, []byte("sixteen bytes...")) })
	run("put", 1, func(i int) *message.Message {
		return changeOf(message.Item{Kind: message.CheckKey, Key: []byte("gone")}, message.Item{Kind: message.SetKey, Key: []byte(fmt.Sprint("d", i%64)), Value: 1, Data: []byte("sixteen bytes...")})
	})
	for _, entries := range []int{10, 1000} {
		run(fmt.Sprint("edit", entries), entries, func(i int) *message.Message {
			return editing(fmt.Sprint("d", i%64), &document.Edit{ID: fmt.Sprintf("%012d", i), Changes: []document.Change{
				{Kind: document.Modify, Entry: document.Entry{ID: fmt.Sprint("e", i%entries), Sig: fmt.Sprintf("%012d", i), Body: json.RawMessage(`{"text":"sixteen bytes..."}`)}}}},
				message.Item{Kind: message.CheckKey, Key: []byte("gone")})
		})
	}
}

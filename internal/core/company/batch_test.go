package company

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"dmalloc/block"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

const batchTable = "table-id"

func batchKey(n int) []byte { return fmt.Appendf([]byte(batchTable), "%c%d", message.TableKeys, n) }

func batchOf(kind message.Op, elements []message.Element) *message.Message {
	m := message.New(message.BATCH)
	if m.Value = uint64(kind); message.Batchable(message.GATHER, m.Value) {
		m.Op = message.GATHER
	}
	for i := range elements {
		m.Data = message.AppendElement(m.Data, kind, &elements[i])
	}
	return m
}

// singleOf returns the single request that is equivalent to an element.
func singleOf(kind message.Op, x *message.Element) *message.Message {
	m := message.New(kind)
	switch m.Address, m.Size = x.Address, x.Size; kind {
	case message.WRITE:
		m.Size, m.Data = uint64(len(x.Data)), x.Data
	case message.GET:
		m.Data = x.Key
	case message.CHANGE:
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: slots.MarkerKey(batchTable)})
		if x.Conditional {
			m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.CheckKey, Key: x.Key, Value: x.Version})
		}
		m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.SetKey, Key: x.Key, Value: x.Type, Data: x.Data, TTL: x.TTL})
	}
	return m
}

func randomElement(r *rand.Rand, kind message.Op, addresses []message.Addr) (x message.Element) {
	data := bytes.Repeat([]byte{byte(1 + r.IntN(255))}, r.IntN(1<<r.IntN(14)))
	switch kind {
	case message.MALLOC:
		return message.Element{Size: uint64(len(data))}
	case message.CHANGE:
		versions := []uint64{0, message.ExistingVersion, r.Uint64N(50)}
		return message.Element{Key: batchKey(r.IntN(60)), Data: data, Type: 1, TTL: r.Uint64N(2) * r.Uint64N(20), Conditional: r.IntN(3) == 0, Version: versions[r.IntN(3)]}
	case message.GET:
		return message.Element{Key: batchKey(r.IntN(60))}
	}
	return message.Element{Address: addresses[r.IntN(len(addresses))] + message.Addr(r.IntN(5)/4*8), Data: data, Size: uint64(len(data))}
}

// BATCH1 and BATCH2: one company gets batches, and another their elements as single requests. The heap is often full.
func TestBatchesEqualTheirElements(t *testing.T) {
	kinds := []message.Op{message.MALLOC, message.FREE, message.WRITE, message.CHANGE, message.READ, message.GET}
	served, refused := map[message.Op]int{}, map[message.Op]int{}
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 1))
		cfg := Config{ID: 1, Capacity: 512 << 10}
		batched, plain := driver{Company: New(cfg)}, driver{Company: New(cfg)}
		addresses := []message.Addr{0}
		for step := range uint64(80) {
			kind, now := kinds[r.IntN(len(kinds))], noon+step
			elements, singles := make([]message.Element, 1+r.IntN(100)), []*message.Message(nil)
			for i := range elements {
				elements[i] = randomElement(r, kind, addresses)
				singles = append(singles, singleOf(kind, &elements[i]))
			}
			m := batchOf(kind, elements)
			if m.Op == message.GATHER {
				a := batched.GatherAt(m, now)
				for _, single := range singles[:a.Value] {
					g, rest, err := message.NextGathered(a.Data)
					want := plain.ReadAt(single, now)
					if a.Data = rest; err != nil || g.Served != (want != nil && want.Status == message.Done) ||
						g.Served && (!bytes.Equal(g.Data, want.Data) || g.Version != want.Length || g.LeftMS != max(want.Token, 1)-1) {
						t.Fatalf("seed %d: %v gave %+v (%v), and alone %v", seed, single, g, err, want)
					}
					if g.Served {
						served[kind]++
					} else {
						refused[kind]++
					}
				}
				continue
			}
			got, want := batched.mustAt(t, now, m, message.Done), plain.applyAt(now, singles...).Results
			results := map[int]uint64{}
			for _, run := range got.Blocks {
				for i, result := int(run.Behind), uint64(run.Address); i < int(run.Behind)+int(run.Size); i++ {
					results[i] = result
					result += map[message.Op]uint64{message.MALLOC: block.Footprint(elements[i].Size), message.CHANGE: 1}[kind]
				}
			}
			for i, w := range want {
				result, applied := results[i]
				if applied != (w.Code == message.Done) || applied && result != map[message.Op]uint64{message.MALLOC: uint64(w.Address), message.CHANGE: w.Length}[kind] {
					t.Fatalf("seed %d: %v was applied: %v, with %d; alone it gave %+v", seed, singles[i], applied, result, w)
				}
				if !applied {
					refused[kind]++
				} else if served[kind]++; kind == message.MALLOC {
					addresses = append(addresses, w.Address)
				}
			}
		}
		if err := batched.Verify(); err != nil || !bytes.Equal(save(t, batched.Company), save(t, plain.Company)) {
			t.Fatalf("seed %d: the states differ (%v):\n%s\n%s", seed, err, batched.Company, plain.Company)
		}
	}
	for _, kind := range kinds {
		if served[kind] < 100 || refused[kind] < 100 {
			t.Errorf("%s: only %d elements were served and %d skipped", kind, served[kind], refused[kind])
		}
	}
}

// A batch that fills scattered holes has more runs than a reply holds. Its retry gets the same reply, also after a snapshot.
func TestBatchStopsAtAFullReplyAndIsDeduplicated(t *testing.T) {
	d := driver{Company: newTest(1)}
	sizes := make([]message.Element, 4*message.MaxBlocks)
	for i := range sizes {
		sizes[i].Size = 16
	}
	first := d.mustAt(t, noon, batchOf(message.MALLOC, sizes), message.Done).Blocks[0].Address
	holes := make([]message.Element, len(sizes)/2)
	for i := range holes {
		holes[i].Address = first + message.Addr(2*uint64(i)*block.Footprint(16))
	}
	d.mustAt(t, noon, batchOf(message.FREE, holes), message.Done)

	m := batchOf(message.MALLOC, sizes)
	m.Client, m.Seq, m.Low = message.ClientID{1}, 1, 1
	r := d.mustAt(t, noon, m, message.Done)
	if r.Value != message.MaxBlocks || len(r.Blocks) != message.MaxBlocks {
		t.Fatalf("%d elements were considered, in %d runs", r.Value, len(r.Blocks))
	}
	loaded, err := Load(bytes.NewReader(save(t, d.Company)), d.cfg)
	if err != nil {
		t.Fatal(err)
	}
	d.Company = loaded
	if again := d.mustAt(t, noon, m, message.Done); !reflect.DeepEqual(again, r) || d.Status().Count != uint64(len(holes)+message.MaxBlocks) {
		t.Errorf("the retry got another reply, or allocated again: %d allocations", d.Status().Count)
	}
}

func TestInvalidBatchesAreRefusedWhole(t *testing.T) {
	valid := batchOf(message.MALLOC, []message.Element{{Size: 300}})
	for name, m := range map[string]*message.Message{
		"empty":     batchOf(message.MALLOC, nil),
		"too long":  batchOf(message.MALLOC, make([]message.Element, message.MaxElements+1)),
		"truncated": {Op: message.BATCH, Value: valid.Value, Data: append(valid.Data, valid.Data[0])},
		"a read":    {Op: message.BATCH, Value: uint64(message.READ), Data: []byte{1, 1}},
		"a marker":  batchOf(message.CHANGE, []message.Element{{Key: slots.MarkerKey(batchTable)}}),
	} {
		d := driver{Company: newTest(1)}
		if r := d.applyAt(noon, m).Results[0]; r.Code != message.InvalidArgument || d.Status().Used != 0 || Precheck(m) == nil {
			t.Errorf("%s: got %s (%s)", name, r.Code, r.Text)
		}
	}
}

func BenchmarkBatch(b *testing.B) {
	const n = 1024
	d := driver{Company: New(Config{ID: 1, Capacity: 1 << 30})}
	base := d.do(malloc(16 * n)).Address
	for _, kind := range []message.Op{message.WRITE, message.CHANGE} {
		elements := make([]message.Element, n)
		for i := range elements {
			elements[i] = message.Element{Address: base + message.Addr(16*i), Key: batchKey(i), Data: bytes.Repeat([]byte{1}, 16), Type: 1}
		}
		entry := &message.Batch{Format: 6, Now: noon, Messages: []*message.Message{batchOf(kind, elements)}}
		b.Run(kind.String(), func(b *testing.B) {
			var a Applied
			for b.Loop() {
				d.next++
				d.ApplyTo(&a, d.next, entry)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/element")
		})
	}
}

// A client with an outdated schema must not put keys into a table that has been dropped.
func TestBatchSkipsPutsIntoADroppedTable(t *testing.T) {
	d := driver{Company: newTest(1)}
	drop := message.New(message.CHANGE)
	drop.Data = items(message.Item{Kind: message.SetKey, Key: slots.MarkerKey(batchTable), Value: slots.MarkerDropped})
	d.mustAt(t, noon, drop, message.Done)
	put := message.Element{Key: batchKey(1), Data: []byte("1"), Type: 1}
	r := d.mustAt(t, noon, batchOf(message.CHANGE, []message.Element{put}), message.Done)
	if version := d.Read(singleOf(message.GET, &put)).Length; len(r.Blocks) > 0 || version != 0 {
		t.Errorf("the put was applied: %d runs, version %d", len(r.Blocks), version)
	}
}

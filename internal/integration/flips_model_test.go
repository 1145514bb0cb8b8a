//go:build long && !race

package integration_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/client/locks"
	"dmalloc/client/tables"
	"dmalloc/message"
)

// heapModel is a client that knows exactly what the cluster holds, and so can check every answer. Each method returns the first
// refusal or wrong answer as an error.
type heapModel struct {
	heap   *client.Heap
	table  *tables.Table[string, string]
	random *rand.Rand

	blocks  []*modelBlock
	rows    map[string]modelRow
	newest  uint64             // the highest version of any key so far
	counter message.Allocation // has two words: one for keepCounting, and one for the retries
	retries []message.ClientID // request i has added 1 to the second word, which was i before
	serial  int                // makes names and keys unique
}

type modelBlock struct {
	message.Allocation
	name string // may be empty
	data []byte
}

type modelRow struct {
	value   string
	version uint64
	expires bool
}

func newHeapModel(heap *client.Heap, random *rand.Rand) *heapModel {
	return &heapModel{heap: heap, table: client.TableOf[string, string](heap, "t"), random: random, rows: map[string]modelRow{}}
}

// fill gives the cluster many small allocations and keys, so that records and indexes are a large part of the state.
func (m *heapModel) fill(ctx context.Context) (err error) {
	definition := message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"text"`)}}
	if _, err := m.heap.MakeTable(ctx, definition); err != nil {
		return err
	}
	if m.counter, err = m.heap.Malloc(ctx, 16); err != nil {
		return err
	}
	if _, err := m.heap.AcquireLock(ctx, "held", client.LockOptions{TTL: time.Hour}); err != nil {
		return err
	}

	for _, part := range []struct {
		times int
		do    func(context.Context) error
	}{{300, m.malloc}, {100, m.free}, {400, m.insert}, {50, m.remove}, {30, m.addOnce}} {
		for range part.times {
			if err := part.do(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// change makes random changes of all kinds.
func (m *heapModel) change(ctx context.Context) error {
	kinds := []func(context.Context) error{m.malloc, m.free, m.write, m.insert, m.update, m.remove, m.addOnce, m.transact}
	for range 240 {
		if err := kinds[m.random.N(len(kinds))](ctx); err != nil {
			return err
		}
	}
	return nil
}

// keepCounting adds to a counter in the background, until stop is called.
func (m *heapModel) keepCounting(ctx context.Context) (stop func() error) {
	stopping, result := make(chan struct{}), make(chan error, 1)
	count := func() error {
		for want := uint64(0); ; want++ {
			if got, err := m.heap.FetchAdd(ctx, m.counter.Address, 1); err != nil || got != want {
				return mismatch("the counter", got, want, err)
			}
			select {
			case <-stopping:
				return nil
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	go func() { result <- count() }()
	return func() error {
		close(stopping)
		return <-result
	}
}

// mismatch returns err if there is one, and otherwise describes a wrong answer.
func mismatch(what string, got, want any, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return fmt.Errorf("%s is %.200v, want %.200v", what, fmt.Sprint(got), fmt.Sprint(want))
}

func (m *heapModel) randomBytes(n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(m.random.Uint32())
	}
	return data
}

func (m *heapModel) randomBlock() *modelBlock { return m.blocks[m.random.N(len(m.blocks))] }

func (m *heapModel) randomKey() string {
	return slices.Sorted(maps.Keys(m.rows))[m.random.N(len(m.rows))]
}

func (m *heapModel) unique(prefix string) string {
	m.serial++
	return fmt.Sprintf("%s%x-%d", prefix, m.random.Uint32(), m.serial)
}

func (m *heapModel) malloc(ctx context.Context) (err error) {
	size := 1 + m.random.N(200)
	if m.random.N(30) == 0 {
		size = 1 + m.random.N(4*message.PageSize)
	}
	b := &modelBlock{data: make([]byte, size)}
	if m.random.N(4) == 0 {
		b.name = m.unique("name")
	}
	if b.Allocation, err = m.heap.MallocWith(ctx, uint64(size), client.MallocOptions{Name: b.name}); err != nil {
		return err
	}

	for _, other := range m.blocks {
		if b.Address < other.Address+message.Addr(other.Size) && other.Address < b.Address+message.Addr(size) {
			return fmt.Errorf("the new block at %s overlaps that at %s", b.Address, other.Address)
		}
	}
	m.blocks = append(m.blocks, b)
	if err := m.readBlock(ctx, b); err != nil { // it must be zero
		return err
	}
	b.data = m.randomBytes(size)
	_, err = m.heap.WriteAt(ctx, b.data, b.Address)
	return err
}

func (m *heapModel) free(ctx context.Context) error {
	b := m.randomBlock()
	m.blocks = slices.DeleteFunc(m.blocks, func(other *modelBlock) bool { return other == b })
	return m.heap.Free(ctx, b.Address)
}

func (m *heapModel) write(ctx context.Context) error {
	b := m.randomBlock()
	at := m.random.N(len(b.data))
	part := m.randomBytes(1 + m.random.N(len(b.data)-at))
	copy(b.data[at:], part)
	_, err := m.heap.WriteAt(ctx, part, b.Address+message.Addr(at))
	return err
}

func (m *heapModel) insert(ctx context.Context) error { return m.put(ctx, m.unique("key")) }
func (m *heapModel) update(ctx context.Context) error { return m.put(ctx, m.randomKey()) }

func (m *heapModel) put(ctx context.Context, key string) (err error) {
	row := modelRow{value: fmt.Sprintf("%x", m.randomBytes(m.random.N(30))), expires: m.random.N(5) == 0}
	if row.expires {
		row.version, err = m.table.PutIfTTL(ctx, key, row.value, m.rows[key].version, time.Hour)
	} else {
		row.version, err = m.table.PutIf(ctx, key, row.value, m.rows[key].version)
	}
	if err != nil || row.version <= m.newest {
		return mismatch("the new version of "+key, row.version, fmt.Sprint("more than ", m.newest), err)
	}
	m.rows[key], m.newest = row, row.version
	return nil
}

func (m *heapModel) remove(ctx context.Context) error {
	key := m.randomKey()
	delete(m.rows, key)
	return m.table.Remove(ctx, key)
}

// transact overwrites one block with what it reads from another, as far as that fits.
func (m *heapModel) transact(ctx context.Context) error {
	from, to := m.randomBlock(), m.randomBlock()
	part := make([]byte, min(len(from.data), len(to.data)))
	err := m.heap.Atomically(ctx, func(tx *client.Tx) error {
		if err := m.heap.ReadAt(tx, part, from.Address); err != nil {
			return err
		}
		_, err := m.heap.WriteAt(tx, part, to.Address)
		return err
	})
	copy(to.data, from.data)
	return err
}

// addOnce makes a request whose reply the company must remember.
func (m *heapModel) addOnce(ctx context.Context) error {
	m.retries = append(m.retries, message.ClientID(m.randomBytes(len(message.ClientID{}))))
	return m.retry(ctx, len(m.retries)-1)
}

func (m *heapModel) retry(ctx context.Context, i int) error {
	if got, err := m.heap.Idempotent(m.retries[i]).FetchAdd(ctx, m.counter.Address+8, 1); err != nil || got != uint64(i) {
		return mismatch("the reply to a retry", got, i, err)
	}
	return nil
}

// readAll checks everything that the cluster holds.
func (m *heapModel) readAll(ctx context.Context) error {
	for _, read := range []func(context.Context) error{m.readData, m.readRecords, m.readNames, m.readKeys, m.readReplies, m.readLock} {
		if err := read(ctx); err != nil {
			return err
		}
	}
	return nil
}

// readData checks the bytes of all blocks and the values of all keys. It also works in a snapshot.
func (m *heapModel) readData(ctx context.Context) error {
	for _, b := range m.blocks {
		if err := m.readBlock(ctx, b); err != nil {
			return err
		}
	}

	var keys []string
	for e, err := range m.table.Scan(ctx) {
		if want := m.rows[e.Key]; err != nil || e.Value != want.value || e.Version != want.version {
			return mismatch("the listed key "+e.Key, e, want, err)
		}
		keys = append(keys, e.Key)
	}
	if want := slices.Sorted(maps.Keys(m.rows)); !slices.Equal(keys, want) {
		return fmt.Errorf("the table lists %d keys, which are not its %d keys in order", len(keys), len(want))
	}
	return nil
}

func (m *heapModel) readBlock(ctx context.Context, b *modelBlock) error {
	ctx, err := client.WithHandles(ctx, b.Handle)
	if err != nil {
		return err
	}
	got := make([]byte, len(b.data))
	if err := m.heap.ReadAt(ctx, got, b.Address); err != nil || !bytes.Equal(got, b.data) {
		return mismatch("the block at "+b.Address.String(), got, b.data, err)
	}
	return nil
}

func (m *heapModel) readRecords(ctx context.Context) error {
	want := map[message.Addr]uint64{m.counter.Address: m.counter.Size}
	for _, b := range m.blocks {
		want[b.Address] = uint64(len(b.data))
		if got, err := m.heap.Lookup(ctx, b.Address); err != nil || got.Size != b.Size || got.Handle != b.Handle || got.State != b.State {
			return mismatch("the allocation at "+b.Address.String(), got, b.Allocation, err)
		}
	}

	listed, err := m.heap.Table(ctx, 0, 2*len(want))
	got := map[message.Addr]uint64{}
	for _, a := range listed {
		got[a.Address] = a.Size
	}
	if err != nil || len(listed) != len(want) || !maps.Equal(got, want) {
		return mismatch("the list of allocations", got, want, err)
	}
	return nil
}

func (m *heapModel) readNames(ctx context.Context) error {
	want := map[string]message.Addr{}
	for _, b := range m.blocks {
		if b.name == "" {
			continue
		}
		want[b.name] = b.Address
		if got, err := m.heap.Named(ctx, b.name); err != nil || got != b.Address {
			return mismatch("the address of "+b.name, got, b.Address, err)
		}
	}

	listed, err := m.heap.Names(ctx)
	got := map[string]message.Addr{}
	for _, n := range listed {
		got[n.Name] = n.Address
	}
	if err != nil || !maps.Equal(got, want) {
		return mismatch("the list of names", got, want, err)
	}
	return nil
}

func (m *heapModel) readKeys(ctx context.Context) error {
	for key, want := range m.rows {
		if got, version, err := m.table.GetVersion(ctx, key); err != nil || got != want.value || version != want.version {
			return mismatch("the key "+key, modelRow{got, version, want.expires}, want, err)
		}
	}
	for e, err := range m.table.Scan(ctx) {
		plausible := e.TTL == 0
		if m.rows[e.Key].expires {
			plausible = 45*time.Minute < e.TTL && e.TTL <= time.Hour
		}
		if err != nil || !plausible {
			return mismatch("the TTL of "+e.Key, e.TTL, m.rows[e.Key], err)
		}
	}
	if got, err := m.table.Count(ctx); err != nil || got != uint64(len(m.rows)) {
		return mismatch("the number of keys", got, len(m.rows), err)
	}
	return nil
}

func (m *heapModel) readReplies(ctx context.Context) error {
	for i := range m.retries {
		if err := m.retry(ctx, i); err != nil {
			return err
		}
	}
	word := make([]byte, 8)
	err := m.heap.ReadAt(ctx, word, m.counter.Address+8)
	if got := binary.LittleEndian.Uint64(word); err != nil || got != uint64(len(m.retries)) {
		return mismatch("the number of applied retries", got, len(m.retries), err)
	}
	return nil
}

func (m *heapModel) readLock(ctx context.Context) error {
	_, err := m.heap.AcquireLock(ctx, "held", client.LockOptions{Wait: locks.NoWait})
	if message.CodeOf(err) != message.Taken {
		return mismatch("a second acquisition of the lock", "a success", "a refusal", err)
	}
	return nil
}

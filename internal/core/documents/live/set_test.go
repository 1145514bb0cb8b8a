package live

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

const table = "\x00\x00\x00\x00\x00\x00\x00\x01"

// fixture is a company with successive leaders. An entry may be lost, or applied without its leader learning that.
type fixture struct {
	*rapid.T
	c     *company.Company
	index uint64
	term  uint64
	set   Set
	told  map[string]uint64 // the newest acknowledged version of each key
	has   map[string]string // what the leader answered last
}

func (b *fixture) apply(m *message.Message) company.Result {
	b.index++
	return b.c.Apply(b.index, &message.Batch{Messages: []*message.Message{m}}).Results[0]
}

// lead starts a new leader, which knows only the log.
func (b *fixture) lead() {
	b.term++
	m := message.New(message.TERM)
	m.Term = b.term
	b.apply(m)
	b.set = Set{}
	m = message.New(message.PAGEOUT)
	m.Term, m.Size, m.Data = b.term, 1000, message.AppendFeedRow(nil, &message.FeedRow{Key: []byte(table)})
	r := b.apply(m)
	b.set.Open(r.Value, r.Length)
	b.has = map[string]string{}
	for _, key := range b.keys() {
		version, _ := b.load(key)
		if _, value, _ := b.set.Get([]byte(key)); version != 0 {
			b.has[key] = string(value)
		}
	}
}

func (b *fixture) keys() []string { return []string{table + "\x01a", table + "\x01b", table + "\x01c"} }

func (b *fixture) load(key string) (uint64, []byte) {
	m := message.New(message.GET)
	m.Data = []byte(key)
	a := b.c.Read(m)
	b.set.Load(key, a.Length, a.Data[:a.Size])
	return a.Length, a.Data[:a.Size]
}

// A completed write-back stores exactly the acknowledged version, an older state never replaces it, and versions
// increase across leaders. LIVE1 to LIVE3, PAGEOUT1, PAGEOUT2.
func TestSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &fixture{T: t, c: company.New(company.Config{ID: 1, Base: message.CompanyID(1).Base(), Limit: message.CompanyID(1).Base() + 1<<30, Capacity: 1 << 20}), told: map[string]uint64{}}
		b.lead()
		n := 0
		keys := rapid.SampledFrom(b.keys())
		out := func(t *rapid.T, fate int) {
			rows, sent := b.set.NextWriteBack(rapid.IntRange(1, 400).Draw(t, "bytes"))
			if sent == 0 {
				return
			}
			m := message.New(message.PAGEOUT)
			m.Term, m.Data = b.term, rows
			if fate == 1 { // lost
				b.set.Failed()
				return
			}
			r := b.apply(m)
			if fate == 2 { // applied, but the reply is lost
				b.set.Failed()
				return
			}
			if lost, _ := b.set.WriteBackDone(r.Data); len(lost) > 0 {
				t.Fatalf("the log is said to have other versions of %q", lost)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"change": func(t *rapid.T) {
				n++
				key := keys.Draw(t, "key")
				x := message.Item{Kind: rapid.SampledFrom([]message.ItemKind{message.SetKey, message.EditKey, message.EditKey, message.DropKey}).Draw(t, "kind"), Key: []byte(key)}
				d := document.Document{ID: "d", Entries: []document.Entry{{ID: "e", Sig: fmt.Sprint(n), Body: json.RawMessage(`{}`)}}}
				switch x.Kind {
				case message.SetKey:
					x.Value = 1
					x.Data, _ = document.Put(nil, &d)
				case message.EditKey:
					x.Data = document.AppendEdit(nil, &document.Edit{ID: fmt.Sprint("e", n), Of: "d", Changes: []document.Change{{Kind: document.Insert, Entry: document.Entry{ID: fmt.Sprint(n), Sig: "s"}}}})
				}
				m := message.New(message.CHANGE)
				items := []message.Item{x}
				step := b.set.Plan(m, items, 0, nil)
				if step.MustWait {
					t.Skip("no versions")
				}
				if step.Answer.Status != message.Done {
					t.Fatal(step.Answer)
				}
				if row := b.set.Accept(&step); row != nil {
					if row.Version != 0 && row.Version <= b.told[key] || row.Index <= b.told[key] {
						t.Fatalf("%q has version %d after %d", key, row.Version, b.told[key])
					}
					b.told[key] = row.Index
				}
				if version, value, _ := b.set.Get([]byte(key)); version == 0 {
					delete(b.has, key)
				} else {
					b.has[key] = string(value)
				}
			},
			"out": func(t *rapid.T) { out(t, rapid.IntRange(0, 2).Draw(t, "fate")) },
			"calm": func(t *rapid.T) {
				for range 100 {
					out(t, 0)
				}
				if b.set.Dirty() || !b.set.Passed(b.set.Mark()) {
					t.Fatal("the log never gets everything")
				}
				for _, key := range b.keys() {
					version, value, _ := b.set.Get([]byte(key))
					m := message.New(message.GET)
					m.Data = []byte(key)
					if a := b.c.Read(m); a.Length != version || version != 0 && string(a.Data) != string(value) || string(value) != b.has[key] {
						t.Fatalf("the log has %q at %d, and the leader %d", key, a.Length, version)
					}
				}
			},
			"other leader": func(t *rapid.T) {
				b.lead()
				for _, key := range b.keys() {
					if version, _, _ := b.set.Get([]byte(key)); version != 0 && version <= b.told[key] {
						t.Fatalf("%q has version %d under the next leader, after %d", key, version, b.told[key])
					}
				}
			},
			"": func(t *rapid.T) {
				if err := b.c.Verify(); err != nil {
					t.Fatal(err)
				}
			},
		})
	})
}

// LIVE3: rows from an old leader, or for documents that someone else has changed, replace nothing.
func TestLateRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &fixture{T: t, c: company.New(company.Config{ID: 1, Base: message.CompanyID(1).Base(), Limit: message.CompanyID(1).Base() + 1<<30, Capacity: 1 << 20}), told: map[string]uint64{}}
		b.lead()
		key := b.keys()[0]
		put := func(text string) *message.Message {
			m := message.New(message.CHANGE)
			m.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte(key), Value: 1, Data: []byte(text)})
			return m
		}
		m := put("old")
		items, _ := message.ParseItems(m.Data)
		step := b.set.Plan(m, items, 0, nil)
		b.set.Accept(&step)
		rows, _ := b.set.NextWriteBack(1000)
		late := message.New(message.PAGEOUT)
		late.Term, late.Data = b.term, rows
		if rapid.Bool().Draw(t, "other leader") {
			b.term++
			next := message.New(message.TERM)
			next.Term = b.term
			b.apply(next)
			if r := b.apply(late); r.Code != message.Fenced {
				t.Fatalf("%+v", r)
			}
			return
		}
		b.apply(put("new"))
		lost, _ := b.set.WriteBackDone(b.apply(late).Data)
		if _, value := b.load(key); string(value) != "new" || !slices.Equal(lost, []string{key}) {
			t.Fatalf("%q, %q", value, lost)
		}
	})
}

// A mark passes only when the log has the changes before it, and it does pass although the document changes during every write-back.
func TestMarkUnderConstantChanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := &fixture{T: t, c: company.New(company.Config{ID: 1, Base: message.CompanyID(1).Base(), Limit: message.CompanyID(1).Base() + 1<<30, Capacity: 1 << 20})}
		b.lead()
		acknowledged := map[string]uint64{}
		change := func() {
			key := rapid.SampledFrom(b.keys()).Draw(t, "key")
			step := b.set.Plan(message.New(message.CHANGE), []message.Item{{Kind: message.SetKey, Key: []byte(key), Value: 1, Data: []byte("x")}}, 0, nil)
			acknowledged[key] = b.set.Accept(&step).Version
		}
		m := message.New(message.PAGEOUT)
		m.Term = b.term
		change()
		m.Data, _ = b.set.NextWriteBack(1000)
		change()
		mark, want := b.set.Mark(), maps.Clone(acknowledged)
		for round := 0; !b.set.Passed(mark); round++ {
			if round == 2 {
				t.Fatal("the mark has not passed after two write-backs")
			}
			change()
			_, again := b.set.WriteBackDone(b.apply(m).Data)
			b.set.Extend(&mark, again)
			m.Data, _ = b.set.NextWriteBack(1000)
		}
		for key, version := range want {
			if logged, _ := b.load(key); logged < version {
				t.Fatalf("the log has %q at version %d, and %d was acknowledged before the mark", key, logged, version)
			}
		}
	})
}

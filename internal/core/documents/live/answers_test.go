package live

import (
	"bytes"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// LIVE4: despite failed write-backs and leader changes, a retry is recognized if and only if its change survived. The log also
// returns the version and hash from the leader's reply.
func TestAnswersSurviveWithTheirChanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := company.Config{ID: 1, Capacity: 1 << 20}
		b := &fixture{T: t, c: company.New(cfg), told: map[string]uint64{}}
		b.lead()
		key := b.keys()[0]
		var requests, replies []*message.Message
		t.Repeat(map[string]func(*rapid.T){
			"edit": func(t *rapid.T) {
				id := fmt.Sprint(len(requests))
				edit := &document.Edit{ID: id, Of: "d", Changes: []document.Change{{Kind: document.Insert, Entry: document.Entry{ID: id, Sig: id}}}}
				x := message.Item{Kind: message.EditKey, Key: []byte(key), Value: 1, Data: document.AppendEdit(nil, edit)}
				m := message.New(message.CHANGE)
				m.Seq, m.Low, m.Data = 1, 1, message.AppendItem(nil, &x)
				copy(m.Client[:], id)
				step := b.set.Plan(m, []message.Item{x}, 0, nil)
				if step.MustWait {
					t.Skip("it waits for a write-back")
				}
				if b.set.Accept(&step); b.set.Space() == 0 || b.set.Space() > step.Space {
					t.Fatalf("the set needs %d bytes, and the step said %d", b.set.Space(), step.Space)
				}
				requests, replies = append(requests, m), append(replies, step.Answer)
			},
			"write back": func(t *rapid.T) {
				m := message.New(message.PAGEOUT)
				m.Term = b.term
				m.Data, _ = b.set.NextWriteBack(1000)
				if r := b.apply(m); rapid.Bool().Draw(t, "the reply is lost") {
					b.set.Failed()
				} else if b.set.WriteBackDone(r.Data); !b.set.Dirty() && b.set.Space() != 0 {
					t.Fatalf("a clean set needs %d bytes", b.set.Space())
				}
			},
			"other leader": func(t *rapid.T) {
				var snapshot bytes.Buffer
				if _, err := b.c.Snapshot().WriteTo(&snapshot); err != nil {
					t.Fatal(err)
				}
				var err error
				if b.c, err = company.Load(&snapshot, cfg); err != nil {
					t.Fatal(err)
				}
				b.lead()
			},
			"": func(t *rapid.T) {
				d := &document.Stored{}
				if _, value, _ := b.set.Get([]byte(key)); len(value) > 0 {
					d, _ = document.ParseStored(value)
				}
				for i, m := range requests {
					_, inMemory := b.set.Answered(m, []byte(key))
					logged := b.c.Answered(m)
					if survived := d.Index(fmt.Sprint(i)) >= 0; survived != (inMemory || logged) {
						t.Fatalf("edit %d survived: %v; its answer is in memory: %v, in the log: %v", i, survived, inMemory, logged)
					}
					if !logged {
						continue
					}
					if r := b.apply(m); r.Length != replies[i].Length || document.ReportHash(r.Data) != document.ReportHash(replies[i].Data) {
						t.Fatalf("edit %d was answered %v, and now %+v", i, replies[i], r)
					}
				}
			},
		})
	})
}

// A client that confirms its replies leaves one answer with a document, and its late duplicates are refused.
func TestConfirmedAnswersAreDropped(t *testing.T) {
	var u unlogged
	for seq := range uint64(100) {
		u.add(company.LiveAnswer{Client: message.ClientID{1}, Seq: seq + 1, Low: seq + 1})
	}
	if a, found := u.find(&message.Message{Client: message.ClientID{1}, Seq: 50}); len(u.all) != 1 || u.bytes != answerSize || !found || a.Code != message.TooOld {
		t.Errorf("%d answers of %d bytes are kept, and a duplicate gets %+v", len(u.all), u.bytes, a)
	}
}

package directory

import (
	"bytes"
	"encoding/binary"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/message"
)

func TestEvictedRecordsAreRefused(t *testing.T) {
	s := New(ring.Plan(message.Settings{Version: message.LatestFormat, Nodes: 1, Replicas: 1, Companies: 1, RegisterReplicas: 1, Memory: 1 << 20}, nil))
	record := func(client, step uint64, a message.Attempt) *message.Message {
		m := message.New(message.RECORD)
		binary.LittleEndian.PutUint64(m.Client[:], client)
		m.Seq, m.Value, m.Attempt = 1, step, a
		return m
	}
	apply := func(elapsed uint64, all ...*message.Message) message.Code {
		return s.Apply(s.Index()+1, &message.Batch{Format: message.LatestFormat, Elapsed: elapsed, Messages: all}).Results[0].Code
	}
	apply(0, record(1, message.RecordResult, message.Attempt{Key: 1, ID: evicted.NewID(1, 0)}))
	apply(0, record(3, message.RecordResult, message.Attempt{})) // EVICTED6
	flood := make([]*message.Message, maxReplies)
	for i := range flood {
		flood[i] = record(uint64(10+i), message.RecordResult, message.Attempt{Key: uint64(10 + i)})
	}
	apply(10_000, flood...)
	var b bytes.Buffer
	_, err := s.Snapshot().WriteTo(&b)
	if err == nil {
		s, err = Load(&b)
	}
	if err != nil {
		t.Fatal(err)
	}
	for a, want := range map[message.Attempt]message.Code{
		{Key: 1, ID: evicted.NewID(2, 0)}: message.TooOld, {Key: 2, Age: 10_000}: message.TooOld,
		{Key: 2, ID: evicted.NewID(2, 0)}: message.Done, {Key: 2, Age: 2_000}: message.Done,
		{Key: 3, ID: evicted.NewID(2, 0)}: message.TooOld,
	} {
		if got := apply(0, record(a.Key, message.RecordQuery, a)); got != want {
			t.Errorf("%+v: %s, want %s", a, got, want)
		}
	}
}

package audit

import (
	"encoding/hex"
	"log/slog"
	"slices"
	"time"

	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

const (
	// SlowAfter is how long a request may take on a node before it is logged.
	SlowAfter = 500 * time.Millisecond
	// maxStages is the size of the ring buffer in which Stages leaves its times for Answered. A small one is enough, because the
	// reply usually follows at once, in the same goroutine.
	maxStages = 256
)

// requestID identifies a request by its contents. A pointer would not do, because a service may have copied the message.
type requestID struct {
	client  message.ClientID
	seq     uint64
	op      message.Op
	company message.CompanyID
}

func idOf(m *message.Message) requestID { return requestID{m.Client, m.Seq, m.Op, m.Company} }

// stages is where a request has spent its time in a replica.
type stages struct {
	of          requestID
	end         time.Time
	queue, raft time.Duration
}

// Stages notes for how long a request was queued in a replica, and how long its log entry or ReadIndex took. It ignores times that
// cannot explain a slow request, so the usual request takes no lock.
func (l *Log) Stages(m *message.Message, queue, raft time.Duration) {
	if queue+raft < SlowAfter/10 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stages[l.next] = stages{of: idOf(m), end: time.Now(), queue: queue, raft: raft}
	l.next = (l.next + 1) % maxStages
}

// stagesOf returns the latest stages of a request that began at the given time, or zeros.
func (l *Log) stagesOf(m *message.Message, begin time.Time) (latest stages) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range &l.stages {
		if s.of == idOf(m) && s.end.After(begin) && s.end.After(latest.end) {
			latest = s
		}
	}
	return latest
}

// Answered logs a read or a change of data if it was slow. Other requests, such as long polls and jobs, are meant to take time.
func (l *Log) Answered(m *message.Message, result message.Code, took time.Duration) {
	if took < SlowAfter || !m.Op.Valid() {
		return
	}
	spec := m.Op.Spec()
	register := m.Op == message.REGGET || m.Op == message.REGPUT || m.Op == message.REGTAG
	if spec.Target != message.ToCompany && spec.Target != message.ToDirectory && !register {
		return
	}

	l.write(slow, func() []slog.Attr {
		attrs := texts("request", spec.Name, "result", result.String())
		if register {
			return append(attrs, slog.Uint64("register", uint64(m.Address)), milliseconds("took", took)) // Address is its number
		}

		name, key := l.describeKey(firstKey(m))
		attrs = append(attrs, slog.Any("company", m.Company))
		attrs = append(attrs, texts("table", name, "key", key)...)
		if m.Address != 0 {
			attrs = append(attrs, slog.String("address", m.Address.String()))
		}

		// Split the time into the stages that the replica has reported, and the rest.
		s := l.stagesOf(m, time.Now().Add(-took))
		raftStage := "read_index"
		if spec.Logged { // a change, which goes through the Raft log
			raftStage = "commit"
		}
		return append(attrs,
			milliseconds("took", took),
			milliseconds("queue", s.queue),
			milliseconds(raftStage, s.raft),
			milliseconds("other", max(0, took-s.queue-s.raft)))
	})
}

func milliseconds(name string, d time.Duration) slog.Attr {
	return slog.Duration(name, d.Round(time.Millisecond))
}

// firstKey returns the first of a user's keys that a request names, or nil.
func firstKey(m *message.Message) []byte {
	var keys [][]byte
	switch m.Op {
	case message.GET:
		keys = append(keys, m.Data)
	case message.CHANGE, message.PREPARE, message.LOOK, message.SCAN:
		items, _ := message.ParseItems(m.Data) // invalid items have no key
		for _, x := range items {
			keys = append(keys, x.Key)
		}
	case message.BATCH, message.GATHER:
		var x message.Element
		if r := m.Elements(); message.Batchable(m.Op, m.Value) && r.Next(&x) { // Value is the operation of the batch's elements
			keys = append(keys, x.Key)
		}
	}

	// A stored key is the table's ID of message.TableID bytes, one byte for its kind, and the rest. TableKeys marks a user's
	// key.
	isUserKey := func(k []byte) bool { return len(k) > message.TableID && k[message.TableID] == message.TableKeys }
	if i := slices.IndexFunc(keys, isUserKey); i >= 0 {
		return keys[i]
	}
	return nil
}

// describeKey returns the name of a stored key's table, and the key as users write it. The key of a lock belongs to no listed
// table, so its name is "".
func (l *Log) describeKey(key []byte) (name, text string) {
	if key == nil {
		return "", ""
	}
	id := hex.EncodeToString(key[:message.TableID])
	own := key[message.TableID+1:] // without the table's ID and the byte for the kind
	for _, t := range l.directory().Tables {
		if t.ID != id {
			continue
		}
		name = t.Name
		if kind, err := tables.ParseKey(t.Key); err == nil {
			if text, err := kind.Text(own); err == nil {
				return name, text
			}
		}
	}
	return name, string(own)
}

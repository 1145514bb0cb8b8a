package recorder

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// RECORDER1.
func TestOffAllocatesNothing(t *testing.T) {
	r, m := New(1, false), message.New(message.WRITE)
	reply, sink := func(*message.Message) {}, transport.Funcs(nil, func(*message.Message, error) {})
	if n := testing.AllocsPerRun(100, func() {
		r.Record(trace.Event{Kind: trace.Sync})
		r.Serve(m, reply)(m)
		r.Ask(2, m, sink).Done(0, m, nil)
		r.Dropped(1, 2, m)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if b := r.Fetch(trace.Query{}); len(b.Events) != 0 {
		t.Errorf("recorded while off: %+v", b.Events)
	}
}

// RECORDER2 and RECORDER4.
func TestRecordingEndsByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(1, true)
		time.Sleep(linger - time.Second)
		r.Expire()
		b := r.Fetch(trace.Query{})
		if len(b.Events) != 1 || b.Events[0].Kind != trace.Start || b.Events[0].Node != 1 {
			t.Fatalf("after a restart: %+v", b.Events)
		}
		time.Sleep(linger - time.Second)
		if r.Expire(); !r.On() {
			t.Fatal("a request did not extend the recording")
		}
		time.Sleep(2 * time.Second)
		if r.Expire(); r.On() || r.ring != nil {
			t.Fatal("it still records")
		}
		again := r.Fetch(trace.Query{Cursor: b.Cursor})
		r.Record(trace.Event{Kind: trace.Sync})
		if again = r.Fetch(trace.Query{Cursor: again.Cursor}); again.SinceUS == b.SinceUS || len(again.Events) != 1 || again.Missed != 0 {
			t.Errorf("the next recording: %+v", again)
		}
	})
}

// RECORDER3.
func TestSlowReaderLearnsWhatItMissed(t *testing.T) {
	r := New(message.MaxNodes, false)
	cursor := r.Fetch(trace.Query{}).Cursor
	const most, extra = math.MaxUint64, 10
	for i := range uint64(capacity + extra) {
		r.Record(trace.Event{Kind: trace.PreVoteReply, Way: trace.Sent, From: trace.Shell, To: trace.Shell, Company: message.MaxCompany, Term: most, Index: i, Count: most,
			Commit: most, Last: most, LogTerm: most, Rejected: true, Other: new(trace.Shell), Detail: trace.Membership, ID: math.MaxUint32, Address: most, Size: most})
	}
	next, missed := uint64(extra), uint64(0)
	for more := true; more; {
		r.Handle(cursor.Request(false), func(a *message.Message) {
			b, err := cursor.Read(a)
			if err != nil || len(a.Data) > message.MaxData {
				t.Fatalf("%d bytes: %v", len(a.Data), err)
			}
			for _, e := range b.Events {
				if e.Index != next {
					t.Fatalf("event %d, want %d", e.Index, next)
				}
				next++
			}
			more, missed = b.More, missed+b.Missed
		})
	}
	if next != capacity+extra || missed != extra {
		t.Errorf("read up to %d, and missed %d", next, missed)
	}
	if b := r.Fetch(trace.Query{Cursor: trace.Cursor{Run: cursor.Run, Next: most}}); len(b.Events) != 0 || b.Cursor != cursor {
		t.Errorf("a cursor beyond the end: %+v", b)
	}
}

func TestHeartbeatsOnlyOnRequest(t *testing.T) {
	r := New(1, false)
	r.Fetch(trace.Query{})
	r.Record(trace.Event{Kind: trace.Heartbeat, Term: 1})
	r.Fetch(trace.Query{Heartbeats: true})
	r.Record(trace.Event{Kind: trace.Heartbeat, Term: 2})
	if with, without := r.Fetch(trace.Query{Heartbeats: true}).Events, r.Fetch(trace.Query{}).Events; len(with) != 1 || with[0].Term != 2 || len(without) != 0 {
		t.Errorf("with heartbeats %+v, without %+v", with, without)
	}
}

package injector

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

func TestState(t *testing.T) {
	d := ring.Plan(message.Settings{Nodes: 4, Replicas: 3, Companies: 1, Memory: 1 << 20}, make([]string, 4))
	members := map[message.NodeID]error{1: nil, 2: refusal(2), 3: message.Errorf(message.Unavailable, "down")}
	now, seq := time.Unix(1000, 0), uint64(0)
	var s state
	do := func(op message.Op, words string, ms int64, want string) *message.Message {
		t.Helper()
		seq++
		m := message.New(op)
		m.Client, m.Seq, m.Data = message.ClientID{1}, seq, message.JSON(message.FaultRequest{Fault: words, ForMS: ms})
		before := string(message.JSON(s))
		next, data, err := s.next(m, 0, d, members, now)
		if string(message.JSON(s)) != before {
			t.Errorf("%s changed the old state", words)
		}
		got := string(data)
		if err != nil {
			got = err.Error()
		} else if !next.newerThan(s) {
			t.Errorf("%s made no newer state", words)
		} else if s = (state{}); json.Unmarshal(message.JSON(next), &s) != nil { // as another node receives it
			t.Fatalf("cannot decode %s", message.JSON(next))
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s %s: got %s, want %s", op, words, got, want)
		}
		return m
	}
	first := do(message.FAULT, "slow 0 1 50ms", 0, `"id":1`)
	do(message.FAULT, "clock 3 +2s", 500, `"left_ms":500`)
	do(message.FAULT, "partition 0|2", 0, "node 2 does not allow injected faults")
	do(message.FAULT, "disk full 4", 0, "does not exist")
	do(message.FAULT, "disk full 1", -1, "invalid fault duration")
	if got := s.replyTo(first); !strings.Contains(string(got), `"id":1`) {
		t.Errorf("a repeated request gets %s", got)
	}
	now = now.Add(time.Second)
	do(message.HEAL, "2", 0, "already ended")
	do(message.HEAL, "", 0, "slow 0 1 50ms")
	for range 2 * keptReplies {
		do(message.HEAL, "", 0, "[]")
	}
	if len(s.Replies) != keptReplies {
		t.Errorf("%d replies are kept", len(s.Replies))
	}
}

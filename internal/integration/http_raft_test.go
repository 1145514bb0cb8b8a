package integration_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// With Settings.Learn, heartbeats never stop, and followers wait for a whole election timeout even though the dead leader's
// connections close. The stream shows that, and a write, but not the written data.
func TestRaftStreamOfALearnCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, func(s *message.Settings) { s.Learn, s.Tick, s.Election, s.Heartbeat = true, 50, 60, 12 })
		a.Do(t, `POST /v1/malloc {"size":100,"name":"a"}`)
		time.Sleep(30 * time.Second)
		stream := make(chan string)
		go func() { stream <- a.Send(2, "GET /v1/raft/watch?timeout=30s").Body.String() }()
		time.Sleep(7 * time.Second)
		a.Do(t, "PUT /v1/memory/a secret")
		time.Sleep(time.Second)
		killedMS := float64(time.Now().UnixMilli())
		a.Kill(0)
		body := <-stream

		seen := map[string]int{}
		for line := range strings.Lines(body) {
			var frame struct {
				Events []struct {
					AtMS      float64 `json:"at_ms"`
					Node      int
					Kind, Way string
				}
			}
			if data, ok := strings.CutPrefix(line, "data: "); ok && json.Unmarshal([]byte(data), &frame) != nil {
				t.Fatalf("invalid frame %s", data)
			}
			for _, e := range frame.Events {
				if e.Kind != "heartbeat" || e.Node == 1 && e.AtMS < killedMS {
					seen[strings.TrimSpace(e.Way+" "+e.Kind)]++
				}
				if e.Kind == "timeout" && e.AtMS < killedMS+3000-650 { // less a heartbeat interval and a tick
					t.Errorf("node %d timed out %.0f ms after the kill", e.Node, e.AtMS-killedMS)
				}
			}
		}
		if n := seen["received heartbeat"]; n < 12 || n > 14 {
			t.Errorf("node 1 received %d heartbeats in 8 s", n)
		}
		for _, kind := range []string{"sent append", "received append", "sync", "received ack", "commit", "timeout", "sent prevote", "received vote_reply", "leader"} {
			if seen[kind] == 0 {
				t.Errorf("the stream has no %q: %v", kind, seen)
			}
		}
		if strings.Contains(body, "secret") {
			t.Error("the stream shows the written data")
		}
		if w := a.Send(1, "GET /v1/raft/watch?company=9"); w.Code != 400 {
			t.Errorf("an unknown company: %d %s", w.Code, w.Body)
		}
	})
}

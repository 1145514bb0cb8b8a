//go:build long

package launcher

import (
	"encoding/json"
	"syscall"
	"testing"
	"time"

	"dmalloc/message"
)

func TestEventLog(t *testing.T) {
	setUpProcesses(t)
	l := start(t, Config{Nodes: 3})
	ctx := testContext(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(l.Kill(ctx, 2))
	must(l.Revive(ctx, 2, false, nil))
	must(l.Pause(ctx, 1))
	must(l.Resume(ctx, 1))
	_, err := l.Fault(ctx, "slow 0 1 5ms", 0)
	must(err)
	_, err = l.Heal(ctx, "")
	must(err)
	must(l.Announce(ctx, "drill: the first phase"))
	must(syscall.Kill(state(l, 0).Pid, syscall.SIGKILL))
	eventually(t, "the death of node 0", func() bool { return state(l, 0).State == Dead })
	all, err := l.Chronicle(ctx, 0, 0)
	must(err)
	const want = "up, kill 2, start 2, revive 2, pause 1, resume 1, fault (slow 0 1 5ms), heal (slow 0 1 5ms), drill (drill: the first phase), death 0 (signal: killed)"
	if got := formatEvents(all); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}

	// A reader that is up to date waits for new events, without blocking other requests.
	last := all[len(all)-1].Number
	if news, err := l.Chronicle(ctx, last, time.Millisecond); len(news) != 0 || err != nil {
		t.Errorf("%v, %v", news, err)
	}
	if past, err := l.Chronicle(ctx, last+1000, 0); len(past) != len(all) || err != nil {
		t.Errorf("who knows another launcher's past gets %d of %d, %v", len(past), len(all), err)
	}
	answers := make(chan *message.Message, maxActiveRequests)
	for range maxActiveRequests {
		m := message.New(message.CHRONICLE)
		m.Data = message.JSON(message.ChronicleRequest{After: last, WaitMS: 1 << 40})
		l.handleRequest(m, message.NoNode, func(a *message.Message) { answers <- a })
	}
	if a := request(l, message.New(message.CHRONICLE), message.NoNode); a.Status != message.Busy {
		t.Errorf("one more than can wait: %v", a)
	}
	if a := request(l, requestFor(message.DIE, 2, 1), message.NoNode); a.Err() != nil {
		t.Error(a.Err())
	}
	for range maxActiveRequests {
		var c message.Chronicle
		if a := <-answers; json.Unmarshal(a.Data, &c) != nil || formatEvents(c.Happenings) != "kill 2" || c.NowMS == 0 {
			t.Fatalf("%v: %s", a, a.Data)
		}
	}
}

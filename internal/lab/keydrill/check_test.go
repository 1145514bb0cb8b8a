package keydrill

import (
	"maps"
	"strings"
	"testing"
	"time"
)

const sec = time.Second

// call takes a tenth of a second.
func call(start time.Duration) span { return span{start, start + sec/10} }

// expect checks that the first finding contains a text, or that there is none if the text is empty.
func expect(t *testing.T, name string, found findings, want string) {
	t.Helper()
	if want == "" && len(found) > 0 || want != "" && (len(found) == 0 || !strings.Contains(found[0].Text, want)) {
		t.Errorf("%s: found %q, want %q", name, found, want)
	}
}

func TestLocks(t *testing.T) {
	// The first holder is frozen from 1 s to 9 s, and the second and third work meanwhile.
	history := func() []tenure {
		return []tenure{
			{token: 20, acquire: call(4 * sec), deadline: 6 * sec, release: 5 * sec, counter: 0, write: call(4500 * time.Millisecond), outcome: committed},
			{token: 10, acquire: call(1 * sec), deadline: 3 * sec, release: Never, counter: 0, write: call(9 * sec), outcome: fenced},
			{token: 30, acquire: call(5 * sec), deadline: 7 * sec, release: 6 * sec, counter: 1, write: call(5500 * time.Millisecond), outcome: committed},
		}
	}
	for _, c := range []struct {
		name          string
		change        func(h []tenure)
		clocks        skews
		final         int64
		lock, counter string
	}{
		{"correct", func([]tenure) {}, nil, 2, "", ""},
		{"an unanswered increment happened", func(h []tenure) { h[0].outcome = unknown }, nil, 2, "", ""},
		{"an unanswered increment did not happen", func(h []tenure) { h[2].outcome = unknown }, nil, 1, "", ""},
		{"the frozen holder writes", func(h []tenure) { h[1].outcome = committed }, nil, 1, "although token 20 was granted", "lost update"},
		{"the frozen holder writes without an answer", func(h []tenure) { h[1].outcome = unknown }, nil, 1, "", "at least 2"},
		{"a stale read", func(h []tenure) { h[2].counter = 0 }, nil, 1, "", "lost update"},
		{"an increment counts twice", func([]tenure) {}, nil, 3, "", "at most 2"},
		{"a token is reused", func(h []tenure) { h[2].token = 20 }, nil, 2, "granted twice", ""},
		{"tokens go back", func(h []tenure) { h[1].token = 25 }, nil, 2, "after the larger token 25", ""},
		{"two holders", func(h []tenure) { h[1].deadline = 6 * sec }, nil, 2, "was not released", ""},
		{"two holders by a fast clock", func(h []tenure) { h[1].deadline = 6 * sec }, skews{{3 * sec, 4 * sec, 2 * sec}}, 2, "", ""},
		{"two holders after a fast clock", func(h []tenure) { h[1].deadline = 6 * sec }, skews{{0, sec / 2, 2 * sec}}, 2, "was not released", ""},
		{"lost before the deadline", func(h []tenure) { h[2].outcome = fenced }, nil, 1, "had lost the lock", ""},
	} {
		h := history()
		c.change(h)
		expect(t, c.name, checkLocks(h, c.clocks), c.lock)
		expect(t, c.name, checkCounter(h, c.final), c.counter)
	}
}

func TestExpiry(t *testing.T) {
	there := func(start, left time.Duration) read { return read{call(start), 1, left} }
	gone := func(start time.Duration) read { return read{call: call(start)} }
	for _, c := range []struct {
		name   string
		ttl    time.Duration // of a put at 10 s
		reads  []read
		clocks skews
		want   string
	}{
		{"correct", 5 * sec, []read{there(11*sec, 4*sec), there(15*sec, unknownTTL), gone(15 * sec), gone(16 * sec)}, nil, ""},
		{"correct without a TTL", 0, []read{there(99*sec, 0)}, nil, ""},
		{"early", 5 * sec, []read{gone(13 * sec)}, nil, "too early"},
		{"early by a fast clock", 5 * sec, []read{gone(13 * sec)}, skews{{12 * sec, Never, 2 * sec}}, ""},
		{"early by a slow and a fast clock", 5 * sec, []read{gone(13 * sec)}, skews{{9 * sec, 11 * sec, -sec}, {12 * sec, 14 * sec, sec}}, ""},
		{"earlier than the skew explains", 5 * sec, []read{gone(13 * sec)}, skews{{0, Never, sec}}, "too early"},
		{"early before the skew", 5 * sec, []read{gone(13 * sec)}, skews{{14 * sec, Never, 5 * sec}}, "too early"},
		{"removed by an old deadline", 0, []read{gone(11 * sec)}, skews{{0, Never, time.Hour}}, "too early"},
		{"late", 5 * sec, []read{there(16*sec, 1)}, nil, "still existed"},
		{"late by a slow clock", 5 * sec, []read{there(16*sec, sec)}, skews{{14 * sec, 17 * sec, -2 * sec}}, ""},
		{"back under a slow clock", 5 * sec, []read{gone(15 * sec), there(16*sec, sec)}, skews{{14 * sec, 17 * sec, -2 * sec}}, "came back"},
		{"an older value", 0, []read{{call(11 * sec), 7, 0}}, nil, "had the value 7"},
		{"the deadline is dropped", 5 * sec, []read{there(11*sec, 0)}, nil, "has changed"},
		{"the deadline restarts", 5 * sec, []read{there(13*sec, 5*sec)}, nil, "has changed"},
		{"the deadline moves forward", 5 * sec, []read{there(11*sec, sec)}, nil, "has changed"},
		{"an old deadline stays", 0, []read{there(11*sec, sec)}, nil, "has changed"},
	} {
		p := &put{key: "e/a", value: 1, ttl: c.ttl, call: call(10 * sec), version: 5, reads: c.reads, removal: Never}
		expect(t, c.name, checkExpiry([]*put{p}, c.clocks), c.want)
	}
	expect(t, "versions go back", checkExpiry([]*put{{key: "e/a", version: 5}, {key: "e/b", version: 3}, {key: "e/a"}, {key: "e/a", version: 4}}, nil), "version 4 after version 5")
}

func TestWatch(t *testing.T) {
	puts := []*put{
		{key: "e/a", value: 1, call: call(1 * sec), version: 10, removal: 5 * sec},
		{key: "e/a", value: 2, call: call(6 * sec), version: 20, removal: Never},
		{key: "e/b", value: 3, call: call(1 * sec), version: 11, removal: Never},
		{key: "e/b", value: 4, call: call(2 * sec), ttl: 5 * sec, removal: Never},
	}
	set := func(key string, value int64, version uint64) event {
		return event{key: key, value: value, version: version}
	}
	gone := func(key string, at time.Duration) event { return event{at: at, key: key, gone: true} }
	for _, c := range []struct {
		name   string
		events []event
		want   string
	}{
		{"correct", []event{set("e/a", 1, 10), set("e/a", 1, 10), gone("e/a", 5*sec), set("e/a", 2, 20), set(mobileKey(0), 9, 3), gone(mobileKey(0), sec)}, ""},
		{"a skipped put expires", []event{set("e/b", 3, 11), gone("e/b", 7*sec)}, ""},
		{"a resumed watcher hears of one removal twice", []event{gone("e/b", 7*sec), gone("e/b", 8*sec)}, ""},
		{"an unseen key expires early", []event{gone("e/b", 6*sec)}, "is gone"},
		{"a skipped put expires early", []event{set("e/b", 3, 11), gone("e/b", 6*sec)}, "is gone"},
		{"gone before its removal", []event{set("e/a", 1, 10), gone("e/a", 4*sec)}, "is gone"},
		{"an old removal arrives late", []event{set("e/a", 2, 20), gone("e/a", 7*sec)}, "is gone"},
		{"a move looks like a removal", []event{set(fixedKey(0), 100, 3), gone(fixedKey(0), sec)}, "is gone"},
		{"versions go back", []event{set("e/a", 2, 20), set("e/a", 1, 10)}, "after version 20"},
		{"a removed version comes back", []event{set("e/a", 1, 10), gone("e/a", 5*sec), set("e/a", 1, 10)}, "after its removal"},
		{"a value with another version", []event{set("e/a", 1, 20)}, "no client wrote"},
		{"a value of another key", []event{set("e/a", 4, 20)}, "no client wrote"},
		{"two values of one version", []event{set(counterKey, 1, 5), set(counterKey, 2, 5)}, "no client wrote"},
	} {
		expect(t, c.name, checkWatch("a watcher", c.events, puts, nil), c.want)
	}
}

func TestRows(t *testing.T) {
	table := map[string]row{counterKey: {value: 7}, "e/a": {1, true}}
	for key := range openingBalances() {
		table[key] = row{value: deposit}
	}
	for _, c := range []struct {
		name          string
		change        func(map[string]row)
		torn          bool
		copy, watcher string // how it differs from the table, as an imported copy and as a watcher's state
	}{
		{"unchanged", func(map[string]row) {}, false, "", ""},
		{"half of a transfer", func(m map[string]row) { m[fixedKey(0)] = row{value: deposit - 1} }, true, "instead of", "instead of"},
		{"a key in neither place", func(m map[string]row) { delete(m, mobileKey(0)) }, true, "is missing", "is missing"},
		{"a key in both places", func(m map[string]row) { m[mobileKey(mobileNames-1)] = row{} }, true, "should not exist", "should not exist"},
		{"expired", func(m map[string]row) { delete(m, "e/a") }, false, "", "is missing"},
		{"without its deadline", func(m map[string]row) { m["e/a"] = row{value: 1} }, false, "lost its deadline", "lost its deadline"},
		{"with a deadline", func(m map[string]row) { m[counterKey] = row{7, true} }, false, "gained a deadline", "gained a deadline"},
	} {
		got := maps.Clone(table)
		c.change(got)
		if why := tornLedger(got); (why != "") != c.torn {
			t.Errorf("%s: %q", c.name, why)
		}
		for mayExpire, want := range map[bool]string{true: c.copy, false: c.watcher} {
			if d := difference(got, table, mayExpire); (d == "") != (want == "") || !strings.Contains(d, want) {
				t.Errorf("%s: the difference is %q, want %q", c.name, d, want)
			}
		}
	}
}

package drill

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// testConfig names its kinds of faults, so that its plan keeps the kills that these tests need when the defaults change.
func testConfig() Config {
	return Config{Seed: 7, Length: 10 * time.Second, Nodes: 5, Replicas: 5, Companies: 1, HealTimeout: 10 * time.Second, Clients: 4, Rate: 100, Timeout: time.Second,
		Kinds: []Kind{Kill, Pause, Partition, OneWay, Slow, Drop}}
}

// runOnFake runs a drill against a fakeCluster on synctest's fake clock.
func runOnFake(t *testing.T, w *fakeCluster, cfg Config) (res *Result) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var err error
		if res, err = Run(t.Context(), w.cluster(), cfg, nil); err != nil {
			t.Fatal(err)
		}
	})
	return res
}

func TestCorrectHeapPasses(t *testing.T) {
	w := newFakeCluster(5, correct)
	res := runOnFake(t, w, testConfig())
	t.Log(res.Story())
	if !res.OK() || len(res.Findings) != 0 {
		t.Fatal("a correct heap failed")
	}
	if res.Operations < 1000 || res.Unknown == 0 || len(res.Faults) < 3 || res.LongestMS == 0 {
		t.Errorf("the run had too little activity: %+v", res)
	}
	if len(w.blocks) != 0 || len(w.dead) != 0 || len(w.paused) != 0 {
		t.Errorf("left behind: %d blocks, dead %v, frozen %v", len(w.blocks), w.dead, w.paused)
	}
	j, err := json.Marshal(res)
	var back map[string]any
	if err != nil || json.Unmarshal(j, &back) != nil || back["verdict"] != "pass" || back["seed"] != 7.0 {
		t.Errorf("%s %v", j, err)
	}
	var page bytes.Buffer
	if err := res.WriteHTML(&page); err != nil || !strings.Contains(page.String(), "<html") {
		t.Errorf("no page: %v", err)
	}
}

// Each injected bug is detected by one of the expected checks.
func TestBrokenHeapsFail(t *testing.T) {
	slow.Skip(t)
	for _, c := range []struct {
		bug    bug
		checks []string
	}{
		{losesWrite, []string{history.Lost, history.Stale, history.NotLinear}},
		{staleRead, []string{history.Stale, history.Lost, history.NotLinear}},
		{appliesTwice, []string{history.Twice, history.NotLinear}},
		{noWriteBack, []string{history.Stale, history.NotLinear, history.Lost}},
		{overlapping, []string{history.Overlap}},
		{keepsBytes, []string{history.Invented}},
		{freedIsRead, []string{history.Reused}},
		{leaks, []string{history.Leak}},
		{tears, []string{history.Invented}},
		{losesBlock, []string{history.Lost}},
		{mallocsTwice, []string{history.Twice, history.Leak}},
		{oldTokens, []string{history.Leases}},
		{neverHeals, []string{history.Stuck}},
	} {
		t.Run(string(c.bug), func(t *testing.T) {
			res := runOnFake(t, newFakeCluster(5, c.bug), testConfig())
			if res.OK() {
				t.Fatal("it passed")
			}
			seen := map[string]bool{}
			for _, f := range res.Findings {
				seen[f.Check] = true
			}
			for _, want := range c.checks {
				if seen[want] {
					t.Log(res.Story())
					if e := res.Example(); e != nil {
						var page bytes.Buffer
						if err := res.WriteHTML(&page); err != nil || page.Len() < 1000 {
							t.Errorf("no picture: %v", err)
						}
					}
					return
				}
			}
			t.Errorf("the drill failed, but with none of the checks %v:\n%s", c.checks, res.Story())
		})
	}
}

// A fault that cannot be injected fails the drill, also when the heap is fine.
func TestRefusedFaultFails(t *testing.T) {
	w := newFakeCluster(5, correct)
	script := "sleep 1\nclock 1 +2s\nsleep 1\nkill 2\nsleep 1\nrevive 2\n"
	w.refuse["clock 1 +2s"] = message.Errorf(message.Unsupported, "no clock")
	cfg := testConfig()
	cfg.Script, _ = ParseScript(script)
	cfg.Length = 0
	res := runOnFake(t, w, cfg)
	if res.OK() || len(res.Findings) != 1 || res.Findings[0].Check != history.NotInject {
		t.Fatal(res.Story())
	}
	if res.Steps[0].After != time.Second {
		t.Errorf("the first pause was recorded as %v", res.Steps[0].After)
	}
	if res.Faults["kill"] != 1 || res.Faults["clock"] != 0 {
		t.Errorf("%v", res.Faults)
	}
}

// A fault that could not be injected is not ended.
func TestRefusedFaultIsNotEnded(t *testing.T) {
	w := newFakeCluster(5, correct)
	w.refuse["kill 2"] = message.Errorf(message.Unsupported, "no helper")
	cfg := testConfig()
	cfg.Script, _ = ParseScript("sleep 1\nkill 2\nsleep 1\nrevive 2\nsleep 1")
	res := runOnFake(t, w, cfg)
	if got := strings.Join(w.lines, "; "); got != "kill 2; heal" || res.OK() || len(res.Faults) != 0 {
		t.Errorf("%s\n%s", got, res.Story())
	}
}

// Unanswered mallocs leave orphaned allocations, which the drill recognizes by size and frees.
func TestUnansweredMallocPasses(t *testing.T) {
	w := newFakeCluster(5, silentMalloc)
	if res := runOnFake(t, w, testConfig()); !res.OK() || len(res.History.Lost) < 3 || len(w.blocks) != 0 {
		t.Error(res.Story(), len(w.blocks))
	}
}

// The drill ends the faults that a script leaves active, accepts a revive of a running node, and wipes a node that rejects its
// files.
func TestDrillEndsFaultsAndWipesCorruptNodes(t *testing.T) {
	for _, c := range []struct{ script, refused, then, kinds string }{
		{"sleep 2\nkill 2\nsleep 1\npause 1\nsleep 1", "", "revive 2", "1 kill, 1 pause"},
		{"sleep 3\nrevive 2", "", "heal", "none"},
		{"sleep 2\nkill 2\nsleep 1\ncorrupt 2\nrevive 2", "revive 2", "revive 2 --wipe", "1 corrupt, 1 kill, 1 wipe"},
	} {
		w := newFakeCluster(5, correct)
		if c.refused != "" {
			w.refuse[c.refused] = message.Errorf(message.Corrupt, "kept files were altered")
		}
		cfg := testConfig()
		cfg.Script, _ = ParseScript(c.script)
		res := runOnFake(t, w, cfg)
		if !res.OK() || len(w.dead)+len(w.paused) != 0 || !strings.Contains(res.Script(), "\n"+c.then+"\n") || res.faultList() != c.kinds {
			t.Errorf("%q: dead %v, frozen %v\n%s%s", c.script, w.dead, w.paused, res.Story(), res.Script())
		}
	}
}

// An interrupted drill heals the cluster and fails.
func TestInterruptedDrillHealsAndFails(t *testing.T) {
	w := newFakeCluster(5, correct)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		res, err := Run(ctx, w.cluster(), testConfig(), nil)
		if err != nil || res.OK() || res.Findings[0].Check != history.Idle || len(w.dead)+len(w.paused)+len(w.blocks) != 0 {
			t.Errorf("%v %v %v", res, err, w.dead)
		}
	})
}

// A drill that cannot start returns an error and injects no fault.
func TestDrillThatCannotStartInjectsNothing(t *testing.T) {
	for name, change := range map[string]func(*Config, *fakeCluster){
		"unhealthy":    func(_ *Config, w *fakeCluster) { w.dead[3] = true },
		"no such node": func(c *Config, _ *fakeCluster) { c.Script, _ = ParseScript("kill 9") },
		"too many":     func(c *Config, _ *fakeCluster) { c.Clients = 10_000 },
		"one replica":  func(c *Config, _ *fakeCluster) { c.Replicas, c.Kinds = 1, []Kind{Kill} },
	} {
		cfg, w := testConfig(), newFakeCluster(5, correct)
		change(&cfg, w)
		synctest.Test(t, func(t *testing.T) {
			if res, err := Run(t.Context(), w.cluster(), cfg, nil); err == nil || len(w.lines) != 0 {
				t.Errorf("%s: %v, %v", name, res, w.lines)
			}
		})
	}
}

// A key allows only a few concurrent writes, and is retired after too many calls or unknown outcomes.
func TestKeyPool(t *testing.T) {
	r := newKeyPool()
	if _, _, create := r.pick(0); !create {
		t.Fatal("pick did not ask to fill an empty slot")
	}
	if _, _, create := r.pick(0); create {
		t.Fatal("pick asked two callers to fill one slot")
	}
	a := &target{}
	r.put(0, a)
	for i := range maxOpenWrites + 1 {
		if got, readOnly, _ := r.pick(0); got != a || readOnly != (i == maxOpenWrites) {
			t.Fatalf("write %d: %v %v", i, got, readOnly)
		}
	}
	for range maxOpenWrites {
		r.done(0, a, false, true)
	}
	if got, _, create := r.pick(0); got != nil || !create || len(r.all()) != 1 {
		t.Error("a key with unknown writes stays hot")
	}
	b := &target{}
	r.put(0, b)
	for range maxKeyCalls {
		r.pick(0)
		r.done(0, b, false, false)
	}
	if got, _, _ := r.pick(0); got == b {
		t.Error("a key was never retired")
	}
}

// Replaying a result's script runs the same commands.
func TestReplay(t *testing.T) {
	a := newFakeCluster(5, correct)
	first := runOnFake(t, a, testConfig())
	cfg := testConfig()
	var err error
	if cfg.Script, err = ParseScript(first.Script()); err != nil {
		t.Fatal(err)
	}
	cfg.Length = 0
	b := newFakeCluster(5, correct)
	second := runOnFake(t, b, cfg)
	if !second.OK() {
		t.Fatal(second.Story())
	}
	// The replay ends with one more heal, which its own cleanup adds.
	if got, want := strings.Join(b.lines, "\n"), strings.Join(a.lines, "\n"); !strings.HasPrefix(got, want) {
		t.Errorf("replayed\n%s\nwas\n%s", got, want)
	}
}

// A full recorder ends the drill early and fails it. The drill still heals the cluster and frees everything.
func TestFullRecorderFails(t *testing.T) {
	w := newFakeCluster(5, correct)
	cfg := testConfig()
	cfg.Length, cfg.MaxCalls = time.Hour, 2000
	res := runOnFake(t, w, cfg)
	if res.OK() || len(res.Findings) != 1 || res.Findings[0].Check != history.Idle || len(w.dead)+len(w.paused)+len(w.blocks) != 0 || len(res.Done) > 100 {
		t.Errorf("%s%d faults, %d blocks", res.Story(), len(res.Done), len(w.blocks))
	}
}

// The history records the tags in register replies.
func TestTagsAreRecorded(t *testing.T) {
	w := newFakeCluster(3, correct)
	w.tags = true
	res := runOnFake(t, w, testConfig())
	reads, writes := 0, 0
	for _, o := range res.History.Ops {
		if ok := o.Key.Space == history.Registers && !o.Unknown && o.Code == message.Done && o.Torn == "" && !o.Tag.IsZero(); ok && o.Do == history.Read {
			reads++
		} else if ok {
			writes++
		}
	}
	if !res.OK() || reads == 0 || writes == 0 {
		t.Errorf("%d reads and %d writes with a tag\n%s", reads, writes, res.Story())
	}
}

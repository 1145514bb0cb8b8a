//go:build long

// These tests search for failures under injected faults. doc.go explains how to run them.

package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dmalloc/internal/lab/drill"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// Clients write and read a few registers over HTTP, each request at another node, while nodes are killed, frozen and wiped and the
// registers move. The history must be linearizable.
func TestRegistersLinearizableOverHTTP(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "5")
	nodes := l.do("nodes").Nodes
	var (
		mu    sync.Mutex
		ops   []history.Op
		stop  atomic.Bool
		done  atomic.Int64
		wg    sync.WaitGroup
		begin = time.Now()
	)
	const frozen = 3 * time.Second // a frozen node answers nothing
	worker := func(n int) {
		rng := rand.New(rand.NewPCG(9, uint64(n)))
		for i := 0; !stop.Load(); i++ {
			o := history.Op{Key: history.Key{Space: history.Registers, ID: rng.Uint64N(5)}, Client: n}
			node := nodes[rng.IntN(len(nodes))].HTTP
			o.Call = time.Since(begin).Nanoseconds()
			var status int
			if rng.IntN(2) == 0 {
				o.Do, o.Arg = history.Write, history.MakeValue(n, uint32(i))
				status, _ = l.askWithin(frozen, "POST", node, "/write?timeout=2s", fmt.Sprintf(`{"addr":%d,"value":"%d"}`, o.Key.ID, o.Arg))
			} else {
				var got map[string]any
				status, got = l.askWithin(frozen, "GET", node, fmt.Sprintf("/read/%d?timeout=2s", o.Key.ID), "")
				text, _ := got["value"].(string)
				o.ParseGot(text)
			}
			o.Return = time.Since(begin).Nanoseconds()
			switch {
			case status == http.StatusOK, o.Do == history.Read && status == http.StatusNotFound:
			case status >= 400 && status < 500 && status != http.StatusNotFound:
				t.Errorf("%+v: %d", o, status)
			case o.Do == history.Read:
				continue // it told nothing
			default:
				o.Unknown, o.Return = true, history.Forever
			}
			mu.Lock()
			ops = append(ops, o)
			mu.Unlock()
			done.Add(1)
		}
	}
	for n := range 8 {
		wg.Go(func() { worker(n) })
	}
	l.underFaults([][2]string{{"kill 0", "revive 0"}, {"pause 1", "resume 1"}, {"reg spread 0 1 2 3", "reg spread 0 1 2 3 4"}, {"kill 4", "revive 4 --wipe --yes"}, {"pause 2", "reg spread 0 1 2 3"}, {"resume 2", "reg spread 0 1 2 3 4"}}, &done)
	stop.Store(true)
	wg.Wait()
	judge(t, ops)
}

// The same faults pass on signed registers and fail on plain ones.
func TestDrillWithLiars(t *testing.T) {
	t.Parallel()
	script := filepath.Join(t.TempDir(), "lies.txt")
	if err := os.WriteFile(script, []byte("lie 1 other\nsleep 1.5\nheal\nkill 2\nsleep 0.5\nrevive 2\nlie 3 split\nsleep 1\nheal\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for registers, want := range map[string]string{"signed": `"verdict":"pass"`, "plain": "a lie of node"} {
		out, _ := exec.Command(binary, "drill", "-q", "-o", "json", "-n", "4", "--registers", registers, "--seed", "1", "--replay", script).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("%s: %s", registers, out)
		}
	}
}

// Two threads on each of three nodes add to the same words. DMALLOC_SEEDS asks for more seeds.
func TestAddsAreExactUnderFaults(t *testing.T) {
	h := host(t, "-n", "3")
	all := []*process{h.hand(0, "hand", "sum"), h.hand(1, "hand", "sum"), h.hand(2, "hand", "sum")}
	address := h.memory("sum", func(message.Mapped) bool { return true }).Address
	company, _ := address.Company()
	moves := func() {
		for _, p := range all {
			before := p.number("counted")
			h.until("a program counts on", func() bool { return p.number("counted") > before+1000 })
		}
	}
	isolate := func(n int) string { return fmt.Sprintf("partition %d|%d,%d --yes", n, (n+1)%3, (n+2)%3) }
	during := func(begin, end string, d time.Duration) {
		h.must(begin)
		time.Sleep(d)
		h.must(end)
	}
	faults := []func(node int, d time.Duration){
		func(n int, d time.Duration) {
			for i := range 4 {
				h.signalWorker((n+i)%3, syscall.SIGKILL)
				time.Sleep(d / 4)
			}
		},
		func(n int, d time.Duration) { during(fmt.Sprint("kill --yes ", n), fmt.Sprint("revive ", n), d) },
		func(n int, d time.Duration) {
			h.until("the node leads", func() bool { return h.do("lead %s %d", company, n).OK })
			during(fmt.Sprint("kill --yes ", n), fmt.Sprint("revive ", n), d)
		},
		func(n int, d time.Duration) { during(fmt.Sprintf("partition %d>%d --yes", n, (n+1)%3), "heal", d) },
		func(n int, d time.Duration) { during(isolate(n), "heal", d) },
		func(n int, d time.Duration) { // a program that fights for the pages is killed
			p := h.hand(n, "hand", "sum")
			p.want("count 4 8", "0")
			time.Sleep(d)
			p.kill()
		},
	}
	seeds, _ := strconv.Atoi(os.Getenv("DMALLOC_SEEDS"))
	for seed := range max(seeds, 5) {
		dice := rand.New(rand.NewPCG(uint64(seed), 0))
		for _, p := range all {
			p.want("count 4 0", "0")
		}
		for _, i := range dice.Perm(len(faults)) {
			faults[i](dice.IntN(3), time.Duration(dice.IntN(400))*time.Millisecond)
			moves()
		}
		switch seed % 5 { // for longer than a node may use its pages
		case 1:
			h.signalWorker(dice.IntN(3), syscall.SIGSTOP)
		case 3:
			during(isolate(dice.IntN(3)), "heal", 3500*time.Millisecond)
		}
		moves()
		var counted, read uint64
		for _, p := range all {
			counted += p.number("stop")
		}
		for page := range message.Addr(4) {
			n, err := h.heap.FetchAdd(within(t, time.Minute), address+page*message.PageSize, 0)
			h.check(err)
			read += n
		}
		if seen := all[seed%3].number("sum"); seen != counted || read != counted {
			t.Fatalf("seed %d: %d were added; a program sees %d, and a client %d", seed, counted, seen, read)
		}
		t.Logf("seed %d: %d", seed, counted)
	}
}

// DRILL71, DRILL72, LOCKDRILL1 to LOCKDRILL4. Workers are killed beside the drill's own faults.
func TestProgramsAndClientsAreLinearizable(t *testing.T) {
	h := host(t, "-n", "3")
	fmt.Fprintln(h.live.in, "drill --seed 18 --for 6s --mapped 3 --clients 1 --stuck 1m --faults kill,pause,partition")
	for i := range 9 {
		time.Sleep(600 * time.Millisecond)
		h.signalWorker(i%3, syscall.SIGKILL)
	}
	var r drill.Result
	if h.out.Scan(); json.Unmarshal(h.out.Bytes(), &r) != nil || !r.OK() || r.Mapped.Programs == 0 || r.Mapped.Clients == 0 {
		t.Fatalf("%s\n%s", h.out.Text(), h.err)
	}
	if l := r.Mapped.Locks; l.Flock == 0 || l.OwnerDead == 0 {
		t.Errorf("the locks were not tested: %v", l)
	}
	t.Log(r.Mapped, r.Faults)
}

func TestHeapUnderSanitizers(t *testing.T) {
	h := host(t, "-n", "3")
	for _, options := range []string{"", "keep=5MiB"} {
		p := h.begin(1, "env", "DMALLOC="+options, compiled(t, "heap-asan"))
		p.says("ready")
		h.memory("heap-asan", func(m message.Mapped) bool { return options == "" || halfElsewhere(m) })
		p.finishes()
	}
}

func (p *process) number(line string) uint64 {
	p.h.t.Helper()
	n, err := strconv.ParseUint(p.ask(line), 10, 64)
	if err != nil {
		p.h.t.Fatalf("%s: %v: %s", line, err, p.said())
	}
	return n
}

//go:build long

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// The shell of format 7 ignores zones. It shares registers with a current client while one zone after another fails.
func TestReleasedShellWithZones(t *testing.T) {
	released := buildReleased(t, format7Commit, "./cmd/dmalloc", nil)
	east, west, north := []int{0, 3, 6}, []int{1, 4}, []int{2, 5}
	f := newFleet(t, 7, "--memory", "16MiB", "--replace-after", "never")
	startZone := func(name string, hosts []int) {
		for _, i := range hosts {
			f.run(i, f.command(i, "--zone", name))
		}
	}
	startZone("east", east)
	startZone("west", west)
	startZone("north", north)
	f.ready(slices.Concat(east, west, north)...)

	address := f.address(north[0])
	conn, err := client.Dial(within(t, requestLimit), address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var config message.Registers
	f.await("the sites of the registers", func() bool {
		d, err := conn.Decided(within(t, requestLimit))
		if err != nil {
			return false
		}
		config = d.Registers
		hasZones := !slices.ContainsFunc(d.Nodes, func(n message.Node) bool { return n.Zone == "" })
		return hasZones && len(config.Next) == 0 && config.Layout().Equal(ring.WantedLayout(d))
	})

	// The released shell looks for the first register only in the east, so no node hears its request while that zone is down.
	addresses := []uint64{
		registerChosenIn(t, config, east, 3),
		registerChosenIn(t, config, east, 2),
		registerChosenIn(t, config, west, 2),
	}
	for _, a := range addresses {
		f.shell(north[0], fmt.Sprintf("reg w %d 0", a))
	}
	load := startRegisterLoad(t, addresses,
		currentRegisterClient(conn.Heap),
		startReleasedShell(t, released, address).access,
		startReleasedShell(t, released, address).access)
	load.progress(f)

	f.kill(east...)
	load.progress(f)
	f.awaitDead(conn.Heap, east)
	fresh := startReleasedShell(t, released, address)
	fresh.expect(fmt.Sprint("reg r ", addresses[0]), `"ok":true`)
	fresh.expect("status", `"verdict":"degraded`)
	fresh.expect("recover registers", "the registers need no recovery")
	fresh.expect("snap", `"registers":3`)

	// The shells have left out the east, and now need it.
	startZone("east", east)
	f.ready(east...)
	f.await("a healthy cluster", func() bool {
		report, err := conn.Status(within(t, requestLimit))
		return err == nil && strings.HasPrefix(report.Verdict, "healthy")
	})
	load.progress(f)
	f.kill(west...)
	load.progress(f)

	f.awaitDead(conn.Heap, west)
	fresh.expect("reg spread 0 2 3 5", `"ok":true`)
	load.progress(f)
	load.judge()
}

// registerChosenIn returns a register for which a client that ignores sites chooses this many nodes of a zone.
func registerChosenIn(t *testing.T, config message.Registers, zone []int, want int) uint64 {
	for address := range uint64(ring.Shards) {
		shard := ring.Shard(message.RegisterID{Address: address})
		inZone := 0
		for _, m := range ring.Replicas(shard, config.Members, message.RegisterLayout{Replicas: config.Replicas}) {
			if slices.Contains(zone, int(m.Node)) {
				inZone++
			}
		}
		if inZone == want {
			return address
		}
	}
	t.Fatalf("no register has %d replicas on nodes %v", want, zone)
	return 0
}

// awaitDead waits until the failure detector of every running node has given up on some hosts.
func (f *fleet) awaitDead(heap *client.Heap, hosts []int) {
	f.t.Helper()
	for i := range f.running {
		f.await(fmt.Sprintf("node %d to consider nodes %v dead", i, hosts), func() bool {
			var status message.NodeStatus
			reply, err := heap.Ask(within(f.t, requestLimit), message.NodeID(i), message.New(message.STATUS))
			if err != nil || json.Unmarshal(reply.Data, &status) != nil {
				return false
			}
			return !slices.ContainsFunc(status.Detector, func(peer message.PeerState) bool {
				givenUp := peer.State == "dead" || peer.State == "unknown" // to a node that started just before their death
				return slices.Contains(hosts, int(peer.Node)) && !givenUp
			})
		})
	}
}

// releasedShell is a running shell that answers each command with a line of JSON.
type releasedShell struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

func startReleasedShell(t *testing.T, program, address string) *releasedShell {
	cmd := exec.Command(program, "shell", "--connect", address, "--timeout", "1m", "-y", "-o", "json")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return &releasedShell{t, in, bufio.NewReader(out)}
}

// run returns "" if the shell has exited.
func (s *releasedShell) run(command string) string {
	_, _ = fmt.Fprintln(s.in, command)
	line, _ := s.out.ReadString('\n')
	return line
}

func (s *releasedShell) expect(command, want string) {
	s.t.Helper()
	if got := s.run(command); !strings.Contains(got, want) {
		s.t.Errorf("`%s` in the released shell: got %s, want %s", command, got, want)
	}
}

// registerClient performs a read or a write of a register that holds a decimal number. It returns the tag, and the value of a read.
type registerClient func(context.Context, history.Op) (message.Tag, string, error)

func (s *releasedShell) access(_ context.Context, o history.Op) (message.Tag, string, error) {
	command := fmt.Sprint("reg r ", o.Key.ID)
	if o.Do == history.Write {
		command = fmt.Sprintf("reg w %d %d", o.Key.ID, o.Arg)
	}

	var answer struct {
		OK    bool
		Tag   message.Tag
		Value string
	}
	line := s.run(command)
	if err := json.Unmarshal([]byte(line), &answer); err != nil || !answer.OK {
		return message.Tag{}, "", fmt.Errorf("the released shell answered %q", line)
	}
	return answer.Tag, answer.Value, nil
}

func currentRegisterClient(h *client.Heap) registerClient {
	return func(ctx context.Context, o history.Op) (message.Tag, string, error) {
		if o.Do == history.Write {
			tag, err := h.WriteRegister(ctx, o.Key.ID, strconv.AppendUint(nil, o.Arg, 10))
			return tag, "", err
		}
		r, err := h.ReadRegister(ctx, o.Key.ID)
		return r.Tag, string(r.Value), err
	}
}

// registerLoad has several clients read and write the same registers, and records a history. Every failed request fails the test.
type registerLoad struct {
	t        *testing.T
	recorder *history.Recorder
	rounds   []atomic.Uint64 // by client; a round visits every register
	stop     context.CancelFunc
	workers  sync.WaitGroup
}

func startRegisterLoad(t *testing.T, addresses []uint64, clients ...registerClient) *registerLoad {
	begin := time.Now()
	running, stop := context.WithCancel(t.Context())
	l := &registerLoad{
		t:        t,
		recorder: history.NewRecorder(func() time.Duration { return time.Since(begin) }, math.MaxInt),
		rounds:   make([]atomic.Uint64, len(clients)),
		stop:     stop,
	}
	t.Cleanup(l.workers.Wait)

	for i, c := range clients {
		log := l.recorder.Log()
		l.workers.Go(func() {
			for running.Err() == nil {
				for _, address := range addresses {
					l.call(c, log, address)
				}
				l.rounds[i].Add(1)
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	return l
}

func (l *registerLoad) call(c registerClient, log *history.Log, address uint64) {
	o := history.Op{Key: history.Key{Space: history.Registers, ID: address}, Do: history.Read, Size: 8}
	if rand.IntN(2) == 0 {
		o.Do = history.Write
		o.Arg = log.Value()
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), requestLimit)
	defer cancel()

	o = log.Start(o)
	tag, value, err := c(ctx, o)
	o.Tag = tag
	if err == nil && o.Do == history.Read {
		o.Got, err = strconv.ParseUint(value, 10, 64)
	}
	log.End(o, err)

	if err != nil && l.t.Context().Err() == nil {
		l.t.Errorf("%v: %v", o, err)
		l.stop()
	}
}

// progress waits until every client has made some more rounds.
func (l *registerLoad) progress(f *fleet) {
	l.t.Helper()
	for i := range l.rounds {
		goal := l.rounds[i].Load() + 20
		f.await("more requests", func() bool { return l.rounds[i].Load() >= goal || l.t.Failed() })
	}
	if l.t.Failed() {
		l.t.FailNow()
	}
}

// judge ends the load, and checks that its history is linearizable.
func (l *registerLoad) judge() {
	l.stop()
	l.workers.Wait()
	recorded := l.recorder.History()
	if err := history.Linearizable(recorded.Ops, requestLimit); err != nil {
		l.t.Error(err)
	}
	l.t.Logf("%d recorded calls; longest wait for a success: %v (%s)", len(recorded.Ops), recorded.Longest, recorded.Where)
}

package launcher

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/message"
)

// TestMain lets the test binary act as a host agent, a node or a launcher, depending on its first argument.
func TestMain(m *testing.M) {
	if os.Getenv("DMALLOC_TEST_PARTS") == "" || len(os.Args) < 2 {
		os.Exit(m.Run())
	}
	parts := map[string]func() error{
		"warden":   func() error { return RunHostAgent(context.Background(), os.Stdin, os.Stdout) },
		"node":     fakeNode,
		"launcher": doomedLauncher,
	}
	part := parts[os.Args[1]]
	if part == nil {
		os.Exit(m.Run())
	}
	if err := part(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// fakeNode implements a node's side of the protocol. Marker files in its directory make it misbehave. It does not exit when its
// input closes, so that tests can check that the host agent kills it.
func fakeNode() error {
	in := bufio.NewReaderSize(os.Stdin, 1<<20)
	tell := func(e Event) { _ = json.NewEncoder(os.Stdout).Encode(e) }
	fail := func(err error) error {
		tell(Event{Event: Failed, Code: message.CodeOf(err).String(), Message: err.Error()})
		return err
	}
	first, err := in.ReadBytes('\n')
	if err != nil {
		return err
	}
	var c NodeConfig
	if err := json.Unmarshal(first, &c); err != nil {
		return err
	}
	if fileExists("corrupt") {
		return fail(message.Errorf(message.Corrupt, "the files of node %s were altered", c.ID))
	}
	if fileExists("crash") {
		fmt.Fprintln(os.Stderr, "something burst")
		os.Exit(7)
	}
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fail(message.Errorf(message.InvalidArgument, "node %s: %v", c.ID, err))
	}
	h, err := net.Listen("tcp", c.HTTPListen)
	if err != nil {
		return fail(message.Errorf(message.InvalidArgument, "node %s: %v", c.ID, err))
	}
	// The garbage collector closes a listener that is no longer referenced.
	defer l.Close()
	defer h.Close()
	fmt.Println("this line is no event")
	tell(Event{Event: Listening, Address: l.Addr().String(), HTTP: h.Addr().String()})
	if fileExists("stubborn") {
		signal.Ignore(syscall.SIGTERM)
	}
	go relay(tell)
	for ready := false; ; ready = true {
		line, err := in.ReadBytes('\n')
		if err != nil {
			select {} // keep running although the launcher is gone
		}
		var told NodeInput
		if json.Unmarshal(line, &told) == nil && told.Answer != nil {
			if err := publish("answer", told.Answer.Message); err != nil {
				return err
			}
			continue
		}
		if told.Flip != nil {
			tell(fakeFlip(*told.Flip))
			continue
		}
		if err := os.WriteFile("config.json", first, 0o600); err != nil {
			return err
		}
		if err := publish("peers.json", line); err != nil {
			return err
		}
		var p Peers
		if err := json.Unmarshal(line, &p); err != nil {
			return err
		}
		if !fileExists("deaf") {
			tell(Event{Event: Faulted, FaultVersion: p.FaultVersion})
		}
		if !ready && !fileExists("slow") {
			tell(Event{Event: Ready})
		}
	}
}

// fakeFlip reports a flip whose address is the order's seed.
func fakeFlip(order FlipOrder) Event {
	report := Event{Event: Flipped, FlipNumber: order.Number}
	switch {
	case fileExists("crash"):
		os.Exit(7)
	case fileExists("empty"):
		report.Code, report.Message = message.InvalidArgument.String(), "the node stores no data"
	default:
		report.Flip = &message.MemoryFlip{Company: 1, What: "some bytes", Address: message.Addr(order.Seed)}
	}
	return report
}

// publish replaces a file atomically. It does not sync, because on a busy disk that takes longer than a node has before it is killed.
func publish(name string, b []byte) error {
	if err := os.WriteFile(name+".tmp", b, 0o600); err != nil {
		return err
	}
	return os.Rename(name+".tmp", name)
}

// relay forwards the request in the file "order" to the launcher, whenever that file appears.
func relay(tell func(Event)) {
	for n := uint64(1); ; time.Sleep(time.Millisecond) {
		if b, err := os.ReadFile("order"); err == nil {
			_ = os.Remove("order")
			tell(Event{Event: Forwarded, Order: &PipeMessage{n, b}})
			n++
		}
	}
}

func fileExists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// doomedLauncher starts a cluster, pauses a node, prints the node states and waits to be killed.
func doomedLauncher() error {
	l, err := Start(context.Background(), Config{Nodes: 3, Data: os.Getenv("DMALLOC_TEST_DATA")})
	if err != nil {
		return err
	}
	if err := l.Pause(context.Background(), 1); err != nil {
		return err
	}
	if err := json.NewEncoder(os.Stdout).Encode(l.States()); err != nil {
		return err
	}
	select {}
}

// setUpProcesses prepares a test that runs the test binary as other processes. It returns their TMPDIR, which tests check for
// leftovers.
func setUpProcesses(t *testing.T) (tmp string) {
	t.Helper()
	tmp = t.TempDir()
	t.Setenv("DMALLOC_TEST_PARTS", "1")
	t.Setenv("TMPDIR", tmp)
	return tmp
}

// start launches a cluster and closes it at the end of the test.
func start(t *testing.T, c Config) *Launcher {
	t.Helper()
	l, err := Start(testContext(t), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		pids := pidsOf(l)
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		for _, pid := range pids {
			if running(pid) {
				t.Errorf("LAUNCHER1: process %d is left", pid)
			}
		}
	})
	return l
}

// testContext returns a context with a generous timeout.
func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// eventually polls until cond is true, and fails the test after a timeout.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	ctx := testContext(t)
	for !cond() {
		select {
		case <-ctx.Done():
			t.Fatalf("never came: %s", what)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// running reports whether a process exists and is not a zombie.
func running(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	return !strings.HasPrefix(rest, "Z")
}

func pidsOf(l *Launcher) (pids []int) {
	for _, s := range l.States() {
		if s.Pid != 0 {
			pids = append(pids, s.Pid)
		}
	}
	return pids
}

// tempClusterDirs lists the temporary directories of clusters.
func tempClusterDirs(t *testing.T, tmp string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(tmp, "dmalloc-*"))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// wantError checks that err has the given code and contains each of the words.
func wantError(t *testing.T, err error, code message.Code, words ...string) {
	t.Helper()
	if message.CodeOf(err) != code || err == nil {
		t.Errorf("%v is %s; want %s", err, message.CodeOf(err), code)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%q does not say %q", err, w)
		}
	}
}

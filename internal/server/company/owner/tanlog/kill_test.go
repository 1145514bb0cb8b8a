package tanlog

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
)

// childEnv makes the test binary run as a node. The node opens the directory that the variable names, prints its entry count, and
// then writes entries and takes snapshots until it is killed.
const childEnv = "TANLOG_TEST_NODE"

func TestMain(m *testing.M) {
	dir := os.Getenv(childEnv)
	if dir == "" {
		os.Exit(m.Run())
	}
	t := &childT{}
	s := openSingleHost(t, dir)
	fmt.Println(s.count())
	rnd := newRand(uint64(os.Getpid()))
	data := randomBytes(rnd, 4<<20)
	for i := 1; ; i++ {
		n := rnd.IntN(len(data)) >> rnd.IntN(12) // large writes last long enough for a kill to interrupt them
		fmt.Println(s.write(data[:n+1]))
		if i%4 == 0 {
			s.snapshot() // allows old log files and snapshots to be deleted
		}
	}
}

// childT is a testing.TB whose Fatal exits the process.
type childT struct{ testing.TB }

func (*childT) Helper()        {}
func (*childT) Cleanup(func()) {}
func (*childT) Fatal(args ...any) {
	fmt.Fprintln(os.Stderr, args...)
	os.Exit(3)
}

// runAndKill starts a node in dir, waits for the given number of acknowledged entries and then for pause, and kills it. It
// returns the first and last entry counts that the node printed.
func runAndKill(t *testing.T, dir string, acknowledged int, pause time.Duration) (first, last uint64) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+dir)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for i := 0; lines.Scan(); i++ {
		n, err := strconv.ParseUint(lines.Text(), 10, 64)
		if err != nil {
			t.Fatalf("the node says %q", lines.Text())
		}
		if last = n; i == 0 {
			first = n
		}
		if i == acknowledged {
			time.Sleep(pause)
			_ = cmd.Process.Kill() // the node keeps writing, so this interrupts a later write
		}
	}
	_ = cmd.Wait() // it was killed
	if last == 0 && first == 0 && stderr.Len() > 0 {
		t.Logf("the node: %.300s", stderr.String())
	}
	return first, last
}

// A power failure may leave zeros in place of the unwritten part of the last record. Dragonboat does not start from such a log,
// so Check refuses it with an explanation.
func TestZerosInLastRecord(t *testing.T) {
	slow.Skip(t)
	dir := filepath.Join(t.TempDir(), "node")
	runAndKill(t, dir, 20, 0)
	path := lastMatch(t, dir, "*.log")
	all, err := recordEnds(path)
	if err != nil || len(all) < 2 {
		t.Fatal(all, err)
	}
	begin, end := all[len(all)-2], all[len(all)-1]
	if err := os.Truncate(path, (begin+end)/2); err != nil {
		t.Fatal(err)
	}
	mustCheck(t, dir)
	if err := os.Truncate(path, end); err != nil {
		t.Fatal(err)
	}
	if r, err := Check(dir); err == nil {
		t.Fatalf("accepted: %v", r)
	}
	if first, _ := runAndKill(t, dir, 1, 0); first != 0 {
		t.Fatalf("the node starts, with %d entries", first)
	}
}

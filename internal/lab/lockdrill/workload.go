package lockdrill

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/preload"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The values of program.lock: the lock that a program competes for, or setup for the first program, which initializes the mutex.
const (
	mutex = "mutex"
	flock = "flock"
	setup = "setup"
)

// The workload's replies to a program's event hold: keep the lock, or release it.
const (
	keep    = 'k'
	release = 'r'
)

const (
	holdTime    = 10 * time.Millisecond  // between a holder's lines, and between its turns
	killTime    = time.Second            // the mean time between kills, for each lock
	restartTime = 200 * time.Millisecond // before a program is replaced
	trapTime    = 200 * time.Millisecond // for a lock to reach the node that is about to fail
)

// Heap is what the workload needs of a cluster. client.Heap implements it.
type Heap interface {
	Directory(ctx context.Context) (*message.Directory, error)
	Map(ctx context.Context, name string, size uint64) (message.Mapped, error)
	AcceptLoss(ctx context.Context, a message.Addr) error
	Unmap(ctx context.Context, a message.Addr) error
	Free(ctx context.Context, a message.Addr) error
}

// program is a process that competes for a lock.
type program struct {
	id        int            // its index in Workload.programs, with which its lines begin
	lock      string         // mutex, flock or setup
	node      message.NodeID // whose mapd it uses
	in        io.WriteCloser // its standard input; nil unless it started
	kill      func()
	killed    bool     // by the workload
	successor *program // set by the checker: the last program that entered while this one had not left
}

func (p *program) String() string { return fmt.Sprintf("program %d on node %s", p.id, p.node) }

// schedule says what happens to the next holders of a lock.
type schedule struct {
	nextKill  time.Time        // the first holder after this time is killed, or else previous is
	previous  *program         // the last holder, which is now waiting again
	trap      []message.NodeID // programs on these nodes keep the lock until trapUntil (see Trap)
	trapUntil time.Time
}

// Workload is a running workload. Each runner goroutine keeps one program running, and replaces it when it ends (keepRunning).
// The reader goroutine reads all programs' lines from the pipe, checks them, and decides what each holder does next (handle).
type Workload struct {
	heap            Heap
	cluster         string                         // its ID
	library         string                         // the path of the preloaded C library
	name            string                         // of the shared memory object
	address         message.Addr                   // of that object in the heap
	nodes           []message.NodeID               // those that run on this machine
	command         func(args ...string) *exec.Cmd // runs this executable
	events          *os.File                       // the writing end of the pipe, which is the programs' standard output
	cancel          context.CancelFunc             // kills the programs, and stops the runners
	runners, reader sync.WaitGroup

	mu        sync.Mutex // guards what follows
	checker              // its methods event, failed and report check the programs, and collect the findings
	rng       *rand.Rand
	programs  []*program           // by ID, including those that have ended
	schedules map[string]*schedule // by lock
	finishing bool                 // Finish has been called, so each program takes one last turn
}

// Start creates the shared memory, and starts n programs for each lock on those of the nodes that run on this machine.
func Start(ctx context.Context, heap Heap, nodes []message.NodeID, n int, seed uint64) (*Workload, error) {
	d, err := heap.Directory(ctx)
	if err != nil {
		return nil, err
	}

	w := &Workload{
		heap:    heap,
		cluster: d.Settings.Cluster,
		name:    fmt.Sprintf("drill-locks-%08x", rand.Uint32()),
		command: ctlsock.Self,
	}
	// A node runs on this machine if its control socket is here. If none does, the last error says why.
	for _, node := range nodes {
		_, err = ctlsock.Find(w.cluster, node)
		if err == nil {
			w.nodes = append(w.nodes, node)
		}
	}
	if w.nodes == nil {
		return nil, err
	}

	w.library, err = preload.Library(ctx)
	if err != nil {
		return nil, err
	}
	memory, err := heap.Map(ctx, w.name, message.PageSize) // creates the shared memory object
	if err != nil {
		return nil, err
	}
	w.address = memory.Address
	if err := w.start(ctx, n, seed); err != nil {
		return nil, errors.Join(err, w.Free(context.WithoutCancel(ctx)))
	}
	return w, nil
}

// start initializes the mutex, and then starts the reader of the pipe and n programs for each lock.
func (w *Workload) start(ctx context.Context, n int, seed uint64) error {
	w.holders = map[string]*program{}
	w.schedules = map[string]*schedule{mutex: {}, flock: {}}
	w.rng = rand.New(rand.NewPCG(seed, 0))

	events, out, err := os.Pipe()
	if err != nil {
		return err
	}
	w.events = out
	if stderr, err := w.run(ctx, &program{lock: setup, node: w.nodes[0]}); err != nil {
		return errors.Join(fmt.Errorf("initialize the mutex: %w: %.500s", err, stderr), events.Close(), out.Close())
	}

	w.reader.Go(func() {
		defer events.Close()
		for lines := bufio.NewScanner(events); lines.Scan(); {
			w.handle(lines.Text())
		}
	})

	ctx, w.cancel = context.WithCancel(context.WithoutCancel(ctx)) // only Finish ends the programs
	for i := range n {
		w.runners.Go(func() { w.keepRunning(ctx, mutex, i) })
		w.runners.Go(func() { w.keepRunning(ctx, flock, i) })
	}
	return nil
}

// keepRunning runs one program after another, each on the next node, until one exits successfully. A program does that only
// after Finish has closed its input.
func (w *Workload) keepRunning(ctx context.Context, lock string, turn int) {
	for ; ; turn++ {
		p := &program{lock: lock, node: w.nodes[turn%len(w.nodes)]}
		stderr, err := w.run(ctx, p)
		if err == nil {
			return
		}

		w.mu.Lock()
		if p.in != nil && !p.killed && ctx.Err() == nil { // it has started, and has failed by itself
			w.failed(p, err, stderr)
		}
		accept := w.finishing && strings.Contains(stderr, "map accept")
		w.mu.Unlock()

		// The program failed because its shared memory has lost stores, and its message advises `map accept`. Follow that advice
		// only after the faults. During them, it could discard a holder that its mapd has not killed yet.
		if accept {
			_ = w.heap.AcceptLoss(ctx, w.address) // otherwise the next program fails too
		}

		if !wait.Sleep(ctx, restartTime) { // Finish has run out of time
			w.mu.Lock()
			defer w.mu.Unlock()
			w.report(history.Stuck, p, "did not get the lock after healing (%v); its standard error: %.500q", err, stderr)
			return
		}
	}
}

// run runs a program until it ends, and returns its standard error. It sets p.in only if the program started.
func (w *Workload) run(ctx context.Context, p *program) (string, error) {
	var stderr strings.Builder
	w.mu.Lock()
	p.id = len(w.programs)
	w.programs = append(w.programs, p)
	// The program calls Serve. Its environment names its node's control socket, and has the preloaded library serve shared memory.
	cmd := w.command("lock-probe", w.name, p.lock, strconv.Itoa(p.id))
	cmd.Env = append(os.Environ(), ctlsock.SocketEnv+"="+ctlsock.Path(w.cluster, p.node), "LD_PRELOAD="+w.library, "DMALLOC=shm")
	cmd.Stdout = w.events
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a group of its own, which Ctrl-C in the terminal does not reach

	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		p.in = in
		p.kill = func() { _ = cmd.Process.Kill() } // it may have exited
		cancelKill := context.AfterFunc(ctx, p.kill)
		defer cancelKill()
		if w.finishing {
			_ = in.Close() // the program takes one turn and exits
		}
	}
	w.mu.Unlock()
	if err == nil {
		err = cmd.Wait()
	}
	return stderr.String(), err
}

// handle checks a line from a program. It answers a hold, unless it kills the holder.
func (w *Workload) handle(line string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var id int
	var event string
	if _, err := fmt.Sscan(line, &id, &event); err != nil {
		return
	}

	p := w.programs[id]
	w.event(p, event)
	if event != hold || w.finishing || p.killed { // after Finish, the closed input tells a holder to release the lock
		return
	}

	// A program on a node that is about to fail keeps the lock. Any other releases it, unless a kill is due.
	s := w.schedules[p.lock]
	now := time.Now()
	reply := byte(release)
	switch {
	case now.Before(s.trapUntil) && slices.Contains(s.trap, p.node):
		reply = keep
	case now.After(s.nextKill):
		w.killOne(s, p, now)
	}

	s.previous = p
	if !p.killed {
		_, _ = p.in.Write([]byte{reply}) // this fails if its mapd has killed it
	}
}

// killOne kills the holder of a lock or, half of the time, the previous holder, which is now waiting. It schedules the next kill.
func (w *Workload) killOne(s *schedule, holder *program, now time.Time) {
	victim := holder
	count := &w.figures.KilledHolders
	hasWaiter := s.previous != nil && s.previous != holder && !s.previous.killed
	if hasWaiter && w.rng.IntN(2) == 0 {
		victim = s.previous
		count = &w.figures.KilledWaiters
	}

	s.nextKill = now.Add(time.Duration(w.rng.Int64N(int64(2 * killTime))))
	victim.killed = true
	*count++
	victim.kill()
}

// Trap prepares for a failure of some nodes that will last for length. During that time, a program on those nodes that gets one
// of the two locks keeps it. So the failure hits a holder, and if its mapd fails to kill it, it is still running when another
// node takes the lock over, which the checker notices.
func (w *Workload) Trap(ctx context.Context, nodes []message.NodeID, length time.Duration) {
	w.mu.Lock()
	locks := []string{mutex, flock}
	s := w.schedules[locks[w.rng.IntN(2)]]
	s.trap = nodes
	s.trapUntil = time.Now().Add(trapTime + length)
	w.mu.Unlock()
	wait.Sleep(ctx, trapTime)
}

// Finish gives every program one more turn, for which it waits until ctx ends (LOCKDRILL3). Call it once, after healing.
func (w *Workload) Finish(ctx context.Context) (*Figures, []history.Finding) {
	w.mu.Lock()
	w.finishing = true
	for _, p := range w.programs {
		if p.in != nil {
			_ = p.in.Close() // it is already closed if the program has ended
		}
	}
	w.mu.Unlock()

	defer w.cancel()
	stopWatching := context.AfterFunc(ctx, w.cancel)
	defer stopWatching()
	w.runners.Wait()
	_ = w.events.Close() // the programs have ended, so the reader now reaches the end of the pipe
	w.reader.Wait()
	return &w.figures, w.found
}

// Unmap ends the mapping after Finish. It accepts any loss, because the memory has no data to check.
func (w *Workload) Unmap(ctx context.Context) error {
	err := w.heap.Unmap(ctx, w.address)
	if message.CodeOf(err) != message.Lost {
		return err
	}

	if acceptErr := w.heap.AcceptLoss(ctx, w.address); acceptErr != nil {
		return err
	}
	return w.heap.Unmap(ctx, w.address)
}

// Free frees the shared memory after Finish.
func (w *Workload) Free(ctx context.Context) error { return w.heap.Free(ctx, w.address) }

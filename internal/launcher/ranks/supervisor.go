package ranks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/watchdog"
	"dmalloc/message"
)

const (
	grace    = 5 * time.Second  // between SIGTERM and SIGKILL
	heapTime = 30 * time.Second // to create the job's heap

	statusFailed    = 1
	statusLost      = 3 // as for a cluster that cannot be reached
	statusCannotRun = 126
	statusSignal    = 128 // plus the signal's number
)

// Spec tells a supervisor what to run. Job.Spec sets the first five fields, and the launcher the rest.
type Spec struct {
	Args    []string
	Cluster string
	Keep    uint64
	Shm     bool
	Threads bool // the ranks run one threaded program (RANKS5)

	Node        message.NodeID
	Others      []message.NodeID // nodes on the same host, in case programs cannot reach Node
	Rank, Ranks int
	Remote      bool
	Dir         string // the working directory of a remote rank
	Streams     []int  // inherited descriptors for the rank's standard streams; without them, they are forwarded
}

// Program is a command that is ready to run on a node.
type Program struct {
	Path   string
	Args   []string
	Env    []string
	Node   message.NodeID
	Socket string // the node's control socket
}

// Failure says why a job failed, and gives its exit status. Text is empty if there is nothing to report.
type Failure struct {
	Status int
	Text   string
}

// Resolver finds the program and the node of a Spec on this host.
type Resolver func(context.Context, Spec) (Program, *Failure)

// supervisor is the state of Supervise. Only that goroutine reaps and signals, so it never signals a process ID that was reused.
type supervisor struct {
	*link
	spec    Spec
	program Program
	release func() // of the job's heap

	pid         int
	tree        *watchdog.Tree // nil until the rank has started
	pipes       []*os.File     // the rank's output
	forwarding  sync.WaitGroup
	departures  *os.File         // names the first rank that has exited, for one that waits at a barrier; may be nil
	killed      bool             // the rank has not ended within the grace period
	reported    bool             // the rank has exited
	deadline    <-chan time.Time // for SIGKILL; not nil once the rank is being ended
	over        bool             // no process is left
	interrupt   syscall.Signal   // the latest signal that asked the rank to end
	interrupted time.Time
}

// Supervise is the main function of a supervisor process. It returns when its link has failed and no descendant is left.
func Supervise(ctx context.Context, resolve Resolver) error {
	runtime.LockOSThread() // the rank's parent-death signal is tied to the thread that forks
	if err := platform.AdoptOrphans(); err != nil {
		return fmt.Errorf("become a subreaper: %w", err)
	}
	ctx, stop := signal.NotifyContext(ctx, append(watchdog.Signals(), syscall.SIGPIPE)...)
	defer stop()
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	s := &supervisor{link: newLink(ctx), release: func() {}}
	defer func() { s.release() }()
	orders := make(chan frame, maxQueued)
	fmt.Println(greeting + version)
	local := false
	go s.run(os.Stdin, os.Stdout, func(f frame) { // ends with the process
		if f.Spec != nil {
			local = !f.Spec.Remote
		}
		s.patient.Store(local || f.Kind == suspend) // not in the loop below, which may be busy preparing
		orders <- f
	})
	for lost := s.ctx.Done(); lost != nil || s.tree != nil && !s.over; {
		select {
		case f := <-orders:
			s.obey(f, resolve)
		case <-lost: // RANKS2
			lost = nil
			s.end()
		case <-children:
		case <-s.deadline:
			s.killed = !s.reported
			s.tree.Kill()
			s.reap()
			s.finish()
		}
		s.reap()
	}
	if err := context.Cause(s.ctx); err != io.EOF {
		return fmt.Errorf("the supervisor has ended the rank: %w", err)
	}
	return nil
}

func (s *supervisor) obey(f frame, resolve Resolver) {
	var failure *Failure
	switch {
	case s.ctx.Err() != nil:
	case f.Kind == prepare && f.Spec != nil:
		s.spec = *f.Spec
		failure = s.prepare(resolve)
	case f.Kind == start:
		if err := s.start(f.Text); err != nil {
			failure = &Failure{statusCannotRun, fmt.Sprintf("cannot run %s: %v", message.Quote(s.spec.Args[0]), err)}
		}
	case f.Kind == deliver:
		if sig := syscall.Signal(f.N); interrupts(sig) {
			s.interrupt, s.interrupted = sig, time.Now()
		}
		s.signal(syscall.Signal(f.N))
	case f.Kind == suspend:
		s.signal(syscall.SIGSTOP)
	case f.Kind == resume:
		s.signal(syscall.SIGCONT)
	case f.Kind == departed && s.departures != nil:
		fmt.Fprint(s.departures, f.N)
	case f.Kind == end:
		s.end()
	}
	if failure != nil {
		s.send(frame{Kind: failed, N: failure.Status, Text: failure.Text})
	}
}

// interrupts reports whether a forwarded signal asks a program to end.
func interrupts(sig syscall.Signal) bool { return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 }

func (s *supervisor) prepare(resolve Resolver) (failure *Failure) {
	if s.spec.Dir != "" {
		if err := errors.Join(os.Chdir(s.spec.Dir), os.Setenv("PWD", s.spec.Dir)); err != nil {
			return &Failure{statusCannotRun, fmt.Sprintf("%v; run the job in a directory that exists on every host", err)}
		}
	}
	if s.program, failure = resolve(s.ctx, s.spec); failure != nil {
		return failure
	}
	heap := ""
	if s.spec.Rank == 0 {
		heap = s.createHeap()
	}
	s.send(frame{Kind: ready, N: int(s.program.Node), Text: heap})
	return nil
}

const unprotectedWarning = "dmalloc: warning: other users of the cluster may be able to access this program's memory, because its " +
	"node or the data format is too old; restart the nodes with this version of dmalloc, and run `upgrade` in the shell\n"

// createHeap creates the job's heap, and returns the value for ctlsock.HeapEnv.
func (s *supervisor) createHeap() string {
	ctx, cancel := context.WithTimeout(s.ctx, heapTime)
	defer cancel()

	var flags uint64
	if s.spec.Threads {
		flags = ctlsock.Protected
	}
	heap, err := ctlsock.NewHeap(ctx, s.program.Socket, flags)
	if err != nil {
		return "!" + err.Error() // only a program that uses the heap needs to know
	}
	s.release = heap.Release

	if s.spec.Threads && !heap.Protected {
		_, _ = syscall.Write(s.spec.Streams[stderr], []byte(unprotectedWarning)) // the user may have closed it
	}
	return heap.Value
}

// openStreams returns the rank's ends of its standard streams, and the supervisor's ends if they are pipes.
func (s *supervisor) openStreams() (theirs, ours []*os.File, err error) {
	for _, fd := range s.spec.Streams {
		syscall.CloseOnExec(fd)
		theirs = append(theirs, os.NewFile(uintptr(fd), "stream"))
	}
	for i := len(theirs); i < streams; i++ {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, nil, err
		}
		if i == stdin {
			r, w = w, r
		}
		theirs, ours = append(theirs, w), append(ours, r)
	}
	return theirs, ours, nil
}

func (s *supervisor) environment(heap string) []string {
	env := append(s.program.Env, "DMALLOC_RANK="+strconv.Itoa(s.spec.Rank), "DMALLOC_RANKS="+strconv.Itoa(s.spec.Ranks), ctlsock.HeapEnv+"="+heap)
	if s.departures, _ = os.CreateTemp("", "dmalloc"); s.departures == nil {
		return env
	}
	_ = os.Remove(s.departures.Name()) // it is only for a message
	return append(env, fmt.Sprintf("DMALLOC_EXITED=/proc/%d/fd/%d", os.Getpid(), s.departures.Fd()))
}

func (s *supervisor) start(heap string) error {
	theirs, ours, err := s.openStreams()
	if err != nil {
		return err
	}
	for _, f := range theirs {
		defer f.Close()
	}
	if !s.spec.Threads && s.spec.Ranks > 1 {
		disableRandomization()
	}
	env := s.environment(heap)
	run := func(path string, args []string) error {
		cmd := &exec.Cmd{Path: path, Args: args, Env: env, Stdin: theirs[stdin], Stdout: theirs[stdout], Stderr: theirs[stderr], SysProcAttr: platform.ChildAttr()}
		if err := cmd.Start(); err != nil {
			return err
		}
		s.pid = cmd.Process.Pid
		return nil
	}
	if err = run(s.program.Path, s.program.Args); errors.Is(err, syscall.ENOEXEC) { // a script without #!
		err = run("/bin/sh", append([]string{"sh", s.program.Path}, s.program.Args[1:]...))
	}
	if err != nil {
		return err
	}
	if s.tree = watchdog.NewTree(s.pid); len(ours) == 0 {
		return nil
	}
	s.pipes = ours[stdout:]
	go s.feed(ours[stdin]) // ends with the process
	for i := stdout; i <= stderr; i++ {
		s.forwarding.Go(func() { s.sendStream(i, drained{ours[i]}) })
	}
	return nil
}

// feed writes the rank's input. If the rank closes it, the acknowledgments stop, and so the launcher stops reading.
func (s *supervisor) feed(w *os.File) {
	defer w.Close()
	for s.spec.Rank == 0 {
		data := <-s.chunks[stdin]
		if _, err := w.Write(data); err != nil || len(data) == 0 {
			return
		}
		s.send(frame{Kind: consumed, N: stdin})
	}
}

// signal signals the rank's process group, as a terminal would, so that the signal reaches a program that a script has started.
func (s *supervisor) signal(sig syscall.Signal) {
	if s.tree != nil && !s.reported {
		_ = syscall.Kill(-s.pid, sig) // fails only if the rank has left its group
	}
}

func (s *supervisor) end() {
	if s.tree == nil {
		s.finish()
	} else if s.deadline == nil {
		if s.deadline = time.After(grace); s.spec.Threads { // a handler must not run in a part of the program
			s.signal(syscall.SIGKILL)
		}
		s.signal(syscall.SIGCONT)
		s.terminate()
	}
}

// terminate spares the processes that are still handling the user's own signal, because many programs take a second one as "abort
// now".
func (s *supervisor) terminate() {
	handling := time.Since(s.interrupted) < grace && (!s.reported || s.interrupt == syscall.SIGTERM)
	if s.tree.Reap() {
		s.tree.Terminate(func(pid int) bool {
			group, _ := syscall.Getpgid(pid) // it may have ended
			return handling && group == s.pid
		})
	}
}

func (s *supervisor) reap() {
	if s.tree == nil || s.over {
		return
	}
	left := s.tree.Reap()
	if status, ended := s.tree.Status(); ended && !s.reported {
		s.reported = true
		s.send(frame{Kind: exited, N: int(status)})
		if s.deadline != nil {
			s.terminate()
			left = s.tree.Reap()
		}
	}
	if !left && s.deadline != nil {
		s.finish()
	}
}

func (s *supervisor) finish() {
	if s.over {
		return
	}
	s.over = true
	for _, pipe := range s.pipes {
		_ = pipe.SetReadDeadline(time.Now()) // pipes support deadlines
	}
	last := frame{Kind: finished}
	if s.killed {
		last.N = 1
	}
	go func() { // ends with the process
		s.forwarding.Wait()
		s.send(last)
	}()
}

// drained reads a pipe, and after the pipe's deadline only what it already holds. The end of the file might never come, because a
// process outside the tree can have the other end, as a shared ssh connection does.
type drained struct{ pipe *os.File }

func (d drained) Read(b []byte) (int, error) {
	n, err := d.pipe.Read(b)
	if raw, bad := d.pipe.SyscallConn(); bad == nil && errors.Is(err, os.ErrDeadlineExceeded) {
		_ = raw.Control(func(fd uintptr) { n, err = syscall.Read(int(fd), b) }) // the pipe is open
		if n <= 0 {
			return 0, io.EOF
		}
	}
	return n, err
}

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

	// Exit statuses of a job.
	statusFailed    = 1
	statusLost      = 3 // as for a cluster that cannot be reached
	statusCannotRun = 126
	statusSignal    = 128 // plus the signal's number
)

// Spec tells a supervisor what to run. Job.Spec sets the first five fields, and the launcher the rest.
type Spec struct {
	Args    []string // the program and its arguments
	Cluster string
	Keep    uint64 // --keep: the most memory that each process's heap may use on its machine
	Shm     bool   // --shm: shm_open names are cluster-wide
	Threads bool   // the ranks run one threaded program (RANKS5)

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

// supervisor is the state of Supervise. It goes through these stages, and each sets the fields on its right:
//
//	the frame prepare arrives                   spec, program
//	the frame start arrives                     pid, tree, pipes
//	the rank's own process exits                reported
//	the frame end arrives, or the link fails    deadline; the rank and its descendants get SIGTERM
//	the deadline passes, if it comes to that    killed; those that are left get SIGKILL
//	no process is left after the end            over; the frame finished is sent
//
// The rank may exit before or after the end. Its descendants may outlive it, and run until the end. After the user's SIGTERM, the
// rank's exit is reported only when its process group is empty, because a script dies at once while its program saves its work.
//
// Only Supervise's goroutine reaps and signals processes, so it never signals a process ID that was reused.
type supervisor struct {
	*link
	spec    Spec
	program Program
	release func() // releases the job's heap

	pid         int              // of the rank, and of its process group
	tree        *watchdog.Tree   // the rank and its descendants; nil until the rank has started
	pipes       []*os.File       // the rank's output
	forwarding  sync.WaitGroup   // the goroutines that forward that output
	departures  *os.File         // receives the number of the first rank to exit, for a rank that waits at a barrier; may be nil
	killed      bool             // the rank has not ended within the grace period
	reported    bool             // the rank has exited, and the launcher has been told
	deadline    <-chan time.Time // for SIGKILL; not nil once the rank is being ended
	over        bool             // no process is left
	interrupt   syscall.Signal   // the latest signal that asked the rank to end
	interrupted time.Time        // when that signal arrived
	terminated  bool             // the user's SIGTERM has gone to the rank's process group
	outlived    bool             // that group has outlived the rank's own process, and the launcher has been told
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

	// Serve the link in the background. The commands are executed by the loop below.
	commands := make(chan frame, maxQueued)
	fmt.Println(greeting + version)
	local := false
	go s.run(os.Stdin, os.Stdout, func(f frame) { // ends with the process
		if f.Spec != nil { // only the first frame, prepare, has it
			local = !f.Spec.Remote
		}
		// Ignore missed heartbeats on a local link, which needs none, and while the launcher is suspended, because it then sends
		// none. This is set here because the loop below may be busy preparing.
		s.patient.Store(local || f.Kind == suspend)
		commands <- f
	})

	lost := s.ctx.Done() // nil once the link has failed
	for lost != nil || s.hasProcesses() {
		select {
		case f := <-commands:
			s.obey(f, resolve)
		case <-lost: // RANKS2
			lost = nil
			s.end()
		case <-children: // reap runs below
		case <-s.deadline:
			s.killed = !s.reported // only the rank itself counts, and not descendants that have outlived it
			s.tree.Kill()
			s.reap()
			s.finish()
		}
		s.reap()
	}

	if err := context.Cause(s.ctx); err != io.EOF { // io.EOF is the normal end: the launcher has closed the link
		return fmt.Errorf("the supervisor has ended the rank: %w", err)
	}
	return nil
}

// hasProcesses reports whether the rank has started, and it or one of its descendants may still be running.
func (s *supervisor) hasProcesses() bool {
	return s.tree != nil && !s.over
}

// obey executes a command from the launcher. The meaning of f.N and f.Text depends on f.Kind; see kind in link.go.
func (s *supervisor) obey(f frame, resolve Resolver) {
	var failure *Failure
	switch {
	case s.ctx.Err() != nil: // the link has failed, so ignore the commands that are still queued
	case f.Kind == prepare && f.Spec != nil:
		s.spec = *f.Spec
		failure = s.prepare(resolve)
	case f.Kind == start:
		if err := s.start(f.Text); err != nil { // f.Text identifies the job's heap
			text := fmt.Sprintf("cannot run %s: %v", message.Quote(s.spec.Args[0]), err)
			failure = &Failure{Status: statusCannotRun, Text: text}
		}
	case f.Kind == deliver:
		sig := syscall.Signal(f.N)
		if interrupts(sig) {
			s.interrupt = sig
			s.interrupted = time.Now()
		}
		s.terminated = s.terminated || sig == syscall.SIGTERM
		s.signal(sig)
	case f.Kind == suspend:
		s.signal(syscall.SIGSTOP)
	case f.Kind == resume:
		s.signal(syscall.SIGCONT)
	case f.Kind == departed && s.departures != nil: // f.N is the number of the first rank that has exited
		fmt.Fprint(s.departures, f.N)
	case f.Kind == end:
		s.end()
	}

	if failure != nil {
		s.send(frame{Kind: failed, N: failure.Status, Text: failure.Text})
	}
}

// interrupts reports whether a forwarded signal asks a program to end. All do, except SIGUSR1 and SIGUSR2.
func interrupts(sig syscall.Signal) bool { return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 }

// prepare enters the working directory, finds the program, creates the job's heap if this is rank 0, and reports ready.
func (s *supervisor) prepare(resolve Resolver) (failure *Failure) {
	if s.spec.Dir != "" {
		chdirErr := os.Chdir(s.spec.Dir)
		envErr := os.Setenv("PWD", s.spec.Dir)
		if err := errors.Join(chdirErr, envErr); err != nil {
			text := fmt.Sprintf("%v; run the job in a directory that exists on every host", err)
			return &Failure{Status: statusCannotRun, Text: text}
		}
	}
	s.program, failure = resolve(s.ctx, s.spec)
	if failure != nil {
		return failure
	}

	heap := ""
	if s.spec.Rank == 0 {
		heap = s.createHeap()
	}
	s.send(frame{Kind: ready, N: int(s.program.Node), Text: heap})
	return nil
}

// createHeap creates the job's heap, and returns the value for ctlsock.HeapEnv.
func (s *supervisor) createHeap() string {
	ctx, cancel := context.WithTimeout(s.ctx, heapTime)
	defer cancel()

	var flags uint64
	if s.spec.Threads {
		flags = ctlsock.Protected // other programs must not be able to access the memory
	}
	if s.spec.Threads && canMapSparseHeap() {
		flags |= ctlsock.Sparse
	}
	heap, err := ctlsock.NewHeap(ctx, s.program.Socket, flags)
	if err != nil {
		return "!" + err.Error() // "!" marks an error, which the rank reports only if it uses the heap
	}
	s.release = heap.Release
	return heap.Value
}

// canMapSparseHeap reports whether `ulimit -v` leaves enough addresses for a sparse heap.
func canMapSparseHeap() bool {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_AS, &limit)
	return err == nil && limit.Cur >= 2*message.SparseSize
}

// watchHeap tells the launcher if the job's heap runs out of memory. The rank cannot, because its threads then wait in page faults.
func (s *supervisor) watchHeap(heap string) {
	if reason := ctlsock.Shortage(s.ctx, s.program.Socket, heap); reason != "" {
		s.send(frame{Kind: starved, Text: reason})
	}
}

// openStreams returns the rank's ends of its standard streams, and the supervisor's ends if they are pipes. The rank either
// inherits all three streams from the launcher (Spec.Streams), or gets three pipes.
func (s *supervisor) openStreams() (theirs, ours []*os.File, err error) {
	for _, fd := range s.spec.Streams {
		syscall.CloseOnExec(fd) // the rank is to get it only as a standard stream, and not also under this number
		theirs = append(theirs, os.NewFile(uintptr(fd), "stream"))
	}

	for stream := len(theirs); stream < streams; stream++ {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, nil, err
		}
		if stream == stdin {
			theirs = append(theirs, r)
			ours = append(ours, w)
		} else {
			theirs = append(theirs, w)
			ours = append(ours, r)
		}
	}
	return theirs, ours, nil
}

// environment returns the rank's environment. It also creates s.departures, an unlinked file that the rank reads through /proc to
// learn which rank has exited first.
func (s *supervisor) environment(heap string) []string {
	env := append(s.program.Env,
		"DMALLOC_RANK="+strconv.Itoa(s.spec.Rank),
		"DMALLOC_RANKS="+strconv.Itoa(s.spec.Ranks),
		ctlsock.HeapEnv+"="+heap,
	)

	// The file only improves an error message, so errors are ignored.
	s.departures, _ = os.CreateTemp("", "dmalloc")
	if s.departures == nil {
		return env
	}
	_ = os.Remove(s.departures.Name())
	return append(env, fmt.Sprintf("DMALLOC_EXITED=/proc/%d/fd/%d", os.Getpid(), s.departures.Fd()))
}

// start starts the rank's process, and begins to forward its standard streams.
func (s *supervisor) start(heap string) error {
	theirs, ours, err := s.openStreams()
	if err != nil {
		return err
	}
	for _, f := range theirs {
		defer f.Close()
	}

	if !s.spec.Threads && s.spec.Ranks > 1 { // ranks may exchange pointers to code through the heap
		disableRandomization()
	}
	env := s.environment(heap)
	run := func(path string, args []string) error {
		cmd := &exec.Cmd{
			Path:        path,
			Args:        args,
			Env:         env,
			Stdin:       theirs[stdin],
			Stdout:      theirs[stdout],
			Stderr:      theirs[stderr],
			SysProcAttr: platform.ChildAttr(),
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		s.pid = cmd.Process.Pid
		return nil
	}
	err = run(s.program.Path, s.program.Args)
	if errors.Is(err, syscall.ENOEXEC) { // a script without #!
		args := append([]string{"sh", s.program.Path}, s.program.Args[1:]...)
		err = run("/bin/sh", args)
	}
	if err != nil {
		return err
	}
	s.tree = watchdog.NewTree(s.pid)
	go s.watchHeap(heap) // ends with the link

	if len(ours) == 0 { // the rank has inherited its streams
		return nil
	}
	s.pipes = ours[stdout:]
	go s.feed(ours[stdin]) // ends with the process
	for i := stdout; i <= stderr; i++ {
		s.forwarding.Go(func() { s.sendStream(i, drained{ours[i]}) })
	}
	return nil
}

// feed writes the job's input to rank 0. Other ranks get an empty input. If the rank closes its input, the acknowledgments stop, and
// so the launcher stops reading.
func (s *supervisor) feed(w *os.File) {
	defer w.Close()
	if s.spec.Rank != 0 {
		return
	}
	for {
		data := <-s.chunks[stdin]
		_, err := w.Write(data)
		if err != nil || len(data) == 0 {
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

// end asks the rank and its descendants to exit, and starts the grace period after which they are killed.
func (s *supervisor) end() {
	if s.tree == nil { // the rank never started
		s.finish()
		return
	}
	if s.deadline != nil {
		return // already ending
	}

	s.deadline = time.After(grace)
	if s.spec.Threads { // the rank is only a part of a program, so it must not run that program's signal handler
		s.signal(syscall.SIGKILL)
	}
	s.signal(syscall.SIGCONT) // a suspended rank could not handle SIGTERM
	s.terminate()
}

// terminate sends SIGTERM to the rank and its descendants, but never twice to the same process. It spares the processes that are
// still handling the user's own signal, because many programs take a second one as "abort now".
func (s *supervisor) terminate() {
	// The user's recent signal went to the rank's process group, so that group is spared while the rank runs. After the rank has
	// exited, the group gets SIGTERM like all others, unless the user's signal was itself SIGTERM.
	recentlyInterrupted := time.Since(s.interrupted) < grace
	stillHandling := recentlyInterrupted && (!s.reported || s.interrupt == syscall.SIGTERM)
	spare := func(pid int) bool {
		group, _ := syscall.Getpgid(pid) // it may have ended
		return stillHandling && group == s.pid
	}

	anyLeft := s.tree.Reap()
	if anyLeft {
		s.tree.Terminate(spare)
	}
}

// reap collects the processes that have exited, and reports the rank's exit. If the rank is being ended, reap finishes once no
// process is left.
func (s *supervisor) reap() {
	if !s.hasProcesses() {
		return
	}

	anyLeft := s.tree.Reap()
	status, ended := s.tree.Status()
	switch {
	case !ended || s.reported:
	case anyLeft && s.groupHandlesSIGTERM():
		if !s.outlived {
			s.outlived = true
			s.send(frame{Kind: outlived})
		}
	default:
		s.reported = true
		s.send(frame{Kind: exited, N: int(status)})
		if s.deadline != nil { // the rank is being ended, so signal the descendants that were spared while it ran
			s.terminate()
			anyLeft = s.tree.Reap()
		}
	}
	if !anyLeft && s.deadline != nil {
		s.finish()
	}
}

// groupHandlesSIGTERM reports whether the rank's process group has had the user's SIGTERM, and still has a process. SIGINT needs no
// such care: a shell waits for its program after SIGINT, and the jobs in its background ignore that signal, so they would never end.
func (s *supervisor) groupHandlesSIGTERM() bool {
	return s.terminated && syscall.Kill(-s.pid, 0) == nil
}

// finish reports to the launcher that no process is left. It sends the frame finished, after the rest of the rank's output.
func (s *supervisor) finish() {
	if s.over {
		return
	}
	s.over = true
	for _, pipe := range s.pipes {
		_ = pipe.SetReadDeadline(time.Now()) // from now on, drained reads only what the pipe already holds
	}

	last := frame{Kind: finished}
	if s.killed {
		last.N = 1 // the rank needed SIGKILL
	}
	go func() { // ends with the process
		s.forwarding.Wait()
		s.send(last)
	}()
}

// drained reads a pipe. Once the pipe's deadline has passed, it returns only the bytes that are already in the pipe, and then
// io.EOF. The real end of the file might never come, because a process that is not a descendant can hold the other end, as a
// shared ssh connection does.
type drained struct{ pipe *os.File }

func (d drained) Read(b []byte) (int, error) {
	n, err := d.pipe.Read(b)
	raw, rawErr := d.pipe.SyscallConn()
	if rawErr != nil || !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}

	// A raw read ignores the deadline, and does not block.
	_ = raw.Control(func(fd uintptr) { n, err = syscall.Read(int(fd), b) }) // the pipe is open
	if n <= 0 {
		return 0, io.EOF
	}
	return n, err
}

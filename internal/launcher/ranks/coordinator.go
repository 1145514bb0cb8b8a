package ranks

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/watchdog"
	"dmalloc/message"
)

// MaxRanks limits a job, because each rank costs a supervisor process, and a remote one also a remote shell.
const MaxRanks = 256

const (
	loginTime = 30 * time.Second // for a supervisor's greeting
	maxLogins = 8                // ranks that prepare at once on one host; by default, sshd drops logins beyond 10
	maxTail   = 1 << 10          // bytes kept of a remote shell's error output
)

// Job describes a parallel job.
type Job struct {
	Spec           Spec
	Ranks          int
	Nodes          []client.Node // rank i runs on Nodes[i%len(Nodes)]
	Chosen         bool          // the user chose Nodes, so ranks use no other node
	SupervisorArgs []string      // the arguments with which dmalloc calls Supervise
	RemoteShell    string        // as in launcher.Config
	RemoteBinary   string
}

// rank is the launcher's end of a supervisor.
type rank struct {
	*link    // its fail method closes the link, and ctx ends then
	number   int
	node     message.NodeID
	host     string        // empty for this machine
	cmd      *exec.Cmd     // the supervisor, or the remote shell that runs it; place has already queued the frame prepare for it
	turn     chan struct{} // closed when the supervisor may be started
	first    bool          // it is the first rank on its host
	exited   bool          // the program has exited
	outlived bool          // after the user's SIGTERM, its process group has outlived its own process
	killed   bool          // it needed SIGKILL
	finished bool          // the supervisor has finished, or its link is lost
}

func (r *rank) String() string {
	if r.host != "" {
		return fmt.Sprintf("rank %d on node %s (host %s)", r.number, r.node, r.host)
	}
	return fmt.Sprintf("rank %d on node %s", r.number, r.node)
}

// event is a supervisor's frame, or the loss of its link.
type event struct {
	frame
	rank *rank
	lost error
}

// coordinator is the state of Run, the launcher's side of a job. Each rank has a goroutine (attend), which runs its supervisor
// and turns the supervisor's frames into events. Run's loop handles those events, and takes the job through these phases:
//
//  1. Preparing. The supervisors are started, a few at a time on each host (admit).
//  2. Started, once all are ready. The ranks run, and the launcher's signals are forwarded to them.
//  3. Ending, once all ranks have exited or something has failed. The supervisors end whatever is left.
//  4. Once all have finished, the links are closed. Run returns when the remaining output has been written.
//
// Normally, the first rank that fails ends the job. But after the user has sent SIGINT or SIGTERM (stopping), the other ranks
// may be saving their work. The job then waits for them (lingering), until they exit or the user repeats the signal. It waits
// in the same way for a program that has outlived the script that started it.
//
// Only Run's goroutine uses the fields below events.
type coordinator struct {
	threads bool             // Spec.Threads
	ranks   []*rank          // by number
	outputs [streams]*output // the job's standard output and standard error; the entry for stdin is unused
	orphans atomic.Bool      // a supervisor on this host may have left its processes to the launcher
	events  chan event

	waiting map[string][]*rank // by host: the ranks whose supervisors may not be started yet
	counts  map[kind]int       // of the ranks that are ready, have exited and have finished
	heap    string             // identifies the job's heap; from rank 0's supervisor
	started bool               // all ranks have been told to start
	ending  bool               // all ranks have been told to end
	failure *Failure           // the first one
	notices chan []byte        // lines for standard error

	interrupt   syscall.Signal   // the latest signal that asked the job to end
	interrupted time.Time        // when that signal arrived
	stopping    bool             // the user has sent SIGINT or SIGTERM; never set with threads
	lingering   <-chan time.Time // not nil once the job waits for ranks while stopping; fires when it is time to tell the user
}

// Run runs a job on the process's standard streams and forwards the process's signals to it. It returns nil if all ranks succeed.
// The process should then exit, because goroutines may still be blocked on those streams.
func Run(ctx context.Context, job Job) *Failure {
	c := &coordinator{
		threads: job.Spec.Threads,
		events:  make(chan event),
		waiting: map[string][]*rank{},
		counts:  map[kind]int{},
	}
	// Become a subreaper, so that the ranks of a supervisor that crashes become children of this process, which can kill them.
	adoptErr := platform.AdoptOrphans()
	placeErr := c.place(ctx, job) // fills in c.ranks and c.waiting
	if err := errors.Join(adoptErr, placeErr); err != nil {
		return &Failure{Status: statusFailed, Text: err.Error()}
	}

	outputErrs := make(chan error, streams)
	c.openOutputs(func(err error) { outputErrs <- err })

	signals := make(chan os.Signal, maxQueued)
	signal.Notify(signals, append(watchdog.Signals(), syscall.SIGTSTP)...)
	defer signal.Stop(signals)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a write then returns EPIPE

	// The launcher's own notices share standard error with the ranks' lines. Nobody needs an acknowledgment for them.
	c.notices = make(chan []byte, 1)
	go c.outputs[stderr].forward(c.notices, func() {}) // ends with the process
	gone, flushed := c.startSupervisors()

	// The main loop runs until all output has been written. grace is the time between a supervisor's SIGTERM and its SIGKILL.
	var flushTimeout <-chan time.Time
	for {
		select {
		case e := <-c.events:
			c.handle(e)
		case sig := <-signals:
			c.forward(sig.(syscall.Signal))
		case err := <-outputErrs:
			c.failOutput(err)
		case <-c.lingering: // see handleExit; the user's next signal ends the job (see forward)
			if !c.ending {
				c.notices <- fmt.Appendf(nil, "dmalloc: waiting for %s to finish after %s; send the signal again to end the job\n",
					c.list(isRunning), unix.SignalName(c.interrupt))
			}
		case <-flushTimeout: // the user wants the job to end, but nobody reads the rest of its output
			return c.abandonOutput(gone)
		case <-flushed:
			if len(outputErrs) > 0 {
				c.failOutput(<-outputErrs)
			}
			return c.result()
		}

		// If the job is ending because of a recent signal, limit the wait for its output. The limit leaves the supervisors time
		// to kill their ranks. Without such a signal, Run waits as long as the output's reader takes.
		if c.ending && flushTimeout == nil && time.Since(c.interrupted) < grace {
			flushTimeout = time.After(2 * grace)
		}
	}
}

// startSupervisors starts the goroutines that run the supervisors and forward the ranks' output. It closes gone when all processes
// have exited, and flushed when their output has also been written.
func (c *coordinator) startSupervisors() (gone, flushed chan struct{}) {
	var processes, forwarding sync.WaitGroup
	for _, r := range c.ranks {
		processes.Go(func() { c.attend(r) })
		for stream := stdout; stream <= stderr; stream++ {
			acknowledge := func() { r.send(frame{Kind: consumed, N: stream}) }
			forwarding.Go(func() { c.outputs[stream].forward(r.chunks[stream], acknowledge) })
		}
	}
	for host := range c.waiting {
		c.admit(host, 1) // a host's first rank prepares alone, because it may have to compile the preload library
	}

	gone = make(chan struct{})
	flushed = make(chan struct{})
	go func() {
		processes.Wait()
		if c.orphans.Load() {
			watchdog.NewTree(0).Kill() // kills all descendants of this process; 0 means that no exit status is of interest
		}
		close(gone)
		forwarding.Wait()
		close(flushed)
	}()
	return gone, flushed
}

// abandonOutput ends an interrupted job without waiting for its output to be written. It returns once gone is closed.
func (c *coordinator) abandonOutput(gone <-chan struct{}) *Failure {
	c.fail(statusSignal+int(c.interrupt), "") // statusSignal is 128, as in a shell
	c.closeLinks()
	for {
		select {
		case <-c.events: // discard it, so that its sender can exit
		case <-gone:
			return &Failure{Status: c.failure.Status} // without text, because printing it could block too
		}
	}
}

// result returns the job's failure, or nil, after all output has been written. If the failure has a text, result adds the ranks
// that had to be killed, and makes sure that the text can be printed on a line of its own.
func (c *coordinator) result() *Failure {
	if c.failure != nil && c.failure.Text != "" {
		if slices.ContainsFunc(c.ranks, wasKilled) {
			c.failure.Text += fmt.Sprintf("; %s did not end within %v of SIGTERM, and got SIGKILL", c.list(wasKilled), grace)
		}
		c.outputs[stderr].endLine()
	}
	return c.failure
}

// openOutputs sets up the job's standard output and standard error. Each calls failed for its first write error.
func (c *coordinator) openOutputs(failed func(error)) {
	c.outputs[stdout] = &output{w: os.Stdout, failed: failed}
	c.outputs[stderr] = &output{w: os.Stderr, failed: failed}

	outInfo, _ := os.Stdout.Stat() // SameFile is false after an error
	errInfo, _ := os.Stderr.Stat()
	if os.SameFile(outInfo, errInfo) { // on a terminal or after 2>&1, the lines of both streams must take turns
		c.outputs[stderr] = c.outputs[stdout]
	}
}

// admit lets the supervisors of a host's next n ranks start.
func (c *coordinator) admit(host string, n int) {
	for ; n > 0 && len(c.waiting[host]) > 0; n-- {
		close(c.waiting[host][0].turn)
		c.waiting[host] = c.waiting[host][1:]
	}
}

// handle processes an event from a rank's supervisor. The meaning of e.N and e.Text depends on e.Kind; see kind in link.go.
func (c *coordinator) handle(e event) {
	r := e.rank
	// The first matching case applies.
	switch {
	case r.finished: // ignore anything that follows, such as the closing of its link
	case e.lost != nil || e.Kind == finished:
		c.handleFinished(e)
	case e.Kind == failed:
		status := e.N
		c.fail(status, "cannot start %s: %s", r, e.Text)
	case e.Kind == starved && !c.ending:
		c.fail(statusCannotRun, "cannot run this program with --threads: %s", e.Text)
	case e.Kind == ready && !c.ending:
		c.handleReady(e)
	case e.Kind == exited:
		c.handleExit(r, syscall.WaitStatus(e.N))
	case e.Kind == outlived:
		r.outlived = true
		if c.lingering == nil {
			c.lingering = time.After(grace)
		}
	}
}

// handleFinished records that a supervisor has finished or is lost. After the last one, it closes all links (RANKS1).
func (c *coordinator) handleFinished(e event) {
	r := e.rank
	if e.lost != nil {
		if c.started {
			c.fail(statusLost, "lost %s: %v", r, e.lost)
		} else {
			c.fail(statusLost, "cannot start %s: %v", r, e.lost)
		}
	}

	// In the frame finished, N is 1 if the rank needed SIGKILL. The event of a lost link has an empty frame.
	r.finished = true
	r.killed = e.N != 0
	last := c.countRank(finished)
	if last {
		c.closeLinks()
	}
}

// handleReady records that a supervisor is ready. After the last one, it starts all ranks (RANKS1).
func (c *coordinator) handleReady(e event) {
	r := e.rank
	c.heap = cmp.Or(c.heap, e.Text) // only rank 0's frame has the heap
	r.node = message.NodeID(e.N)    // the supervisor may have chosen another node of its host

	// Another rank takes this one's turn. After the host's first rank, up to maxLogins prepare at once.
	c.admit(r.host, 1)
	if r.first {
		c.admit(r.host, maxLogins-1)
	}

	c.started = c.countRank(ready) // true once the last supervisor is ready
	if c.started {
		c.broadcast(frame{Kind: start, Text: c.heap})
		if !c.threads { // with threads, rank 0 has inherited standard input
			go c.ranks[0].sendStream(stdin, input{})
		}
	}
}

// handleExit records that a rank's program has exited, and decides whether that ends the job.
func (c *coordinator) handleExit(r *rank, status syscall.WaitStatus) {
	failure := r.exitFailure(status)
	r.exited = true
	last := c.countRank(exited)

	if c.threads && c.ending { // an earlier exit has determined the status, and this rank was killed for it (RANKS5)
		return
	}
	if c.threads && failure != nil {
		// Print no message if the cause is already known: a rank that exits by itself has said why, SIGPIPE is silent by
		// convention, and the user has sent c.interrupt.
		explained := !status.Signaled() || status.Signal() == syscall.SIGPIPE || status.Signal() == c.interrupt
		if explained {
			failure.Text = ""
		}
	}

	// The status is only the script's. "Killed" would suggest that its program had no time to save its work.
	scriptTerminated := r.outlived && status.Signaled() && status.Signal() == syscall.SIGTERM
	if scriptTerminated && !c.ending && !c.threads {
		failure.Text = fmt.Sprintf("%s ended after SIGTERM; dmalloc waited for the programs that it had started to exit", r)
	}
	c.failure = cmp.Or(c.failure, failure) // the first failure stays

	failedUnprompted := failure != nil && !c.stopping
	// The first matching case applies. In the last two, the job goes on.
	switch {
	case last || c.threads || failedUnprompted:
		c.end()
	case failure != nil && c.lingering == nil:
		// The user has sent a signal, so give the other ranks time to handle it.
		c.lingering = time.After(grace)
	case c.counts[exited] == 1: // tell the others about the first exit, so that one that waits at a barrier can report it
		c.broadcast(frame{Kind: departed, N: r.number})
	}
}

// exitFailure returns the failure for a rank's wait status, or nil if the rank succeeded.
func (r *rank) exitFailure(status syscall.WaitStatus) *Failure {
	if status.Signaled() {
		sig := status.Signal()
		name := cmp.Or(unix.SignalName(sig), sig.String())
		return &Failure{Status: statusSignal + int(sig), Text: fmt.Sprintf("%s was killed by %s", r, name)}
	}
	if code := status.ExitStatus(); code != 0 {
		return &Failure{Status: code, Text: fmt.Sprintf("%s exited with status %d", r, code)}
	}
	return nil
}

func isRunning(r *rank) bool { return !r.exited }
func wasKilled(r *rank) bool { return r.killed }

// list names the ranks that match, in order, as in "rank 1" or "ranks 1, 2".
func (c *coordinator) list(matches func(*rank) bool) string {
	var numbers []string
	for _, r := range c.ranks {
		if matches(r) {
			numbers = append(numbers, strconv.Itoa(r.number))
		}
	}
	return plural.Noun(len(numbers), "rank") + " " + strings.Join(numbers, ", ")
}

// countRank counts one more rank that has reached a stage, and reports whether it was the last.
func (c *coordinator) countRank(stage kind) bool {
	c.counts[stage]++
	return c.counts[stage] == len(c.ranks)
}

func (c *coordinator) broadcast(f frame) {
	for _, r := range c.ranks {
		r.send(f)
	}
}

// closeLinks disconnects all supervisors, which makes them end their ranks and exit (RANKS2).
func (c *coordinator) closeLinks() {
	for _, r := range c.ranks {
		r.fail(context.Canceled)
	}
}

// fail ends the job. The first failure determines the job's status and message.
func (c *coordinator) fail(status int, format string, args ...any) {
	if c.failure == nil {
		c.failure = &Failure{Status: status, Text: fmt.Sprintf(format, args...)}
	}
	c.end()
}

// failOutput ends the job, because its output cannot be written.
func (c *coordinator) failOutput(err error) {
	if errors.Is(err, syscall.EPIPE) {
		c.fail(statusSignal+int(syscall.SIGPIPE), "") // silently, like any command before `| head`
	} else {
		c.fail(statusFailed, "cannot forward the job's output: %v", err)
	}
}

// end tells the supervisors to end their ranks, or disconnects them if the ranks have not started.
func (c *coordinator) end() {
	if !c.started {
		c.closeLinks()
	} else if !c.ending {
		c.broadcast(frame{Kind: end})
	}
	c.ending = true
}

// forward passes a signal that this process has received on to the ranks.
func (c *coordinator) forward(sig syscall.Signal) {
	if sig == syscall.SIGTSTP {
		c.suspend()
		return
	}
	if !c.started {
		c.fail(statusSignal+int(sig), "received %s before the ranks had started", unix.SignalName(sig))
		return
	}

	if interrupts(sig) {
		c.interrupt = sig
		c.interrupted = time.Now()
	}
	if c.threads { // RANKS5
		c.ranks[0].send(frame{Kind: deliver, N: int(sig)})
		return
	}

	c.broadcast(frame{Kind: deliver, N: int(sig)})
	if sig == syscall.SIGINT || sig == syscall.SIGTERM {
		c.stopping = true
		if c.lingering != nil { // the user has repeated the signal
			c.end()
		}
	}
}

// suspend stops the ranks and then this process, and returns when the process continues.
func (c *coordinator) suspend() {
	// Wait until the frames have been written, because this process cannot write them once it is stopped.
	var written []chan struct{}
	for i, r := range c.ranks {
		written = append(written, make(chan struct{}))
		r.send(frame{Kind: suspend, written: written[i]})
	}

	limit, cancel := context.WithTimeout(context.Background(), heartbeatInterval) // some links may be unconnected or cut
	defer cancel()
	for _, w := range written {
		select {
		case <-w:
		case <-limit.Done():
		}
	}

	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) // a process may always signal itself
	<-continued                                    // Kill can return before the process has stopped
	c.broadcast(frame{Kind: resume})
}

// attend runs a rank's supervisor, and returns when that process, or its remote shell, has exited. It waits for the rank's turn,
// starts the process, and sends the frames of its link to c.events, followed by the loss of the link.
func (c *coordinator) attend(r *rank) {
	defer close(r.chunks[stdout])
	defer close(r.chunks[stderr])
	select {
	case <-r.turn:
	case <-r.ctx.Done():
		return
	}

	var errOutput tail
	r.cmd.SysProcAttr = detached()
	r.cmd.Stderr = &errOutput
	r.cmd.WaitDelay = heartbeatInterval // bounds Wait if a descendant keeps standard error open
	in, inErr := r.cmd.StdinPipe()
	out, outErr := r.cmd.StdoutPipe()
	startErr := r.cmd.Start()
	if err := cmp.Or(inErr, outErr, startErr); err != nil {
		r.fail(err)
		c.events <- event{rank: r, lost: err}
		return
	}
	context.AfterFunc(r.ctx, func() {
		_ = in.Close()
		_ = out.Close()
	})

	// Wait for the greeting, and then serve the link until it fails or is closed.
	loginTimer := time.AfterFunc(loginTime, func() {
		r.fail(fmt.Errorf("no response within %v", loginTime))
	})
	frames := bufio.NewReader(out)
	greetingErr := awaitGreeting(frames)
	loginTimer.Stop()
	if greetingErr != nil {
		r.fail(greetingErr)
	} else {
		r.run(frames, in, func(f frame) { c.events <- event{frame: f, rank: r} })
	}

	// If the other end closed the link, report the loss only after the process has exited, because its status says why.
	cause := context.Cause(r.ctx)
	closedByPeer := errors.Is(cause, io.EOF) || errors.Is(cause, io.ErrUnexpectedEOF)
	if cause == errSilent {
		cause = fmt.Errorf("%w; check that its host is running and reachable", cause)
	}
	if !closedByPeer {
		c.events <- event{rank: r, lost: cause}
	}

	// Wait for the process to exit, and signal it if it does not. A remote shell may be stuck on a cut network. A supervisor
	// treats SIGTERM like the end of its link.
	term := time.AfterFunc(heartbeatInterval, func() { _ = r.cmd.Process.Signal(syscall.SIGTERM) })
	kill := time.AfterFunc(2*grace, func() { _ = r.cmd.Process.Kill() })
	_ = r.cmd.Wait() // ProcessState has the result
	term.Stop()
	kill.Stop()

	// A supervisor that exits in an orderly way, with 0 or statusFailed, has ended its descendants. After a crash of a local one,
	// this process has adopted them.
	code := r.cmd.ProcessState.ExitCode()
	crashed := code != 0 && code != statusFailed
	if r.host == "" && crashed {
		c.orphans.Store(true)
	}
	if closedByPeer {
		greeted := greetingErr == nil
		c.events <- event{rank: r, lost: r.explainExit(greeted, errOutput)}
	}
}

// explainExit returns the error for a supervisor or remote shell that has exited unexpectedly. It quotes the last line of
// errOutput. greeted says that the supervisor's greeting has arrived, so the login has worked.
func (r *rank) explainExit(greeted bool, errOutput tail) error {
	text := fmt.Sprintf("its supervisor ended unexpectedly (%v)", r.cmd.ProcessState)
	if r.host != "" {
		text = fmt.Sprintf("the remote shell %s ended unexpectedly (%v)", message.Quote(r.cmd.Args[0]), r.cmd.ProcessState)
	}

	if output := strings.TrimSpace(string(errOutput)); output != "" {
		lastLine := output[strings.LastIndexByte(output, '\n')+1:]
		text += ": " + strings.TrimSpace(lastLine)
	}
	if r.host != "" && !greeted {
		text += "; check that --agent logs in without a prompt, and that the host has this version of dmalloc at the same path or at --remote-binary"
	}
	return errors.New(text)
}

// tail keeps the end of what is written to it.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	excess := max(0, len(*t)-maxTail)
	*t = (*t)[excess:]
	return len(b), nil
}

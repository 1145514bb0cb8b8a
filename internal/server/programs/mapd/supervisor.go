//go:build linux

package mapd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/programs/mapd/board"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// The supervisor lets programs survive a crash of the worker (MAPD1). The worker sends it a duplicate of every important
// descriptor, with a record that describes it. When the worker dies, the supervisor starts a new one, and sends all of that
// back. It is also a watchdog, which kills a worker that is too late to revoke the programs' access when a lease ends (MAPD2).

// The descriptors that a worker inherits. The supervisor itself inherits controlFD, the control socket, from the node.
const (
	controlFD   = 3 + iota // the listener for programs
	peersFD                // the listener for other workers
	heartbeatFD            // see heartbeat
	boardFD                // see package board
	stateFD                // the connection to the supervisor, for the state that it saves
)

// heartbeat is a page of memory that the supervisor and the worker share.
type heartbeat struct {
	due     atomic.Int64 // the supervisor replaces the worker at this time, on the boottime clock (MAPD2)
	session uint64       // a random number that identifies this run of the supervisor
}

const (
	watchdogInterval = 100 * time.Millisecond
	startTimeout     = 5 * time.Second // for a new worker's first heartbeat
)

// kept is the key of a piece of state that the supervisor saves for the next worker (MAPD1). In the worker's message, Op is
// the kind and the first argument is the ID. A message without data deletes the state.
type kept struct {
	kind uint32
	id   uint64
}

// The kinds of saved state, in the order in which a new worker receives them.
const (
	keptSpares = iota + 1 // a memory's spares file
	keptMemory            // a memory's record and pages file
	keptClaim             // a claim with its userfaultfd, or a memory's inode file
	keptStash             // the file of the pages that are stored for another node
	keptSwap              // state of package swap; a swap.Kind is added to it

	keptMailbox = 64 // a mailbox's socket; the number is above all those of package swap
)

// supervisor restarts the worker, and holds the descriptors and records that must survive its crashes.
type supervisor struct {
	config    ctlsock.Config
	configs   <-chan ctlsock.Config // from the node; set to nil once it is closed, which tells mapd to stop
	ended     time.Time             // when configs was closed; workers are restarted for LeaveTime more, to return pages to programs
	files     []*os.File            // what a worker inherits, from controlFD to boardFD
	heartbeat *heartbeat
	board     *board.Board
	state     map[kept]ctlsock.Message
}

// Keep is the main function of the supervisor process. It returns when its node stops it, or when nothing needs it (MAPD5).
func Keep() error {
	// mapd stops when its input is closed, and not on a signal. Workers inherit the ignored signals.
	signal.Ignore(unix.SIGTERM, unix.SIGHUP, unix.SIGINT, unix.SIGTTOU, unix.SIGPIPE)

	k := &supervisor{configs: ctlsock.Configs(), state: map[kept]ctlsock.Message{}}
	k.config = <-k.configs
	if err := k.open(); err != nil {
		return err
	}
	defer k.abandon() // revokes the memories that are still open when the supervisor ends

	failures := 0 // consecutive workers that failed by themselves, right after they started
	for {
		began := time.Now()
		err := k.watch()
		if err == nil || k.config.Dead { // Dead is an injected failure of the machine
			return nil
		}
		if k.configs == nil && time.Since(k.ended) > ctlsock.LeaveTime { // mapd was told to stop, and the time for that is over
			return nil
		}

		failures++
		if time.Since(began) > time.Second || killedBySignal(err) {
			failures = 0
		}
		if failures == 10 {
			return fmt.Errorf("the mapd worker keeps failing: %w", err)
		}
	}
}

// killedBySignal reports whether a signal has ended the worker, as the watchdog's does. The exit code is then -1.
func killedBySignal(err error) bool {
	var exit interface{ ExitCode() int }
	return errors.As(err, &exit) && exit.ExitCode() < 0
}

// open creates the files that every worker inherits: the listener for other workers, the heartbeat and the board.
func (k *supervisor) open() error {
	host, _, err := net.SplitHostPort(k.config.Listen)
	if err != nil {
		return fmt.Errorf("mapd must be started by its node, which supplies the listening address: %w", err)
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return err
	}
	defer l.Close()
	peers, err := l.(*net.TCPListener).File()
	if err != nil {
		return err
	}

	f, err := memfile.New("dmalloc-pulse", message.PageSize)
	if err != nil {
		return err
	}
	page, err := f.Mapped()
	if err != nil {
		return err
	}
	k.heartbeat = &memfile.As[heartbeat](page)[0]
	k.heartbeat.session = rand.Uint64()>>12 + 1 // small enough for a JSON number

	b, err := board.Create()
	if err != nil {
		return err
	}
	// The order is that of the constants: controlFD, peersFD, heartbeatFD and boardFD. The names are only labels.
	k.files = []*os.File{
		os.NewFile(controlFD, "door"),
		peers,
		os.NewFile(uintptr(f), "pulse"),
		os.NewFile(uintptr(b), "board"),
	}
	k.board, err = board.Map(b)
	return err
}

// watch starts one worker, and serves it until it exits. It returns the worker's exit error.
func (k *supervisor) watch() error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	theirs := os.NewFile(uintptr(pair[1]), "shelf") // the worker's end, which becomes its stateFD
	defer theirs.Close()
	line, err := ctlsock.Socket(pair[0])
	if err != nil {
		return err
	}
	defer line.Close()

	cmd := ctlsock.Self("mapd", "--worker")
	cmd.ExtraFiles = append(slices.Clip(k.files), theirs)
	cmd.Stdout = os.Stdout
	k.heartbeat.due.Store(int64(boottime.Exact() + startTimeout))
	in, err := ctlsock.Start(cmd) // in is the worker's standard input, which carries the configurations
	if err != nil {
		return err
	}
	defer in.Close()
	_ = theirs.Close() // so that line reports the end when the worker exits

	ended := make(chan struct{})
	go func() { // ends with the worker
		defer close(ended)
		k.serveState(line)
	}()
	go k.guard(cmd.Process, ended)

	// Pass each configuration on to the worker, until it exits.
	for {
		_ = in.Send(k.config) // fails if the worker has exited
		if k.config.Dead {
			_ = cmd.Process.Kill()
		}
		if k.configs == nil { // closing its input tells the worker to stop
			_ = in.Close()
		}

		select {
		case <-ended:
			return cmd.Wait()
		case next, more := <-k.configs:
			if !more {
				k.configs = nil
				k.ended = time.Now()
				continue
			}
			if needsRestart(&k.config, &next) { // Keep starts a new worker, which reads the new settings
				_ = cmd.Process.Kill()
			}
			k.config = next
		}
	}
}

// needsRestart reports whether a setting has changed that a worker reads only when it starts.
func needsRestart(old, next *ctlsock.Config) bool {
	return next.Certs != old.Certs ||
		next.Insecure != old.Insecure ||
		next.AdvertiseHost != old.AdvertiseHost ||
		!reflect.DeepEqual(next.Tokens, old.Tokens)
}

// guard is the watchdog. It kills a worker that misses its heartbeat deadline (MAPD2).
func (k *supervisor) guard(worker *os.Process, ended <-chan struct{}) {
	poll := time.Tick(watchdogInterval)
	for {
		select {
		case <-ended:
			return
		case <-poll:
			if int64(boottime.Exact()) > k.heartbeat.due.Load() {
				_ = worker.Kill()
			}
		}
	}
}

// serveState sends all saved state to a new worker, and then stores the worker's updates.
func (k *supervisor) serveState(line *ctlsock.Conn) {
	keys := slices.SortedFunc(maps.Keys(k.state), func(a, b kept) int { return cmp.Compare(a.kind, b.kind) })
	for _, key := range keys {
		_ = line.Send(k.state[key]) // Receive detects a worker that has exited
	}
	_ = line.Send(ctlsock.Message{}) // marks the end of the state

	for {
		l, err := line.Receive()
		if err != nil {
			return
		}
		key := kept{kind: l.Op, id: l.Args[0]}
		old := k.state[key]
		old.Close()
		delete(k.state, key)
		if len(l.Data) > 0 {
			l.Data = slices.Clone(l.Data) // Receive reuses its buffer
			k.state[key] = l
		}
	}
}

// abandon revokes the shared memories that no worker has closed (MAPD4).
func (k *supervisor) abandon() {
	for key, l := range k.state {
		var m memoryRecord
		if key.kind != keptMemory || len(l.FDs) == 0 || json.Unmarshal(l.Data, &m) != nil {
			continue
		}

		// Collect the memory's claims, and its inode file.
		var claims []claimRecord
		inode := memfile.File(-1)
		why := fmt.Sprintf("the machine of node %s failed", k.config.Node)
		for key, c := range k.state {
			var record claimRecord
			if key.kind != keptClaim || json.Unmarshal(c.Data, &record) != nil || record.Memory != m.Address {
				continue
			}
			claims = append(claims, record)
			switch {
			case len(c.FDs) == 0:
			case record.Inode:
				inode = memfile.File(c.FDs[0])
			default: // wake the blocked threads after the file is truncated
				defer uffd.FD(c.FDs[0]).Wake(record.Start, uint64(record.Pages)*message.PageSize)
			}
		}

		fence(k.board, inode, m, claims, why) // kills the programs that hold its locks
		abandon(memfile.File(l.FDs[0]), m, claims, why)
	}
}

// abandon warns a memory's programs and truncates its file (MAPD4). The caller wakes the threads blocked in faults.
func abandon(pages memfile.File, m memoryRecord, claims []claimRecord, why string) {
	notified := map[int]bool{}
	for _, c := range claims {
		if !notified[c.Pid] && ctlsock.Locked(int(pages), c.ID) { // the lock shows that the program still has its claim
			notified[c.Pid] = true
			warnProcess(c.Pid, fmt.Sprintf("the shared memory %s is no longer available to this program, because %s; the next access will raise SIGBUS", m.title(), why))
		}
	}
	_ = unix.Ftruncate(int(pages), 0) // fails only if a program has sealed the file
}

//go:build unix

package ctlsock

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Config is mapd's configuration. It is sent as a line of JSON on mapd's standard input, and each line replaces the previous
// one.
type Config struct {
	Cluster       string
	Node          message.NodeID
	Socket        string // the path of the control socket; set by Listen
	Listen        string // the node's listening address; mapd uses a free port on the same host
	AdvertiseHost string `json:"Called"` // the host to advertise if Listen is a wildcard address
	Certs         string
	Tokens        [][]byte // guard the port of mapd if there are no certificates; see package auth
	Insecure      bool     // without Certs and Tokens, that port admits everybody, instead of only this Unix user and root
	NodeState     string   `json:"Told"` // the node's latest peers and faults, as JSON; only a running mapd parses it
	Frozen        bool     // injected fault: the machine is temporarily unreachable
	Dead          bool     // injected fault: the machine has failed, so all pages are lost and nothing is saved
	Leave         bool     // shut down: save shared pages, return private ones to their programs, and then print a line
	// Outlive lets mapd run without its node (CTLSOCK5). With Leave, it also hands over the pages that it stores for other nodes.
	Outlive bool
	Orphan  bool // the node has exited; set by Configs

	// The second socket (CTLSOCK7), if there is one. Copies of the Config share the file, so the garbage collector closes a replaced one.
	Alias         string
	AliasListener *os.File `json:"-"`
}

// The lines with which mapd answers Config.Leave.
const (
	Left  = "left\n"
	Stays = "stays\n" // a job is running, or a program's pages do not fit on this machine, so mapd must keep running
)

// LeaveTime limits how long a stopping mapd may take to save and return pages.
const LeaveTime = 30 * time.Second

// Activator implements socket activation. It listens on a node's control socket and starts mapd when a program connects, so a
// cluster without programs pays nothing for it.
//
// mapd is two processes: a supervisor, which the Activator starts, and the worker that serves the programs. An orphan is a
// mapd whose node has exited. The node's next process adopts it instead of starting another.
//
// Its main goroutine (run) alternates between two states:
//
//	awaitProgram   no mapd runs; wait for a pending connection, but leave it for mapd to accept
//	control        mapd runs, and has inherited the socket; send it each change of the Config, until it exits
//
// If Listen has adopted a mapd, the goroutine begins in control. Meanwhile another goroutine reads mapd's standard output
// (follow). The node ends the Activator in one of three ways:
//
//	Close      mapd stops, and the socket is removed; a preceding Leave waits until mapd has saved its pages
//	Detach     mapd keeps running as an orphan, and keeps the socket
//	HandOver   asks mapd to leave, and then does Close if mapd is no longer needed, or else Detach
type Activator struct {
	path     string         // of the control socket
	lock     *os.File       // its lock file (CTLSOCK2)
	alias    alias          // the second socket (CTLSOCK7); its listener is in config
	listener *os.File       // the control socket; mapd accepts its connections, and the Activator only watches for them
	changed  chan struct{}  // capacity 1; from Update to control: the Config has changed
	dialed   chan struct{}  // capacity 1; from watch to awaitProgram: a connection may be pending
	quit     chan struct{}  // closed by Close or Detach
	running  sync.WaitGroup // the Activator's goroutines
	closing  sync.Once      // for the method close

	mu     sync.Mutex // guards what follows
	config Config     // what mapd should have now; changed through Update
	latest *process   // the last mapd that was started or adopted, which may have exited; nil if none has run
}

// process is a mapd that an Activator has started or adopted.
type process struct {
	answered chan struct{} // closed when it has answered Config.Leave or exited
	stays    bool          // the answer was Stays; valid after answered
	ended    chan struct{} // closed when both of its processes have exited
}

// Listen creates a node's control socket and starts to listen on it. If the node's previous process has left a mapd running, Listen
// takes over that mapd and its socket instead.
func Listen(b Config) (*Activator, error) {
	if !platform.Native { // only Linux has mapd
		return nil, ErrPlatform
	}

	p := &Activator{
		config:  b,
		changed: make(chan struct{}, 1),
		dialed:  make(chan struct{}, 1),
		quit:    make(chan struct{}),
	}
	name := socketName(b.Cluster, b.Node)
	if dir := runtimeDir(); dir != "" {
		_ = os.MkdirAll(dir, 0o700) // claim checks the result
		p.alias.path = filepath.Join(dir, name)
	}

	// Take over the socket of a mapd that is still running, or else create a new one.
	orphan, output := p.findOrphan(name)
	if orphan == nil {
		if err := p.create(name); err != nil {
			return nil, err
		}
	}

	// From now on, notice the programs that connect. restoreAlias creates the alias, and maintain keeps both sockets in place.
	p.config.Socket = p.path
	_ = os.Remove(linkPath(p.path)) // if the path was an alias before, its link to a main socket is now wrong
	p.watch(p.listener)
	p.restoreAlias()
	p.running.Go(p.maintain)

	// An adopted mapd is already running. Mark it as running and control it until it exits. Only then can the Activator begin to
	// start a new mapd on demand.
	var adopted *process
	if orphan != nil {
		_ = Lock(int(p.lock.Fd()), runningLockOffset, unix.F_WRLCK) // cannot conflict, because we hold the listening lock
		adopted = p.follow(output)
	}
	p.running.Go(func() {
		if orphan != nil {
			p.control(adopted, &ConfigWriter{conn: orphan})
			_ = Lock(int(p.lock.Fd()), runningLockOffset, unix.F_UNLCK)
		}
		p.run()
	})
	return p, nil
}

// findOrphan looks for a mapd that the node's previous process has left running, and adopts it. name is the socket's file name. It
// returns the connection on which that mapd reads Configs, and mapd's output, and sets p.path, p.lock and p.listener. If there
// is no such mapd, it returns nil, and those fields must be set anew.
func (p *Activator) findOrphan(name string) (orphan *Conn, output *os.File) {
	// A socket may be an alias. Its main socket is then tried first.
	var paths []string
	for _, dir := range searchDirs() {
		path := filepath.Join(dir, name)
		paths = append(paths, mainPath(path), path)
	}

	for _, path := range slices.Compact(paths) {
		p.path = path
		if _, err := os.Lstat(adoptionPath(p.path)); err != nil { // no mapd offers itself for adoption here
			continue
		}
		p.lock, _ = claim(p.path)
		if p.lock == nil { // for example, because another Activator is listening here
			continue
		}

		var takesAlias bool
		orphan, p.listener, output, takesAlias = adopt(p.path)
		if orphan != nil {
			if !takesAlias { // that mapd could not use a new alias, so create none
				p.alias.path = ""
			}
			break
		}
		_ = p.lock.Close()
	}
	return orphan, output
}

// create listens in the first usable directory that survives a logout, or as a last resort under XDG_RUNTIME_DIR.
func (p *Activator) create(name string) (err error) {
	for _, dir := range lastingDirs() {
		if err = p.createAt(filepath.Join(dir, name)); err == nil {
			return nil
		}
		// If the lock is taken, a copy of this node is running. Do not try the next directory: programs search all of them, so they
		// could not tell the two copies apart. That leaves the alias's path, which differs if the copy has another XDG_RUNTIME_DIR.
		if errors.Is(err, unix.EAGAIN) {
			break
		}
	}
	if p.alias.path == "" {
		return err
	}
	return p.createAt(p.alias.path)
}

// createAt claims a path for the control socket, and listens on it.
func (p *Activator) createAt(path string) (err error) {
	p.path = path
	if p.lock, err = claim(path); err == nil {
		p.listener, err = listen(path)
	}
	if err != nil {
		_ = p.lock.Close()
		return fmt.Errorf("listen on %s: %w", path, err)
	}
	return nil
}

// claim takes the listening lock of the socket at path, and returns the lock file. The error is EAGAIN if another Activator holds
// it.
func claim(path string) (*os.File, error) {
	_ = os.Mkdir(filepath.Dir(path), 0o700) // it usually exists
	if err := checkPrivate(filepath.Dir(path)); err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(path+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := Lock(int(lock.Fd()), listeningLockOffset, unix.F_WRLCK); err != nil {
		_ = lock.Close()
		return nil, err
	}
	return lock, nil
}

// listen creates a listening socket at path. It binds a temporary name and renames that, so that the path never lacks a socket:
// programs may be using the old one to reach an adopted mapd.
func listen(path string) (*os.File, error) {
	next := strings.TrimSuffix(path, ".sock") + ".next"
	_ = os.Remove(next) // left by an Activator that was killed

	fd, err := newSocket()
	if err != nil {
		return nil, err
	}
	err = errors.Join(
		unix.Bind(fd, &unix.SockaddrUnix{Name: next}),
		os.Chmod(next, 0o666), // the directory restricts access, not the socket (CTLSOCK1)
		unix.Listen(fd, unix.SOMAXCONN),
		os.Rename(next, path),
	)
	if err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

// watch signals p.dialed when a program connects to a listener, until unwatch is called.
func (p *Activator) watch(listener *os.File) {
	raw, _ := listener.SyscallConn() // fails only for a nil file
	p.running.Go(func() {
		// Go's poller calls the function once at the start, and then for each new connection. The function accepts nothing, because
		// that is for mapd to do, and returns false to keep waiting.
		_ = raw.Read(func(uintptr) bool {
			wait.Signal(p.dialed)
			return false
		})
	})
}

// unwatch ends watch, by setting a read deadline in the past.
func unwatch(listener *os.File) { _ = listener.SetReadDeadline(time.Unix(1, 0)) }

// awaitProgram returns a listener with a pending connection, or nil once the Activator is closed.
func (p *Activator) awaitProgram() *os.File {
	for {
		select {
		case <-p.quit:
			return nil
		default:
		}

		for _, l := range []*os.File{p.listener, p.current().AliasListener} { // poll ignores a nil file, whose descriptor is -1
			ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(l.Fd()), Events: unix.POLLIN}}, 0)
			if ready > 0 {
				return l
			}
			if ready < 0 {
				wait.Signal(p.dialed) // the poll was interrupted, so repeat it
			}
		}

		select {
		case <-p.quit:
		case <-p.dialed:
		}
	}
}

func (p *Activator) current() Config {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.config
}

// run starts mapd whenever a program connects and none is running, until the Activator is closed.
func (p *Activator) run() {
	for l := p.awaitProgram(); l != nil; l = p.awaitProgram() {
		// While the running lock is held, other processes can see that mapd runs (CTLSOCK2).
		_ = Lock(int(p.lock.Fd()), runningLockOffset, unix.F_WRLCK) // cannot conflict, because we hold the listening lock
		if err := p.runMapd(); err != nil {
			refuse(l, message.Errorf(message.Unavailable, "cannot start mapd on this node: %v", err))
		}
		_ = Lock(int(p.lock.Fd()), runningLockOffset, unix.F_UNLCK)
	}
}

// refuse accepts a pending connection and replies with an error.
func refuse(listener *os.File, why error) {
	fd, err := accept(int(listener.Fd()))
	if err != nil {
		return
	}
	if c, err := Socket(fd); err == nil {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Second))
		q, _ := c.Receive() // read the request first, so that the program's write does not fail
		q.Close()           // closes any descriptor that came with it
		_ = c.Send(Refusal(why))
	}
}

// Socket returns a Conn for a descriptor, and takes ownership of the descriptor.
func Socket(fd int) (*Conn, error) {
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return &Conn{UnixConn: c.(*net.UnixConn)}, nil
}

// Self returns a command that runs the current executable with these arguments, even if its file has been replaced.
func Self(args ...string) *exec.Cmd {
	self, _ := platform.Executable() // without a path, Start fails
	cmd := exec.Command(self, args...)
	cmd.Args[0] = os.Args[0]
	cmd.Stderr = os.Stderr
	return cmd
}

// runMapd starts mapd, and returns when it has exited or the Activator is closed.
func (p *Activator) runMapd() error {
	output, stdout, err := os.Pipe()
	if err != nil {
		return err
	}

	cmd := Self("mapd")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // the worker inherits it; waking a second thread costs more than a fault
	cmd.Stdout = stdout
	cmd.ExtraFiles = []*os.File{p.listener, output} // listenerFD and outputFD, which mapd passes on to a node that adopts it
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := Start(cmd) // in sends Configs to mapd's standard input
	_ = stdout.Close()
	if err != nil {
		_ = output.Close()
		return err
	}

	ended, detached := p.control(p.follow(output), in)
	if detached {
		go func() { _ = cmd.Wait() }() // ends with mapd
		return nil
	}
	if !ended { // mapd has not stopped in time, so kill its process group, which has both of its processes
		_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // it has not been reaped, so the process group ID cannot have been reused
	}
	return cmd.Wait()
}

// follow records a mapd as the latest one, and reads its output in the background. The first line is mapd's answer to Config.Leave,
// and the end of the output shows that mapd has exited. follow takes ownership of the file.
func (p *Activator) follow(output *os.File) *process {
	m := &process{answered: make(chan struct{}), ended: make(chan struct{})}
	go func() { // ends when both of mapd's processes have exited
		defer close(m.ended)
		defer output.Close()
		line, _ := bufio.NewReader(output).ReadString('\n')
		m.stays = line == Stays
		close(m.answered)
		_, _ = io.Copy(io.Discard, output)
	}()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = m
	return m
}

// control sends every change of the Config to mapd, until mapd exits or the Activator is closed. It then closes in, which tells mapd
// to stop, unless Config.Outlive is set. At most one of its results is true:
//
//	ended      mapd has exited
//	detached   mapd is meant to keep running
//	neither    mapd should have stopped, but has not done so within LeaveTime
func (p *Activator) control(m *process, in *ConfigWriter) (ended, detached bool) {
	defer in.Close()

	var b Config
	quit := false
	for {
		b = p.current()
		_ = in.Send(b) // fails if mapd has exited
		if quit {
			break
		}
		select {
		case <-p.changed:
		case <-p.quit:
			quit = true // send the Config once more, because closing the Activator has set Outlive in it
		case <-m.ended:
			return true, false
		}
	}

	_ = in.Close()
	if b.Outlive {
		return false, true
	}
	select {
	case <-m.ended:
		return true, false
	case <-time.After(LeaveTime + time.Second):
		return false, false
	}
}

// Update changes mapd's Config, which control then sends. Like Leave and Close, it does nothing on a nil Activator, which stands
// for a node without a control socket.
func (p *Activator) Update(change func(*Config)) {
	if p == nil {
		return
	}
	p.mu.Lock()
	change(&p.config)
	p.mu.Unlock()
	wait.Signal(p.changed)
}

// Leave starts mapd's shutdown and waits until it no longer needs the cluster. Unlike HandOver, it does not set
// Config.Outlive, so mapd still stores pages for other nodes.
func (p *Activator) Leave() {
	ctx, cancel := context.WithTimeout(context.Background(), LeaveTime+time.Second)
	defer cancel()
	p.leave(ctx, false)
}

// leave sets Config.Leave and Config.Outlive, and waits for mapd's answer. It returns true if mapd no longer needs the cluster, or if
// none has run. It returns false if mapd must keep running, or if ctx ends first.
func (p *Activator) leave(ctx context.Context, outlive bool) bool {
	var m *process
	p.Update(func(b *Config) {
		b.Leave = true
		b.Outlive = outlive
		m = p.latest
	})
	if m == nil {
		return true
	}

	select {
	case <-m.answered:
		return !m.stays
	case <-ctx.Done():
		return false
	}
}

// HandOver closes the Activator of a node that stops while the cluster continues. It first waits until mapd has left and has
// handed over the pages that it stores for other nodes. If programs still depend on mapd when ctx ends, HandOver returns false,
// and mapd keeps running until they no longer do.
func (p *Activator) HandOver(ctx context.Context) (stopped bool) {
	stopped = p.leave(ctx, true)
	if stopped {
		p.Close()
	} else {
		p.Detach()
	}
	return stopped
}

// Close stops mapd and removes the socket. Only the first call of Close or Detach has an effect.
func (p *Activator) Close() { p.close(false) }

// Detach closes the Activator, but leaves mapd running with its socket, as a crash of this process would (CTLSOCK5).
func (p *Activator) Detach() { p.close(true) }

// close implements Close and Detach. outlive says that a running mapd is to keep running.
func (p *Activator) close(outlive bool) {
	if p == nil {
		return
	}
	p.closing.Do(func() {
		p.Update(func(b *Config) { b.Outlive = outlive })
		unwatch(p.listener)
		close(p.quit)
		p.running.Wait()

		if !outlive || p.latest == nil { // no mapd remains that would need the sockets
			p.alias.remove()
			removeFiles(p.path)
		}
		// Some of these files may be nil, and no error matters now.
		_ = errors.Join(
			p.listener.Close(),
			p.current().AliasListener.Close(),
			p.alias.lock.Close(),
			p.lock.Close(),
		)
	})
}

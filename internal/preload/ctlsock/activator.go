//go:build unix

package ctlsock

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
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
	Listen        string // the node's listening address; mapd uses a free port on the same host
	AdvertiseHost string `json:"Called"` // the host to advertise if Listen is a wildcard address
	Certs         string
	Tokens        [][]byte // guard the port of mapd if there are no certificates; see package auth
	NodeState     string   `json:"Told"` // the node's latest peers and faults, as JSON; only a running mapd parses it
	Frozen        bool     // injected fault: the machine is temporarily unreachable
	Dead          bool     // injected fault: the machine has failed, so all pages are lost and nothing is saved
	Leave         bool     // shut down: save shared pages, return private ones to their programs, and then print a line
}

// LeaveTime limits how long a stopping mapd may take to save and return pages.
const LeaveTime = 30 * time.Second

// Activator implements socket activation. It listens on a node's control socket and starts mapd when a program connects, so a
// cluster without programs pays nothing for it.
type Activator struct {
	path     string
	lock     int
	listener *os.File
	changed  chan struct{} // capacity 1
	quit     chan struct{}
	done     chan struct{}

	mu     sync.Mutex // guards what follows
	config Config
	left   chan struct{} // closed when the latest mapd has saved its pages or exited; nil if none has run
}

// Listen creates a node's control socket and starts to listen on it.
func Listen(b Config) (_ *Activator, err error) {
	if !platform.Native {
		return nil, ErrPlatform
	}
	p := &Activator{path: Path(b.Cluster, b.Node), config: b, changed: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{})}
	if err := errors.Join(os.MkdirAll(socketDir(), 0o700), checkPrivate(socketDir())); err != nil {
		return nil, err
	}
	if p.lock, err = unix.Open(p.path+".lock", unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o600); err != nil {
		return nil, fmt.Errorf("open %s.lock: %w", p.path, err)
	}
	if err = Lock(p.lock, listeningLockOffset, unix.F_WRLCK); err == nil {
		p.listener, err = listen(p.path)
	}
	if err != nil {
		_ = unix.Close(p.lock)
		return nil, fmt.Errorf("listen on %s: %w", p.path, err)
	}
	go p.run() // Close waits for it
	return p, nil
}

func listen(path string) (*os.File, error) {
	_ = os.Remove(path) // left by an Activator that was killed
	fd, err := newSocket()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(unix.Bind(fd, &unix.SockaddrUnix{Name: path}), os.Chmod(path, 0o666), unix.Listen(fd, unix.SOMAXCONN)); err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

func (p *Activator) run() {
	defer close(p.done)
	raw, err := p.listener.SyscallConn()
	hasPending := func(fd uintptr) bool {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return n != 0
	}
	for err == nil && raw.Read(hasPending) == nil {
		_ = Lock(p.lock, runningLockOffset, unix.F_WRLCK) // cannot conflict, because we hold the listening lock
		if err := p.runMapd(); err != nil {
			p.refuse(message.Errorf(message.Unavailable, "cannot start mapd on this node: %v", err))
		}
		_ = Lock(p.lock, runningLockOffset, unix.F_UNLCK)
	}
}

// refuse accepts a pending connection and replies with an error.
func (p *Activator) refuse(why error) {
	fd, err := accept(int(p.listener.Fd()))
	if err != nil {
		return
	}
	if c, err := Socket(fd); err == nil {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Second))
		q, _ := c.Receive()
		q.Close()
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

// Self returns a command that runs the current executable, even if its file has been replaced.
func Self(args ...string) *exec.Cmd {
	self, _ := platform.Executable() // without a path, Start fails
	cmd := exec.Command(self, args...)
	cmd.Args[0], cmd.Stderr = os.Args[0], os.Stderr
	return cmd
}

// runMapd starts mapd and sends it every change of the Config, until it exits.
func (p *Activator) runMapd() error {
	cmd := Self("mapd")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // the worker inherits it; waking a second thread costs more than a fault
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{p.listener}, &syscall.SysProcAttr{Setpgid: true}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	left, ended := make(chan struct{}), make(chan struct{})
	p.mu.Lock()
	p.left = left
	p.mu.Unlock()
	go func() { // ends when both of mapd's processes have exited
		defer close(ended)
		_, _ = bufio.NewReader(out).ReadString('\n')
		close(left)
		_, _ = io.Copy(io.Discard, out)
	}()
	for quit := false; ; {
		p.mu.Lock()
		b := p.config
		p.mu.Unlock()
		if _ = json.NewEncoder(in).Encode(b); quit { // the write fails if mapd has exited
			break
		}
		select {
		case <-p.changed:
		case <-p.quit:
			quit = true
		case <-ended:
			return cmd.Wait()
		}
	}
	_ = in.Close()
	select {
	case <-ended:
	case <-time.After(LeaveTime + time.Second):
		_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // it has not been reaped, so the process group ID cannot have been reused
	}
	return cmd.Wait()
}

// Update updates mapd's configuration. Like Leave and Close, it does nothing on a nil Activator, which stands for a node without a
// control socket.
func (p *Activator) Update(change func(*Config)) {
	if p == nil {
		return
	}
	p.mu.Lock()
	change(&p.config)
	p.mu.Unlock()
	wait.Signal(p.changed)
}

// Leave starts mapd's shutdown and waits until it no longer needs the cluster. mapd still stores pages for other nodes.
func (p *Activator) Leave() {
	var left chan struct{}
	if p.Update(func(b *Config) { b.Leave, left = true, p.left }); left == nil {
		return
	}
	select {
	case <-left:
	case <-time.After(LeaveTime + time.Second):
	}
}

// Close stops mapd and removes the socket.
func (p *Activator) Close() {
	if p == nil {
		return
	}
	_ = p.listener.SetReadDeadline(time.Unix(1, 0))
	close(p.quit)
	<-p.done
	_ = errors.Join(os.Remove(p.path), os.Remove(p.path+".lock"), p.listener.Close(), unix.Close(p.lock)) // best-effort cleanup
}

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

// Brief is all that a mapd is told, as a line of JSON on its standard input. Each line replaces the one before.
type Brief struct {
	Cluster string
	Node    message.NodeID
	Listen  string // where the node listens; mapd takes a free port at the same host
	Called  string // this machine to others, where that is all of its addresses
	Certs   string
	Tokens  [][]byte // guard the port of mapd if there are no certificates; see package auth
	Told    string   // the node's last line of peers and faults, which only a mapd that runs has to parse
	Frozen  bool     // the machine plays dead for a while
	Dead    bool     // and for good: all pages go, and nothing is saved
	Leave   bool     // save shared pages, bring private ones back, and then print a line
}

// LeaveTime is how long a mapd takes at most to save and bring back pages.
const LeaveTime = 30 * time.Second

// Porter listens at the socket of a node, and starts mapd when a program comes. So a cluster without programs pays nothing.
type Porter struct {
	path     string
	lock     int
	listener *os.File
	changed  chan struct{} // has room for one
	quit     chan struct{}
	done     chan struct{}

	mu    sync.Mutex // guards what follows
	brief Brief
	left  chan struct{} // closed when the last mapd has left; nil if none has run
}

// Listen opens the door of a node.
func Listen(b Brief) (_ *Porter, err error) {
	if !platform.Native {
		return nil, ErrPlatform
	}
	p := &Porter{path: Path(b.Cluster, b.Node), brief: b, changed: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{})}
	if err := errors.Join(os.MkdirAll(directory(), 0o700), checkPrivate(directory())); err != nil {
		return nil, err
	}
	if p.lock, err = unix.Open(p.path+".lock", unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o600); err != nil {
		return nil, fmt.Errorf("open %s.lock: %w", p.path, err)
	}
	if err = Lock(p.lock, listening, unix.F_WRLCK); err == nil {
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
	_ = os.Remove(path) // of a Porter that was killed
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

func (p *Porter) run() {
	defer close(p.done)
	raw, err := p.listener.SyscallConn()
	hasPending := func(fd uintptr) bool {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return n != 0
	}
	for err == nil && raw.Read(hasPending) == nil {
		_ = Lock(p.lock, running, unix.F_WRLCK) // the other byte is ours
		if err := p.runMapd(); err != nil {
			p.refuse(message.Errorf(message.Unavailable, "cannot start mapd on this node: %v", err))
		}
		_ = Lock(p.lock, running, unix.F_UNLCK)
	}
}

// refuse answers the program that waits.
func (p *Porter) refuse(why error) {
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

// Socket makes a Conn of a descriptor, which it takes.
func Socket(fd int) (*Conn, error) {
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return &Conn{UnixConn: c.(*net.UnixConn)}, nil
}

// Self is a command that runs this very program, also after its file has been replaced.
func Self(args ...string) *exec.Cmd {
	self, _ := platform.Executable() // without a path, Start fails
	cmd := exec.Command(self, args...)
	cmd.Args[0], cmd.Stderr = os.Args[0], os.Stderr
	return cmd
}

// runMapd runs a mapd until it ends.
func (p *Porter) runMapd() error {
	cmd := Self("mapd")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // for its worker, too: waking a second thread costs more than a fault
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
	go func() { // ends with both processes of mapd
		defer close(ended)
		_, _ = bufio.NewReader(out).ReadString('\n')
		close(left)
		_, _ = io.Copy(io.Discard, out)
	}()
	for quit := false; ; {
		p.mu.Lock()
		b := p.brief
		p.mu.Unlock()
		if _ = json.NewEncoder(in).Encode(b); quit { // it fails when mapd has ended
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
		_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // nobody has waited for it, so the group is still its own
	}
	return cmd.Wait()
}

// Tell changes what mapd is told. Like Leave and Close it does nothing on a nil Porter, which is a node without a door.
func (p *Porter) Tell(change func(*Brief)) {
	if p == nil {
		return
	}
	p.mu.Lock()
	change(&p.brief)
	p.mu.Unlock()
	wait.Signal(p.changed)
}

// Leave waits until mapd needs the cluster no more. It still keeps pages for other nodes.
func (p *Porter) Leave() {
	var left chan struct{}
	if p.Tell(func(b *Brief) { b.Leave, left = true, p.left }); left == nil {
		return
	}
	select {
	case <-left:
	case <-time.After(LeaveTime + time.Second):
	}
}

// Close ends mapd and removes the socket.
func (p *Porter) Close() {
	if p == nil {
		return
	}
	_ = p.listener.SetReadDeadline(time.Unix(1, 0))
	close(p.quit)
	<-p.done
	_ = errors.Join(os.Remove(p.path), os.Remove(p.path+".lock"), p.listener.Close(), unix.Close(p.lock)) // nothing depends on these
}

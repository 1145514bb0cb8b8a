//go:build unix

package ctlsock

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

// The comments on the operations list a request's arguments in the order of Message.Args. They use these terms:
//
//	memory    a shared memory (a region): an allocation that programs map, identified by its address in the heap
//	token     a number that identifies one mapping of that allocation, and is never reused
//	claim     a number for a program's reference to a memory, which Open returns
//	the log   the Raft log of the company that stores the memory
//	object    a memory that has a POSIX name, from shm_open
//	board     the table of the threads that use locks, which a node's programs share with mapd
//	owner ID  identifies a thread that uses a lock, across the whole cluster
//	session   a random number that identifies one run of mapd's supervisor
//	handle    a descriptor that has a memory's attributes, such as its mode, but not its pages
//	arena     the part of a parallel program's heap that is in one company
//	data      Message.Data. A descriptor, such as a userfaultfd, a file or the board, travels in Message.FDs

// The operations. Those from Watch to Accept start with four arguments, shown as "…": the address of a shared memory, a
// claim, an offset and a size. The C library uses the same numbers, so only append to the list.
const (
	Open   = iota + 1 // address, token, size, flags; data: the name. Returns address, token, size, a claim, the program's pid, and the memory's file
	Watch             // …, the address of the program's mapping; with its userfaultfd
	Get               // …, flags: fetch the pages to this node
	Pin               // …, flags: fetch and pin them until Put, for at most MaxPinTime. With Copy, returns their contents
	Put               // ends a Pin; data: the new contents, if the Pin had Copy and Write
	Sync              // …, flags: save the pages to the log
	Fence             // check that this node's lease on the mapping is still valid
	Wait              // …, value, milliseconds or -1: if the 4-byte word equals value, wait for Wake
	Wake              // …, the number of waiters to wake
	Accept            // accept the loss of pages, and continue with their older contents
	Unlink            // data: the name
	Device            // returns a descriptor of /dev/userfaultfd
	Status            // the address of a page, or 0. Returns a message.MapdReport
	// The numbers 14 to 16 are retired.
)

// Requests for POSIX shared memory and locks use the numbers 17 to 31. Those from ChangeFile to ProbeFlock start with the
// object's address and token. A request ID is a random number that stays the same when the request is resent.
const (
	OpenFile   = iota + 17 // mode, uid, gid, flags, request ID; data: the name. Returns 1 if it created the object, then mode, uid, gid, and a handle
	FindFile               // data: the name. Returns address, token, the worker's pid, and the owner's uid or -1
	UnlinkFile             // the first three results of FindFile; data: the name
	ChangeFile             // …, one of the Set constants, its value, request ID
	ReadFile               // …, offset, size. Returns how many bytes exist, and size bytes of data
	WriteFile              // …, offset, request ID; data: the bytes
	UseLocks               // …, 1 for a robust mutex. Returns Mapping.Accepted, the board's Changes, mapd's session, the node, and the board
	ProbeOwner             // …, 1 for a robust mutex, an owner ID. Returns 1 if that thread may be alive
	ProbeFlock             // …, 1 for an exclusive lock. Returns 1 if another node may have a conflicting flock
	NewArena               // the index of a company, flags, Mapping.Job. Creates an unlinked object in it. Returns four results as Open does, its maximum size, and the number of companies
	_                      // retired
	Mailbox                // address, token. Returns the ID of a new mailbox, and its socket, for datagrams between ranks (see package mapd)
	// WaitedUnits returns pairs of a WaitUnit and the nanoseconds that the caller has waited for it, as u64, in ascending order.
	// Zeros pad the list to the count.
	WaitedUnits   // address, token, a count. Also returns the number of units that have a time
	Discard       // the first four arguments of Watch: clear whole pages of a sparse arena, and free them on all nodes
	AwaitShortage // address, token. Waits until a sparse arena has run out of memory. Returns the reason as data
	AccessSparse  // address, token, the step of SPARSE, an offset, a size, the caller; data: as in SPARSE. Returns a size, and data
)

// The attributes that ChangeFile can set.
const (
	SetSize = iota
	SetMinimumSize
	SetMode
	SetOwner // the uid in the upper 32 bits and the gid in the lower; all ones leaves either unchanged
)

// Flags of requests.
const (
	Write     = 1 << iota
	Copy      // Pin: the program has no userfaultfd
	Create    // Open: create the memory if it does not exist
	Only      // Open: with Create, fail if it exists
	Handle    // set by mapd for OpenFile: return a handle, which has the attributes of the memory but cannot be read, written or mapped
	_         // retired
	_         // retired
	ReadOnly  // Open, OpenFile: mark the handle as opened with O_RDONLY
	Later     // Sync: return at once, and save the pages within a moment
	Deferred  // Sync: ignore the range, and wait until the pages of earlier requests with Later are saved
	Protected // NewArena: the arena is for --threads. The reply's data lists the features below
	Sparse    // NewArena: create a sparse mapping (message.Mapping.Sparse)
)

// The features that a reply to NewArena lists, one in each byte. A launcher of the previous release requires them.
const (
	HasProtection = iota + 1 // every node protects the arena
	HasSparse                // the flag Sparse works
)

const (
	// MaxData limits the data of a message, and thus the size of one Pin.
	MaxData = 64 << 20
	// MaxDatagram limits the size of a datagram in a mailbox.
	MaxDatagram = 129 << 10
	// MaxPinTime is the longest time for which Pin pins pages.
	MaxPinTime = time.Second
	// WaitUnit is the number of bytes for which WaitedUnits has one sum. It is the unit of the heap of dm_malloc.
	WaitUnit = 64 << 10
	headSize = 56 // bytes of a message's header: the operation, the length of the data, and six arguments
)

// Message is a message on the control socket: a request or a reply.
type Message struct {
	Op   uint32 // the operation of a request; in a reply, the message.Code, which is 0 for success
	Args [6]uint64
	Data []byte
	FDs  []int // at most one; the receiver closes it
}

// errnos maps error codes to the errno that C programs see.
var errnos = map[message.Code]unix.Errno{
	message.InvalidArgument: unix.EINVAL,
	message.OutOfBounds:     unix.EINVAL,
	message.NotAllocated:    unix.ENOENT,
	message.Missing:         unix.ENOENT,
	message.Taken:           unix.EEXIST,
	message.OutOfMemory:     unix.ENOMEM,
	message.Timeout:         unix.ETIMEDOUT,
	message.Unsupported:     unix.ENOTSUP,
	message.Forbidden:       unix.EACCES,
	message.Fenced:          unix.ESTALE,
	message.Lost:            unix.EOWNERDEAD,
	message.Unavailable:     unix.EHOSTUNREACH,
}

// WithErrno is an error for which C programs need another errno than that of its code.
type WithErrno struct {
	Err   error
	Errno unix.Errno
}

func (e WithErrno) Error() string { return e.Err.Error() }
func (e WithErrno) Unwrap() error { return e.Err }

// Refusal returns the reply for an error. Its first argument is an errno.
func Refusal(err error) Message {
	code := message.CodeOf(err)
	var chosen WithErrno
	errors.As(err, &chosen) // if err is no WithErrno, chosen.Errno stays 0, and the code decides
	errno := cmp.Or(chosen.Errno, errnos[code], unix.EIO)
	return Message{Op: uint32(code), Args: [6]uint64{uint64(errno)}, Data: []byte(err.Error())}
}

// Close closes the message's descriptor.
func (l *Message) Close() {
	for _, fd := range l.FDs {
		_ = unix.Close(fd)
	}
	l.FDs = nil
}

// Conn is either end of a connection to the control socket.
type Conn struct {
	*net.UnixConn
	in, out []byte // buffers, which each Receive and Send reuses
}

// Send writes a message.
func (c *Conn) Send(l Message) error {
	b := binary.LittleEndian.AppendUint32(c.out[:0], l.Op)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Data)))
	for _, a := range l.Args {
		b = binary.LittleEndian.AppendUint64(b, a)
	}
	c.out = append(b, l.Data...)
	return c.write(c.out, l.FDs)
}

// write sends all of b. The descriptors accompany its first bytes.
func (c *Conn) write(b []byte, fds []int) error {
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	n, _, err := c.WriteMsgUnix(b, rights, nil)
	if err == nil && n < len(b) {
		_, err = c.Write(b[n:])
	}
	return err
}

// Receive reads a message. Its Data is valid until the next call.
func (c *Conn) Receive() (l Message, err error) {
	// A descriptor arrives with the first bytes of its message, and only ReadMsgUnix can receive it. That call may return less
	// than the whole header, so the rest is read afterwards.
	head := make([]byte, headSize)
	control := make([]byte, unix.CmsgSpace(4)) // room for one descriptor
	n, controls, _, _, err := c.ReadMsgUnix(head, control)
	if err != nil {
		return l, err
	}
	l.FDs = Rights(control[:controls])
	defer func() {
		if err != nil {
			l.Close()
		}
	}()

	if _, err := io.ReadFull(c, head[n:]); err != nil {
		return l, err
	}
	l.Op = binary.LittleEndian.Uint32(head)
	for i := range l.Args {
		l.Args[i] = binary.LittleEndian.Uint64(head[8+8*i:]) // after the operation and the length
	}

	size := int(binary.LittleEndian.Uint32(head[4:]))
	if size > MaxData {
		return l, errors.New("control message is too long")
	}
	if size > cap(c.in) {
		c.in = make([]byte, size)
	}
	l.Data = c.in[:size]
	_, err = io.ReadFull(c, l.Data)
	return l, err
}

// Rights returns the descriptors in a socket's control data (SCM_RIGHTS).
func Rights(control []byte) (fds []int) {
	all, _ := unix.ParseSocketControlMessage(control) // the kernel wrote it, so it is well-formed
	for i := range all {
		more, _ := unix.ParseUnixRights(&all[i])
		fds = append(fds, more...)
	}
	return fds
}

// ErrBroken means that the connection closed before the reply arrived.
var ErrBroken = errors.New("mapd closed the connection")

// Ask sends a request and waits for the reply. It returns a refusal as an error. If ctx ends first, it closes the connection.
func (c *Conn) Ask(ctx context.Context, q Message) (a Message, err error) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()

	if err = c.Send(q); err == nil {
		a, err = c.Receive()
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return a, ctx.Err()
	case err != nil:
		return a, ErrBroken
	case a.Op != 0: // in a reply, Op is the error code
		return a, &message.Error{Code: message.Code(a.Op), Text: string(a.Data)}
	}
	return a, nil
}

// Begin connects and sends a request, and retries if the connection breaks (CTLSOCK3). The caller closes the connection.
func Begin(ctx context.Context, path string, q Message) (*Conn, Message, error) {
	for {
		nc, err := new(net.Dialer).DialContext(ctx, "unix", path)
		if err != nil {
			if ctx.Err() != nil {
				return nil, Message{}, ctx.Err()
			}
			return nil, Message{}, message.Errorf(message.Unavailable, "cannot connect to mapd at %s: %v; start the cluster, or revive the node", path, errors.Unwrap(err))
		}

		c := &Conn{UnixConn: nc.(*net.UnixConn)}
		a, err := c.Ask(ctx, q)
		if err == nil {
			return c, a, nil
		}
		_ = c.Close()
		if err != ErrBroken {
			return nil, a, err
		}
		time.Sleep(time.Millisecond)
	}
}

// Call connects to the socket at path, sends one request, and closes the connection after the reply. It retries if the connection
// breaks.
func Call(ctx context.Context, path string, q Message) (Message, error) {
	c, a, err := Begin(ctx, path, q)
	if err == nil {
		_ = c.Close()
	}
	return a, err
}

// DeviceOf returns an opener for uffd.New that gets the device from mapd, which may have more privileges than the program.
func DeviceOf(ctx context.Context, path string) func() (int, error) {
	return func() (int, error) {
		a, err := Call(ctx, path, Message{Op: Device})
		if err != nil || len(a.FDs) == 0 {
			return -1, cmp.Or(err, error(unix.EMFILE)) // the kernel drops a descriptor for which this process has no room
		}
		return a.FDs[0], nil
	}
}

// Report returns the state of a mapd. If mapd is not running, Report starts it if start is set, and otherwise returns an
// empty report. page is the address of a page that the report should describe too, or 0.
func Report(ctx context.Context, path string, start bool, page message.Addr) (r message.MapdReport, err error) {
	if start && !platform.Native {
		return r, ErrPlatform
	}
	if !start && !lockHeld(path, runningLockOffset) {
		return r, nil
	}
	a, err := Call(ctx, path, Message{Op: Status, Args: [6]uint64{uint64(page)}})
	if err == nil {
		err = json.Unmarshal(a.Data, &r)
	}
	return r, err
}

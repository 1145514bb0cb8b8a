//go:build !portable

package auth

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// peerUser returns the Unix user who owns the other end of a TCP connection, if that is a socket on this machine.
func peerUser(c net.Conn) (uid uint32, known bool) {
	local, localIsTCP := c.LocalAddr().(*net.TCPAddr)
	remote, remoteIsTCP := c.RemoteAddr().(*net.TCPAddr)
	if !localIsTCP || !remoteIsTCP || ambiguousUID() {
		return 0, false
	}
	return socketOwner(remote, local) // the peer's socket is bound to remote, and connected to local
}

// ambiguousUID reports whether this process runs under the overflow uid inside a user namespace. The kernel reports that same
// uid for every user who is not mapped into the namespace, so such users could not be told from this one.
var ambiguousUID = sync.OnceValue(func() bool {
	overflow := "65534"
	if b, err := os.ReadFile("/proc/sys/kernel/overflowuid"); err == nil {
		overflow = strings.TrimSpace(string(b))
	}
	if overflow != strconv.Itoa(os.Geteuid()) {
		return false
	}

	// In the initial user namespace, every uid maps to itself, so no user is unmapped.
	const identityMapping = "0 0 4294967295"
	b, _ := os.ReadFile("/proc/self/uid_map") // if it is unreadable, assume the worst
	mapping := strings.Join(strings.Fields(string(b)), " ")
	return mapping != identityMapping
})

// socketID is struct inet_diag_sockid of sock_diag(7). Ports and addresses are in network byte order.
type socketID struct {
	SrcPort, DstPort [2]byte
	Src, Dst         [16]byte
	Interface        uint32
	Cookie           [2]uint32
}

// diagRequest is a netlink message with a struct inet_diag_req_v2.
type diagRequest struct {
	Header                       unix.NlMsghdr
	Family, Protocol, Extensions uint8
	_                            uint8
	States                       uint32
	ID                           socketID
}

// diagReply is a netlink message with a struct inet_diag_msg.
type diagReply struct {
	Header                            unix.NlMsghdr
	Family, State, Timer, Retransmits uint8
	ID                                socketID
	Expires, Received, Unsent         uint32
	UID, Inode                        uint32
}

const noCookie = ^uint32(0) // INET_DIAG_NOCOOKIE: look the socket up by its addresses alone

// connectedStates has a bit for each TCP state in which a socket is connected. That includes the states after one side has shut
// down its writing half, as `nc -N` does once it has sent a request.
const connectedStates uint32 = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_FIN_WAIT2 | 1<<unix.BPF_TCP_CLOSE_WAIT

// socketOwner asks the kernel for the owner of the socket that is bound to src and connected to dst.
func socketOwner(src, dst *net.TCPAddr) (uid uint32, ok bool) {
	q := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: connectedStates}
	q.Header = unix.NlMsghdr{Len: uint32(binary.Size(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}

	from := src.AddrPort().Addr().Unmap()
	to := dst.AddrPort().Addr().Unmap()
	if from.Is4() {
		q.Family = unix.AF_INET
	}
	q.ID.Cookie = [2]uint32{noCookie, noCookie}
	q.ID.Interface = zoneIndex(from)
	copy(q.ID.Src[:], from.AsSlice())
	copy(q.ID.Dst[:], to.AsSlice())
	binary.BigEndian.PutUint16(q.ID.SrcPort[:], uint16(src.Port))
	binary.BigEndian.PutUint16(q.ID.DstPort[:], uint16(dst.Port))

	r, err := query(q)
	answered := err == nil && r.Header.Type == unix.SOCK_DIAG_BY_FAMILY

	// Trust only an open, connected socket (AUTH3). If the connection is not found, the kernel returns any listener on src
	// instead. And for a socket that its process has closed, the kernel may report uid 0.
	isOpen := connectedStates&(1<<r.State) != 0 && r.Inode != 0
	return r.UID, answered && isOpen
}

// zoneIndex returns the interface of a link-local address, and 0 for other addresses.
func zoneIndex(a netip.Addr) uint32 {
	if a.Zone() != "" {
		if i, err := net.InterfaceByName(a.Zone()); err == nil {
			return uint32(i.Index)
		}
	}
	return 0
}

// query sends one sock_diag request to the kernel, and returns its reply.
func query(q diagRequest) (r diagReply, err error) {
	const socketType = unix.SOCK_DGRAM | unix.SOCK_CLOEXEC | unix.SOCK_NONBLOCK
	fd, err := unix.Socket(unix.AF_NETLINK, socketType, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return r, err
	}
	defer unix.Close(fd)

	b, err := binary.Append(nil, binary.NativeEndian, q)
	if err != nil {
		return r, err
	}

	// A connected socket receives from the kernel only, and the kernel queues its reply before the write returns.
	if err := unix.Connect(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return r, err
	}
	if _, err := unix.Write(fd, b); err != nil {
		return r, err
	}

	b = make([]byte, 1024)
	n, err := unix.Read(fd, b)
	if err != nil {
		return r, err
	}
	_, err = binary.Decode(b[:n], binary.NativeEndian, &r)
	return r, err
}

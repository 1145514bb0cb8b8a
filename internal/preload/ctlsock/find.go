//go:build unix

package ctlsock

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

// SocketEnv is the environment variable that holds the path of the socket that a program must use. `dmalloc run` sets it.
const SocketEnv = "DMALLOC_SOCKET"

// ErrPlatform is returned on systems that have no mapd.
var ErrPlatform error = message.Errorf(message.Unsupported, "mapped memory and `dmalloc run` require Linux; on this system, use the shell, HTTP or the Go client")

// Byte offsets in a socket's lock file. Each byte is a separate lock (CTLSOCK2).
const (
	listeningLockOffset = iota // locked while an Activator listens on the socket
	runningLockOffset          // locked while mapd runs
)

// socketDir returns the directory that holds this user's control sockets.
func socketDir() string {
	if run := os.Getenv("XDG_RUNTIME_DIR"); run != "" {
		return filepath.Join(run, "dmalloc")
	}
	return "/tmp/.dmalloc." + strconv.Itoa(os.Getuid())
}

// checkPrivate rejects a directory in which another user could have created a socket (CTLSOCK1).
func checkPrivate(dir string) error {
	var s unix.Stat_t
	if err := unix.Lstat(dir, &s); err == nil && (int(s.Uid) != os.Getuid() || s.Mode&(unix.S_IFMT|0o077) != unix.S_IFDIR) {
		return message.Errorf(message.Forbidden, "cannot use %s for control sockets: it is not a directory private to this user; remove it, or set XDG_RUNTIME_DIR", dir)
	}
	return nil
}

// Path returns the path of a node's socket.
func Path(cluster string, node message.NodeID) string {
	return filepath.Join(socketDir(), fmt.Sprintf("%s-%s.sock", cluster, node))
}

// lockHeld reports whether a process has locked the byte at offset in the lock file of the socket at path.
func lockHeld(path string, offset uint64) bool {
	fd, err := unix.Open(path+".lock", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return Locked(fd, offset)
}

// Find returns the socket of a node on this machine. An empty cluster selects the only running one, and NoNode selects its
// local node with the lowest ID.
func Find(cluster string, node message.NodeID) (string, error) {
	if !platform.Native {
		return "", ErrPlatform
	}
	if path := os.Getenv(SocketEnv); path != "" && cluster == "" && node == message.NoNode {
		return path, nil
	}
	if err := checkPrivate(socketDir()); err != nil {
		return "", err
	}
	localNodes := map[string][]message.NodeID{} // by cluster ID
	files, _ := os.ReadDir(socketDir())         // the directory is missing if no node has ever run
	for _, f := range files {
		id, rest, _ := strings.Cut(strings.TrimSuffix(f.Name(), ".sock"), "-")
		if n, err := strconv.ParseUint(rest, 10, 16); err == nil && lockHeld(Path(id, message.NodeID(n)), listeningLockOffset) && (cluster == "" || id == cluster) {
			localNodes[id] = append(localNodes[id], message.NodeID(n))
		}
	}
	ids := slices.Sorted(maps.Keys(localNodes))
	switch {
	case len(ids) == 0 && cluster != "":
		return "", message.Errorf(message.Unavailable, "no node of cluster %s is running on this machine as this user; start one with `dmalloc node --join HOST:PORT`", cluster)
	case len(ids) == 0:
		return "", message.Errorf(message.Unavailable, "no node is running on this machine as this user; start a cluster with `dmalloc up`, or join one with `dmalloc node --join HOST:PORT`")
	case len(ids) > 1:
		return "", message.Errorf(message.InvalidArgument, "%d clusters are running on this machine (%s); choose one with `dmalloc run --connect HOST:PORT`", len(ids), strings.Join(ids, ", "))
	}
	nodes := slices.Sorted(slices.Values(localNodes[ids[0]]))
	if node == message.NoNode {
		node = nodes[0]
	}
	if !slices.Contains(nodes, node) {
		return "", message.Errorf(message.NoSuchNode, "node %s is not running on this machine; choose one of %v", node, nodes)
	}
	return Path(ids[0], node), nil
}

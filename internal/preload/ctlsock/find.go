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

func socketName(cluster string, node message.NodeID) string {
	return fmt.Sprintf("%s-%s.sock", cluster, node)
}

// Path returns the path of a node's socket. If the node is not listening, it returns the socket that the node has left to its
// mapd, or else a path that nobody can create.
func Path(cluster string, node message.NodeID) string {
	name := socketName(cluster, node)
	fallback := filepath.Join(os.DevNull, name) // /dev/null is not a directory, so no other user can put a socket here
	for _, dir := range searchDirs() {
		path := filepath.Join(dir, name)
		if lockHeld(path, listeningLockOffset) {
			return preferMain(path)
		}
		if s, err := os.Lstat(path); err == nil && s.Mode().Type() == os.ModeSocket {
			fallback = path
		}
	}
	return fallback
}

// preferMain replaces an alias, which a logout removes, with the main socket if the caller can see the node listening there.
func preferMain(path string) string {
	if target := mainPath(path); lockHeld(target, listeningLockOffset) {
		return target
	}
	return path
}

// inherited returns the socket to use, given the path in SocketEnv. The process that set the variable may have had a different /tmp,
// so that the path leads nowhere here. If this process can see an alias that links to the path, inherited returns the alias,
// unless the main socket is reachable after all. Otherwise it returns the path unchanged.
func inherited(path string) string {
	alias := filepath.Join(runtimeDir(), filepath.Base(path))
	target, _ := os.Readlink(linkPath(alias))
	if target == path && checkPrivate(runtimeDir()) == nil {
		return preferMain(alias)
	}
	return path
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

// listening returns the local nodes of a cluster, by cluster ID. A node may appear more than once. If cluster is empty, it selects
// the clusters in the first directory that has any, so those that were started with the caller's XDG_RUNTIME_DIR take precedence.
func listening(cluster string) map[string][]message.NodeID {
	nodes := map[string][]message.NodeID{}
	for _, dir := range searchDirs() {
		anyCluster := cluster == "" && len(nodes) == 0
		entries, _ := os.ReadDir(dir) // a logout may have just removed it
		for _, e := range entries {
			// A socket is named CLUSTER-NODE.sock. For any other file, nodeText is not a number. A cluster that was selected in an
			// earlier directory may have further nodes in this one.
			id, nodeText, _ := strings.Cut(strings.TrimSuffix(e.Name(), ".sock"), "-")
			wanted := anyCluster || id == cluster || nodes[id] != nil
			n, err := strconv.ParseUint(nodeText, 10, 16)
			if err != nil || !wanted {
				continue
			}
			if lockHeld(filepath.Join(dir, e.Name()), listeningLockOffset) {
				nodes[id] = append(nodes[id], message.NodeID(n))
			}
		}
	}
	return nodes
}

// Find returns the socket of a node on this machine. An empty cluster selects the only running one, and NoNode selects its
// local node with the lowest ID.
func Find(cluster string, node message.NodeID) (string, error) {
	if !platform.Native {
		return "", ErrPlatform
	}
	// A program under `dmalloc run` uses the node that it was started on.
	if path := os.Getenv(SocketEnv); path != "" && cluster == "" && node == message.NoNode {
		return inherited(path), nil
	}

	localNodes := listening(cluster)
	ids := slices.Sorted(maps.Keys(localNodes))
	// If nothing was found because the best directory is not private, report that as the cause.
	if err := checkPrivate(lastingDirs()[0]); len(ids) == 0 && message.CodeOf(err) == message.Forbidden {
		return "", fmt.Errorf("no node was found on this machine: %w", err)
	}
	switch {
	case len(ids) == 0 && cluster != "":
		return "", message.Errorf(message.Unavailable, "no node of cluster %s is running on this machine as this user; start one with `dmalloc node --join HOST:PORT`", cluster)
	case len(ids) == 0:
		return "", message.Errorf(message.Unavailable, "no node is running on this machine as this user; start a cluster with `dmalloc up`, or join one with `dmalloc node --join HOST:PORT`")
	case len(ids) > 1:
		return "", message.Errorf(message.InvalidArgument, "%d clusters are running on this machine (%s); choose one with `dmalloc run --connect HOST:PORT`", len(ids), strings.Join(ids, ", "))
	}

	nodes := slices.Compact(slices.Sorted(slices.Values(localNodes[ids[0]])))
	if node == message.NoNode {
		node = nodes[0]
	}
	if !slices.Contains(nodes, node) {
		return "", message.Errorf(message.NoSuchNode, "node %s is not running on this machine; choose one of %v", node, nodes)
	}
	return Path(ids[0], node), nil
}

//go:build unix

package ctlsock

import (
	"encoding/json"
	"os"

	"dmalloc/message"
)

// mapd publishes the state of paged-out pages in a file next to its socket, because a node's status must not wait for mapd.

func pagingPath(path string) string { return path + ".paging" }

// SetPaging publishes the state of the mapd that serves the socket at path.
func SetPaging(path string, s message.PagingStatus) error {
	next := pagingPath(path) + ".new"
	if err := os.WriteFile(next, message.JSON(s), 0o600); err != nil {
		return err
	}
	return os.Rename(next, pagingPath(path))
}

// Paging returns what a node's mapd has published. It returns nil if mapd is not running, or no page is paged out.
func Paging(cluster string, node message.NodeID) *message.PagingStatus {
	var s message.PagingStatus
	path := Path(cluster, node)
	b, err := os.ReadFile(pagingPath(path))
	if err != nil || json.Unmarshal(b, &s) != nil {
		return nil
	}
	if s == (message.PagingStatus{}) || !lockHeld(path, runningLockOffset) {
		return nil
	}
	return &s
}

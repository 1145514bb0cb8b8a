package leadership

import (
	"context"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// Host is what this package needs of its node.
type Host interface {
	service.Host

	// NotAlive reports whether the failure detector has another node in any state other than alive.
	NotAlive(message.NodeID) bool
	// Dead reports whether the failure detector has declared a node dead.
	Dead(message.NodeID) bool
	// SlowDisk reports whether a node's disk has been slow for a while, unlike most others.
	SlowDisk(message.NodeID) bool

	// StartRecorded reports whether the cached directory records this start of the node.
	StartRecorded() bool
	// Stopping reports whether the node has begun a planned stop.
	Stopping() bool
	// ChangeInProgress reports whether the owners of a company or of the registers are changing.
	ChangeInProgress() bool

	// AskOnce sends a request to a node, and waits for the reply. It never resends.
	AskOnce(context.Context, message.NodeID, *message.Message) (*message.Message, error)
}

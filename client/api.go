package client

import (
	"dmalloc/client/internal/rpc"
	"dmalloc/client/registers"
)

// Written says how a write was done.
type Written struct {
	Index uint64 // the log index of the write, or of the last of its pieces; 0 if nothing of it is in the log
	// WriteBack says that some of the bytes are only on the node that holds the lease. They are lost if that node dies
	// before it has written them back. Sync and Release make it do so.
	WriteBack bool
}

// The results of register operations. Package registers documents them.
type (
	Register      = registers.Register
	RegisterEntry = registers.Entry
	RegisterPlace = registers.Placement
)

// Event is what SetTrace shows: one message of a call, or a remark.
type Event = rpc.Event

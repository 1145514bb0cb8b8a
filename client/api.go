package client

import (
	"dmalloc/client/internal/rpc"
	"dmalloc/client/registers"
	"dmalloc/message"
)

// directoryCompany is the ID of the company that stores the directory.
const directoryCompany message.CompanyID = 0

// Written is the result of a write.
type Written struct {
	Index uint64 // the log index of the write, or the highest of its pieces; 0 if none of it is in the log
	// WriteBack reports that some of the bytes are only cached on the node that holds the lease. They are lost if that node dies
	// before it writes them back. Sync and Release force the write-back.
	WriteBack bool
}

// The results of register operations. Package registers documents them.
type (
	Register      = registers.Register
	RegisterEntry = registers.Entry
	RegisterPlace = registers.Placement
)

// Event is what SetTrace reports: one message of a call, or a note.
type Event = rpc.Event

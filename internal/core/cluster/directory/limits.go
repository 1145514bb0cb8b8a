package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

const (
	// maxDirectorySize limits the directory's JSON, in bytes, so that it fits in one message (DIRECTORY10). It leaves 64 bytes
	// for each node, because a node may replace the recorded addresses in its own copy with longer, current ones.
	maxDirectorySize = message.MaxData - 64*message.MaxNodes
	// maxUserSize is the limit for changes that users request. The rest is reserved for the changes that keep the companies
	// available.
	maxUserSize = maxDirectorySize / 2
	// maxName limits the length of a host name or an address.
	maxName = 255
	// minNodeMemory is the least memory that a new node must have: one page for every possible company.
	minNodeMemory = message.MaxCompany * message.PageSize
)

// tooLarge refuses a change that exceeds the size limit (DIRECTORY10), unless it does not make the directory larger.
func tooLarge(before, after *message.Directory, op message.Op) company.Result {
	maxSize := maxDirectorySize
	switch op {
	case message.ADMIT, message.JOBADD, message.NAME, message.TABLEADD, message.REGKEY: // additions that users request
		maxSize = maxUserSize
	}
	size := len(message.JSON(after))
	if size <= maxSize || size <= len(message.JSON(before)) {
		return company.Result{}
	}
	return refuse(message.OutOfMemory, "the directory is full: it would have %d bytes, and at most %d are possible; remove tables and modules of jobs that nobody needs", size, maxSize) // DIRECTORY10
}

// tooLong refuses a node whose host, addresses or public key exceed maxName.
func tooLong(n message.Node) company.Result {
	fields := []struct{ name, value string }{
		{"host", n.Host},
		{"address", n.Address},
		{"HTTP address", n.HTTP},
		{"public key", n.Signs},
	}
	for _, field := range fields {
		if len(field.value) > maxName {
			return refuse(message.InvalidArgument, "the %s of a node has %d bytes, and at most %d are possible; use a shorter one", field.name, len(field.value), maxName)
		}
	}
	return company.Result{}
}

package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

const (
	// mostSize is how many bytes the directory may have as JSON (DIRECTORY10): one message carries it, with what nodes put into
	// their copies of it, who were told other addresses by whoever started them.
	maxDirectorySize = message.MaxData - 64*message.MaxNodes
	// askedSize is how large it may become by what is asked from outside. The rest is for what the cluster has to write
	// to keep its companies alive.
	maxUserSize = maxDirectorySize / 2
	// maxName is how long a host's name and an address may be.
	maxName = 255
	// leastMemory has room for a page of every company there may be.
	minNodeMemory = message.MaxCompany * message.PageSize
)

// tooLarge refuses what makes the directory too large (DIRECTORY10), except for what makes it no larger.
func tooLarge(before, after *message.Directory, op message.Op) company.Result {
	most := maxDirectorySize
	if op == message.ADMIT || op == message.JOBADD || op == message.NAME || op == message.TABLEADD || op == message.REGKEY {
		most = maxUserSize
	}
	size := len(message.JSON(after))
	if size <= most || size <= len(message.JSON(before)) {
		return company.Result{}
	}
	return refuse(message.OutOfMemory, "the directory is full: it would have %d bytes, and at most %d are possible; remove tables and modules of jobs that nobody needs", size, most) // DIRECTORY10
}

// tooLong refuses names that no host has.
func tooLong(n message.Node) company.Result {
	for _, x := range []struct{ what, is string }{{"host", n.Host}, {"address", n.Address}, {"HTTP address", n.HTTP}, {"public key", n.Signs}} {
		if len(x.is) > maxName {
			return refuse(message.InvalidArgument, "the %s of a node has %d bytes, and at most %d are possible; use a shorter one", x.what, len(x.is), maxName)
		}
	}
	return company.Result{}
}

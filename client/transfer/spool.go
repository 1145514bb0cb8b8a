package transfer

import (
	"errors"
	"syscall"

	"dmalloc/internal/sys/spool"
	"dmalloc/message"
)

// spoolError adds a code and advice to a failure of the temporary files, and returns other errors unchanged. account is nil
// unless the transfer runs on a node.
func spoolError(account *spool.Account, err error) error {
	const useShell = "use the shell, which keeps its temporary files on its own machine"
	if full, ok := errors.AsType[*spool.FullError](err); ok {
		limit := message.RoughSize(uint64(full.Limit))
		if full.Busy {
			return message.Errorf(message.Busy,
				"other imports and exports are using this node's %s for temporary files; retry later or try another node", limit)
		}
		return message.Errorf(message.OutOfMemory,
			"the temporary files need more than the %s that this node can spare; free space on its disk, or %s", limit, useShell)
	}

	disk, ok := errors.AsType[*spool.DiskError](err)
	switch {
	case !ok:
		return err
	case account == nil:
		return message.Errorf(message.InvalidArgument, "%v; set TMPDIR to a writable directory with enough space", disk)
	case errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT):
		return message.Errorf(message.OutOfMemory, "%v; free space on this node's disk, or %s", disk, useShell)
	}
	return message.Errorf(message.Unavailable, "%v; check this node's disk, or try another node", disk)
}

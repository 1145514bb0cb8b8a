package resources

import (
	"math"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/spool"
)

// minMemorySpool is what temporary files may take on a memory file system, unless the node's --memory is larger.
const minMemorySpool = 256 << 20

// NewSpoolBudget returns the budget of the node's temporary files. They are in the data directory, which is the only place where
// a node in a container can write. They may take half of the space that the disk has left before it is nearly full (RESOURCES5).
// The other half is for the log, which an import makes grow as well.
func (s *Service) NewSpoolBudget() *spool.Budget {
	inMemory := platform.MemoryFileSystem(s.host.Dir()) != ""
	// The function returns the current limit. used is what the temporary files take now, which the free space does not include.
	return spool.NewBudget(s.host.Dir(), func(used int64) int64 {
		limit := int64(math.MaxInt64)
		if inMemory {
			limit = int64(max(s.host.Directory().Memory(s.host.ID()), minMemorySpool))
		}
		if free, total := s.cfg.DiskSpace(); total > 0 {
			limit = min(limit, (int64(free)+used-int64(s.diskReserve(total, true)))/2)
		}
		return limit
	})
}

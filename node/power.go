package node

import (
	"math/rand/v2"
	"time"

	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/server/leases/holder"
)

// powerGrace is how long a node keeps writing while its syncs block, so that a simulated power failure interrupts some writes.
const powerGrace = 20 * time.Millisecond

// WatchPower prepares the directory of a node for a simulated power failure; call it before Start. The function that it returns
// drops or tears what the node has not synced. The node hangs from then on, and the caller must end the process.
// temporary says that the directory is deleted on exit, which makes its syncs cheaper on macOS.
func WatchPower(dir string, temporary bool) (fail func() error) {
	watch := powerfs.Watch
	if temporary {
		watch = powerfs.WatchTemporary
	}
	disk := watch(dir)
	return func() error {
		random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
		if err := disk.Fail(powerGrace, random); err != nil {
			return err
		}
		// Run files, which record the use of preallocated blocks, are never synced. After a real power failure, the machine's
		// new boot ID makes the node distrust them. Emptying them has the same effect.
		return holder.TruncateRunFiles(dir)
	}
}

package directory

import "dmalloc/message"

// CanLock returns an error if the cluster's data format does not support locks. A lock is an expiring key, so it needs the
// format that introduced REAP, the removal of expired keys.
func CanLock(d *message.Directory) error {
	return supports(d, "locks", rulesFor(d).lockTable)
}

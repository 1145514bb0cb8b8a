package directory

import "dmalloc/message"

// CanLock returns an error if the cluster's data format does not support locks, which are expiring keys.
func CanLock(d *message.Directory) error {
	return errorOf(lacks(d, "locks", message.REAP.Spec().Format))
}

package directory

import "dmalloc/message"

// CanExpire returns an error if the cluster's data format does not support keys with a deadline.
func CanExpire(d *message.Directory) error {
	return errorOf(lacks(d, "expiring keys", message.REAP.Spec().Format))
}

package directory

import "dmalloc/message"

// CanBatch returns an error if the cluster's data format does not support batches.
func CanBatch(d *message.Directory) error {
	return supports(d, "batches", rulesFor(d).dedup)
}

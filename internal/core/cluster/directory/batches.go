package directory

import "dmalloc/message"

// CanBatch returns an error if the cluster's data format does not support batches.
func CanBatch(d *message.Directory) error {
	spec := message.BATCH.Spec()
	return errorOf(lacks(d, spec.Lacks, spec.Format))
}

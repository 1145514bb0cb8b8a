package directory

import "dmalloc/message"

// CanBatch returns an error if the cluster's data format does not support batches.
func CanBatch(d *message.Directory) error {
	spec := message.BATCH.Spec() // Lacks is the feature's name for the error, and Format the data format that introduced it
	return errorOf(lacks(d, spec.Lacks, spec.Format))
}

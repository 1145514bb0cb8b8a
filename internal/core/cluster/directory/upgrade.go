package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// upgrade applies UPGRADE, which raises the format (DIRECTORY13).
func upgrade(d *message.Directory, to uint64) company.Result {
	switch rules := rulesFor(d); {
	case to > rules.highestUpgrade():
		return refuse(message.Unsupported, "this program keeps formats up to %d, and %d was asked for; install the newer program on every host first", rules.latestInTexts(), to)
	case to > uint64(d.Format()):
		markLegacy(d, int(to))
		d.Raised = int(to) // from now on, d.Format returns it
	}
	return company.Result{Value: uint64(d.Format())}
}

// CanRestore refuses a snapshot whose format is newer than the cluster's. During a rolling upgrade, the nodes that run the previous
// release might not be able to read its state.
func CanRestore(d *message.Directory, r message.SnapshotRecord) error {
	if r.Format <= d.Format() {
		return nil
	}
	if r.Format > message.LatestFormat {
		return message.Errorf(message.Unsupported, "the snapshot has data format %d, but this version of dmalloc supports formats up to %d; use a newer version", r.Format, message.LatestFormat)
	}
	return message.Errorf(message.Unsupported, "the snapshot has data format %d, but the cluster uses format %d; finish the rolling upgrade, or run `upgrade`", r.Format, d.Format())
}

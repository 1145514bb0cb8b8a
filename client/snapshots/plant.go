//go:build planted

package snapshots

import "dmalloc/message"

// restoreCut is how Restore cuts the companies. With the planted bug the freezes end with the cut, so a write between the cut and
// the directory's commit is in no snapshot (Q4).
var restoreCut uint64 = message.SnapCaptureHeld

// Plant injects the named bug into every client of this process, and reports whether it knows the name. Call it before any
// client runs.
func Plant(name string) bool {
	if name != "loose-restore" {
		return false
	}
	restoreCut = message.SnapCapture
	return true
}

//go:build planted

package snapshots

import "dmalloc/message"

// This file injects a deliberate bug, to show that the tests detect it. It is compiled only with the build tag planted.

// restoreCut is the step of SNAP with which Restore cuts the companies. With the bug, the freezes end with the cut. A write
// between the cut and the directory's commit is then in neither the restored heap nor the undo snapshot, which violates Q4 (see
// doc.go).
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

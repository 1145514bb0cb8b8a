//go:build !planted

package snapshots

import "dmalloc/message"

// restoreCut is the step of SNAP with which Restore cuts the companies. It keeps them frozen. Under the build tag planted, it is
// a variable, so that a test can inject a bug (plant.go).
const restoreCut = message.SnapCaptureHeld

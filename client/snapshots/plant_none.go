//go:build !planted

package snapshots

import "dmalloc/message"

// restoreCut is a variable under the build tag planted, which injects bugs that the tests must find (plant.go).
const restoreCut = message.SnapCaptureHeld

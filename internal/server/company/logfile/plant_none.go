//go:build !planted

package logfile

import "github.com/lni/vfs"

// plantedUnsynced is a bug that only a build with the tag planted can have (plant.go).
const plantedUnsynced = false

func unsynced(f vfs.File) vfs.File { return f }

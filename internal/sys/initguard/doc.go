// Package initguard shields the process from what libraries do when they are initialized. Only package main imports it.
//
//   - One library prints a message through the standard logger if the kernel lacks pressure stall information (PSI). This
//     package turns that logger off; dmalloc itself uses log/slog.
//   - Dragonboat, the Raft library, reads two settings files from the working directory, and panics if it cannot. This package
//     leaves the directory if they may be there, and main returns to it with RestoreWorkingDirectory.
//
// This package has to be initialized before those libraries. Go initializes packages in the order of their import paths, as far
// as their own imports allow. This package must therefore import only what those libraries import themselves.
package initguard

import (
	"io"
	"log"

	// It redirects the standard logger when it is initialised, so this package must come after it.
	_ "github.com/lni/goutils/logutil/capnslog"
)

func init() { log.SetOutput(io.Discard) }

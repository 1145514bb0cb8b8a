package repl

import (
	"fmt"
	"path"
	"runtime"
	"strings"

	"dmalloc/message"
)

// CatchPanic runs f and returns a panic in it as an Internal error (REPL7). The shell of `dmalloc up` shares its process
// with the launcher, so a crash would stop the cluster. Every goroutine that runs a part of a command needs it.
func CatchPanic(f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = message.Errorf(message.Internal, "internal error: %v (at %s); the command may have been partly applied. This is a bug in dmalloc; please report it", r, panicSite())
		}
	}()
	return f()
}

// panicSite names the innermost callers of the panic that is being recovered.
func panicSite() string {
	const shown = 3
	pcs := make([]uintptr, 32)
	n := runtime.Callers(3, pcs) // skips Callers, panicSite and the deferred function
	frames := runtime.CallersFrames(pcs[:n])

	var sites []string
	for more := true; more && len(sites) < shown; {
		var f runtime.Frame
		f, more = frames.Next()
		if !strings.HasPrefix(f.Function, "runtime.") {
			dir := path.Base(path.Dir(f.File))
			sites = append(sites, fmt.Sprintf("%s/%s:%d", dir, path.Base(f.File), f.Line))
		}
	}
	return strings.Join(sites, ", ")
}

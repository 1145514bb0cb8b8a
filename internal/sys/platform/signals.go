package platform

import (
	"os"
	"os/signal"
	"syscall"
)

// hangupIgnored is read at the start, because catching a signal ends its being ignored.
var hangupIgnored = signal.Ignored(syscall.SIGHUP)

// StopSignals returns the signals on which a command should clean up and exit: SIGTERM, SIGHUP, and those in more. It omits SIGHUP
// under nohup(1), whose protection a handler would undo.
func StopSignals(more ...os.Signal) []os.Signal {
	all := append([]os.Signal{syscall.SIGTERM}, more...)
	if !hangupIgnored {
		all = append(all, syscall.SIGHUP)
	}
	return all
}

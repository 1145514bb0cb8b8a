package ranks

import "syscall"

// detached keeps the terminal's signals away from a supervisor or a remote shell. The parent-death signal ends a remote shell that
// cannot learn of the launcher's death from its peer, because the network is cut.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
}

//go:build unix

package atomicfile

import "syscall"

// ownSession returns the attributes of a child process that Ctrl-C and a hangup do not reach.
func ownSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

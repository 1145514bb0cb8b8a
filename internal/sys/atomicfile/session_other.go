//go:build !unix

package atomicfile

import "syscall"

// ownSession returns no attributes, because this system has no sessions.
func ownSession() *syscall.SysProcAttr { return nil }

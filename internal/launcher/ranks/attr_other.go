//go:build !linux

package ranks

import "syscall"

// detached keeps the terminal's signals away from a supervisor or a remote shell.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// disableRandomization does nothing, because only Linux supports it.
func disableRandomization() {}

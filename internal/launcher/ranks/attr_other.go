//go:build !linux

package ranks

import "syscall"

func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

func disableRandomization() {}

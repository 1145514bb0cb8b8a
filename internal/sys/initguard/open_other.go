//go:build !linux

package initguard

import "syscall"

// oPath stands in for Linux's O_PATH. It needs the permission to read the directory.
const oPath = syscall.O_RDONLY

package ranks

import "syscall"

// detached keeps the terminal's signals away from a supervisor or a remote shell. The parent-death signal ends a remote shell that
// cannot learn of the launcher's death from its peer, because the network is cut.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
}

// disableRandomization turns off address space layout randomization, so that code has the same address in every process that this
// thread starts. A container may forbid that, and then a pointer to code crashes on another rank.
func disableRandomization() {
	// Arguments of personality(2).
	const (
		query           = 0xffffffff // returns the current flags without changing them
		addrNoRandomize = 0x40000
	)
	flags, _, errno := syscall.RawSyscall(syscall.SYS_PERSONALITY, query, 0, 0)
	if errno == 0 {
		_, _, _ = syscall.RawSyscall(syscall.SYS_PERSONALITY, flags|addrNoRandomize, 0, 0)
	}
}

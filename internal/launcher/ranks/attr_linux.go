package ranks

import "syscall"

// detached keeps the terminal's signals away from a supervisor or a remote shell. The parent-death signal ends a remote shell that
// cannot learn of the launcher's death from its peer, because the network is cut.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
}

// disableRandomization gives code the same address in every process that this thread starts. A container may forbid that, and then
// a pointer to code crashes on another rank.
func disableRandomization() {
	const query, addrNoRandomize = 0xffffffff, 0x40000
	if old, _, errno := syscall.RawSyscall(syscall.SYS_PERSONALITY, query, 0, 0); errno == 0 {
		_, _, _ = syscall.RawSyscall(syscall.SYS_PERSONALITY, old|addrNoRandomize, 0, 0)
	}
}

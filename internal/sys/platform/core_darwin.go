package platform

import "golang.org/x/sys/unix"

// DisableCoreDumps keeps the memory of this process and its children out of core dumps.
func DisableCoreDumps() {
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) // lowering a limit cannot fail
}

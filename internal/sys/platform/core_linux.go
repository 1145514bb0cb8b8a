package platform

import (
	"os"

	"golang.org/x/sys/unix"
)

// DisableCoreDumps keeps the memory of this process and its children out of core dumps. It avoids PR_SET_DUMPABLE, which would also
// lock the process's own user out of its files in /proc, and out of debuggers and profilers.
func DisableCoreDumps() {
	// Linux pipes a dump to a handler such as apport under every limit except 1, which is also too small for a file.
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{Cur: 1, Max: 1})
	// That call fails under a hard limit of 0, and a dump to a socket ignores any limit. The filter leaves such dumps without memory.
	_ = os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0) // missing if the kernel cannot dump
}

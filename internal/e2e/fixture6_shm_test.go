//go:build long

package e2e

import (
	"os"
	"testing"
)

// Only a program that opens a shared memory object sees its exact size and its mode.
func TestFormat6SharedMemory(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can open the objects of the fixture, because it owns them")
	}
	needsProgram(t, "python3")
	needsPaging(t)
	dir := t.TempDir()
	unpack(t, stoppedFixture(6)+".tar.gz", dir)
	// Other tests start this fixture too, and the sockets are named after its cluster ID. A service keeps its own apart.
	sockets := t.TempDir()
	t.Setenv("XDG_RUNTIME_DIR", sockets)
	t.Setenv("RUNTIME_DIRECTORY", sockets)
	p := startHost(t, "--data", dir).files(0)
	for _, g := range format6Generations {
		p.want(`(s := fstat(fd := shm_open("/`+g.prefix+`-shm", O_RDWR))).st_size, oct(s.st_mode & 0o777), pread(fd, 6, 0)`, "(5000, '0o640', b'shared')")
	}
}

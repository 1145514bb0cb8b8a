//go:build long

package e2e

import (
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"dmalloc/message"
)

// files starts files.py with --shm.
func (h hosting) files(node int) *process {
	return h.begin(node, binary, "run", "--shm", "python3", source("files.py"))
}

// The checks of posix.c pass with the kernel's shared memory and with the cluster's.
func TestShmIsPOSIX(t *testing.T) {
	h := host(t, "-n", "3")
	if out, err := exec.Command(compiled(t, "posix")).CombinedOutput(); string(out) != "done\n" {
		t.Fatalf("without dmalloc: %v\n%s", err, out)
	}
	h.begin(1, binary, "run", "--shm", compiled(t, "posix")).finishes()
	for call, cause := range map[string]string{"MADV_REMOVE": "MADV_REMOVE", "lockf": "record locks", "fcntl": "record locks"} {
		p := h.begin(1, binary, "run", "--shm", compiled(t, "posix"), call)
		p.says("done")
		p.complains(cause)
	}
}

func TestShmAcrossNodes(t *testing.T) {
	needsProgram(t, "python3")
	h := host(t, "-n", "3", "--memory", "48MiB")
	a, b := h.files(0), h.files(2)
	a.want(`(fd := create("/file"))`, "3")
	b.want(`create("/file")`, "EEXIST")
	b.want(`fstat(fd := shm_open("/file", O_RDWR)).st_size`, "0")
	a.want(`pwrite(fd, b"hello", 0), fchmod(fd, 0o640)`, "(5, None)")
	b.want(`fstat(fd).st_size, oct(fstat(fd).st_mode), (m := mmap(fd, 0))[:]`, "(5, '0o100640', b'hello')")
	h.holds("file", 'h')

	h.must("m 1MiB") // other allocations leave the addresses after the object free
	b.want(`m.resize(6 << 20), m.write(b"j"), m.seek(-1, 2), m.write(b"z")`, "(None, 1, None, 1)")
	a.want(`pread(fd, 6, 0), pread(fd, 9, (6 << 20) - 1)`, `(b'jello\x00', b'z')`)
	h.holds("file+6291455", 'z')
	h.memory("file", func(m message.Mapped) bool { return m.Size == 6<<20 && len(m.Programs) == 2 })
	a.want(`ftruncate(fd, 2), ftruncate(fd, 6 << 20)`, "(None, None)")
	b.want(`m[:3], m[-1]`, `(b'je\x00', 0)`)
	c := h.begin(1, compiled(t, "hand"))
	c.ask("open file 0")
	c.want("load 0", strconv.Itoa('j'+'e'<<8))

	a.want(`ftruncate(fd, 1 << 30)`, "ENOSPC")
	a.complains("cannot grow", "--memory")
	b.want(`fstat(fd).st_size`, "6291456")
	a.want(`fstat(shm_open("/file", O_RDWR | O_TRUNC)).st_size`, "0")
	c.want("load 0", "SIGBUS")

	// An allocation that shm_open did not create.
	h.must("m 8KiB as plain")
	a.want(`fstat(other := shm_open("/plain", O_RDWR)).st_size, ftruncate(other, 10), fstat(other).st_size`, "(8192, None, 10)")

	a.tell("race(20)")
	b.tell("race(20)")
	first, _ := strconv.Atoi(a.line())
	b.says(strconv.Itoa(20 - first))
}

// Requests that are resent after the death of a worker take effect once.
func TestShmSurvivesWorkers(t *testing.T) {
	needsProgram(t, "python3")
	h := host(t, "-n", "3")
	p := h.files(1)
	p.want(`pwrite(fd := create("/kept"), b"kept", 5000)`, "4")
	for i := range 12 {
		p.tell(`churn("/churn", 2)`)
		time.Sleep(time.Duration(i) * 2 * time.Millisecond) // to interrupt a different request each time
		h.signalWorker(1, syscall.SIGKILL)
		p.says("2")
	}
	p.want(`ftruncate(fd, 5003), fstat(fd).st_size, pread(fd, 9, 5000)`, "(None, 5003, b'kep')")
}

// A program that loses its environment keeps the cluster's names, or a line says why it does not.
func TestShmAfterExec(t *testing.T) {
	needsProgram(t, "python3")
	h := host(t, "-n", "3")
	p := h.files(1)
	p.want(`ftruncate(create("/inherited"), 77)`, "None")
	for _, how := range []string{`"env", "-i"`, `"env", "LD_PRELOAD=libm.so.6"`, `env={}`, `env={}, close_fds=False`} { // the last uses posix_spawn
		p.want(`size_in_child("/inherited", `+how+`)`, "77")
	}
	p.want(`subprocess.call(["env", "DMALLOC=/usr/bin/dmalloc", "true"])`, "0")
	p.complains("true will use this machine's shared memory", "DMALLOC")
	q := h.files(1)
	q.want(`os.unsetenv("LD_PRELOAD"), os.system("true")`, "(None, 0)")
	q.complains("true will use this machine's shared memory", "LD_PRELOAD")
}

//go:build long

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

const examples = "../../internal/preload/examples/"

// built compiles a parallel program: with the library, or with threads as its ranks.
func (h hosting) built(path string, threads bool) string {
	h.t.Helper()
	with, err := exec.Command("env", libraryCache(), binary, "preload").Output()
	if h.check(err); threads {
		with = []byte(examples + "threads.c")
	}
	program := filepath.Join(h.t.TempDir(), strings.TrimSuffix(filepath.Base(path), ".c"))
	if said, err := exec.Command("cc", "-O1", "-pthread", "-Wall", "-Wextra", "-Werror", "-I../../internal/preload/c", "-o", program, path, strings.TrimSpace(string(with))).CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, said)
	}
	return program
}

// succeeds returns the first line of a program's output, and waits for its exit.
func (p *process) succeeds() string {
	p.h.t.Helper()
	line := p.line()
	if err := p.cmd.Wait(); err != nil {
		p.h.t.Fatalf("%v: %s", err, p.said())
	}
	return line
}

// isEmpty waits until no shared memory remains.
func (h hosting) isEmpty() {
	h.t.Helper()
	h.until("all shared memory to be freed", func() bool {
		all, err := h.heap.Maps(within(h.t, 5*time.Second))
		return err == nil && !slices.ContainsFunc(all, func(m message.Mapped) bool { return m.Kind == message.SharedMemory })
	})
}

// Each program prints the same with ranks on three nodes as with libc's threads.
func TestParallelProgramsMatchThreads(t *testing.T) {
	h := host(t, "-n", "3")
	for path, ranks := range map[string]string{examples + "stencil.c": "4", examples + "tree.c": "3", examples + "queue.c": "30", source("sync.c"): "4"} {
		want := h.begin(0, "env", "DMALLOC_RANKS="+ranks, h.built(path, true)).succeeds()
		if got := h.begin(0, binary, "run", "-n", ranks, h.built(path, false)).succeeds(); got != want {
			t.Errorf("%s prints %q, but %q with threads", path, got, want)
		}
	}
	h.isEmpty()
}

func TestSharedMalloc(t *testing.T) {
	h := host(t, "-n", "3", "--memory", "36MiB")
	program := h.built(source("shared_malloc.c"), false)
	h.begin(0, binary, "run", "-n", "3", program).finishes()
	for mistake, cause := range map[string]string{"small twice": "double free", "large twice": "already free", "small inside": "did not come from", "large inside": "did not come from",
		"small beyond": "did not come from", "root": "dm_root", "private": "did not come from"} {
		p := h.begin(1, binary, "run", program, mistake)
		p.diesOf(syscall.SIGABRT, "dm_free(0x", cause)
	}
	p := h.begin(0, "env", "PMI_RANK=1", "PMI_SIZE=2", binary, "run", program)
	if _ = p.cmd.Wait(); !strings.Contains(p.said(), "`dmalloc run -n`") {
		t.Errorf("a rank of mpirun got a heap of its own: %s", p.said())
	}
	h.isEmpty()

	// The sanitizers cannot run under a preloaded library, so the test does the launcher's job.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap, err := ctlsock.NewHeap(ctx, h.socket(0), 0)
	h.check(err)
	defer heap.Release()
	var ranks []*process
	for rank := range 3 {
		ranks = append(ranks, h.begin(rank, "env", ctlsock.HeapEnv+"="+heap.Value, fmt.Sprint("DMALLOC_RANK=", rank), "DMALLOC_RANKS=3", compiled(t, "shared_malloc-asan")))
	}
	ranks[0].finishes()
}

func (p *process) diesOf(signal syscall.Signal, parts ...string) {
	p.h.t.Helper()
	defer time.AfterFunc(3*time.Minute, func() { _ = p.cmd.Process.Signal(syscall.SIGTERM) }).Stop()
	if _ = p.cmd.Wait(); p.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != signal {
		p.h.t.Fatalf("%v ended with %v, want %v: %s", p.cmd.Args, p.cmd.ProcessState, signal, p.said())
	}
	p.complains(parts...)
}

func TestBoostInterprocess(t *testing.T) {
	needsProgram(t, "c++")
	_, err := os.Stat("/usr/include/boost/interprocess")
	needs(t, err)
	h := host(t, "-n", "3")
	program := filepath.Join(t.TempDir(), "boost")
	if said, err := exec.Command("c++", "-pthread", "-Wall", "-Wextra", "-Werror", "-o", program, source("boost.cpp")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	server := h.begin(0, binary, "run", "--shm", program, "serve")
	if sum := h.begin(1, binary, "run", "--shm", program).succeeds(); sum != "500500" {
		t.Errorf("the sum is %s", sum)
	}
	server.finishes()
	h.isEmpty()
}

// locks starts locks.py on an object.
func (h hosting) locks(node int, name string) *process {
	p := h.begin(node, binary, "run", "--shm", "python3", source("locks.py"), name)
	p.want("fd", "3")
	return p
}

func TestLocksBetweenNodes(t *testing.T) {
	needsProgram(t, "python3")
	h := host(t, "-n", "3")
	a, b, c := h.locks(0, "/x"), h.locks(1, "/x"), h.locks(2, "/x")

	a.want(`flock(fd, LOCK_SH)`, "None")
	b.want(`flock(fd, LOCK_SH | LOCK_NB)`, "None")
	c.want(`flock(fd, LOCK_EX | LOCK_NB)`, "EAGAIN")
	b.want(`flock(fd, LOCK_EX | LOCK_NB)`, "EAGAIN")
	a.want(`flock(fd, LOCK_EX | LOCK_NB), flock(fd, LOCK_EX | LOCK_NB)`, "(None, None)")
	c.want(`flock(fd, LOCK_SH | LOCK_NB)`, "EAGAIN")
	a.want(`flock(fd, LOCK_UN)`, "None")
	for _, p := range []*process{a, b, c} {
		p.tell(`count_with_flock(80)`)
	}
	for _, p := range []*process{a, b, c} {
		p.says("None")
	}
	h.holds("x+4096", 240)

	b.want(`sem_open("/s")`, "ENOENT")
	a.want(`(s := sem_open("/s", os.O_CREAT | os.O_EXCL, 1)).value == sem_open("/s").value, libc.sem_close(s)`, "(True, 0)")
	b.want(`sem_open("/s", os.O_CREAT | os.O_EXCL)`, "EEXIST")
	b.want(`libc.sem_wait(s := sem_open("/s", os.O_CREAT, 9)), libc.sem_trywait(s)`, "(0, -1)")
	b.tell(`libc.sem_wait(s)`)
	a.want(`libc.sem_unlink(b"/s"), libc.sem_post(s), libc.sem_close(s)`, "(0, 0, 0)")
	b.says("0")
	c.want(`sem_open("/s")`, "ENOENT")
	c.want(`(pool := __import__("multiprocessing").Pool(2)).map(abs, [-1, -2]), pool.terminate()`, "([1, 2], None)")

	careless := h.locks(1, "/zeros")
	careless.tell(`libc.pthread_barrier_wait(mutex)`)
	careless.diesOf(syscall.SIGABRT, "pthread_barrier_init")

	// The death of a process, and of mapd's worker.
	a.want(`init(True), call("lock"), flock(fd, LOCK_EX)`, "('ok', 'ok', None)")
	h.signalWorker(0, syscall.SIGKILL)
	b.want(`call("trylock")`, "EBUSY")
	b.tell(`call("lock")`)
	c.tell(`flock(fd, LOCK_EX)`)
	a.kill()
	b.says("EOWNERDEAD")
	c.says("None")
	b.want(`call("consistent"), call("unlock"), init(False), call("lock")`, "('ok', 'ok', 'ok', 'ok')")
	c.want(`libc.syscall(202, mutex, 6, 0, 0), libc.mtx_init(mutex, 0)`, "(-1, 2)") // FUTEX_LOCK_PI
	c.tell(`call("lock")`)
	b.finishes()
	h.until("the waiter's message", func() bool { return strings.Contains(c.said(), "whose holder has exited") })
	if said := c.said(); !strings.Contains(said, "futex operation 6") || !strings.Contains(said, "mtx_t") || strings.Count(said, "\n") != 3 {
		t.Errorf("standard error has %q", said)
	}
}

// Node 1's machine fails while its programs hold locks, wait for locks, and have the pages of locks.
func TestLocksSurviveMachines(t *testing.T) {
	needsProgram(t, "python3")
	for _, fault := range []string{"kill 1 --machine", "pause 1 --machine"} {
		t.Run(fault, func(t *testing.T) {
			h := host(t, "-n", "3")
			holder, heir := h.locks(1, "/held"), h.locks(0, "/held")
			holder.want(`init(True), call("lock"), store(100, 1), store(4096, 1)`, "('ok', 'ok', None, None)")
			heir.want(`call("trylock")`, "EBUSY")
			holder.want(`store(100, 2)`, "None")

			stranger, creator := h.locks(0, "/unseen"), h.locks(1, "/unseen") // no survivor ever has this mutex's page
			creator.want(`init(True), call("lock")`, "('ok', 'ok')")

			flocker, next := h.locks(1, "/flocked"), h.locks(2, "/flocked")
			flocker.want(`flock(fd, LOCK_EX)`, "None")

			survivor, thief, third := h.locks(0, "/stolen"), h.locks(1, "/stolen"), h.locks(2, "/stolen")
			survivor.want(`init(True), call("lock")`, "('ok', 'ok')")
			thief.want(`call("trylock")`, "EBUSY")

			producer, consumer := h.locks(1, "/cond"), h.locks(2, "/cond")
			consumer.want(`init(True), call("lock")`, "('ok', 'ok')")
			consumer.tell(`wait_for_signal()`)
			producer.want(`call("lock"), libc.pthread_cond_signal(condition)`, "('ok', 0)")
			job := h.begin(0, binary, "run", "-n", "2", "python3", "-c", `import ctypes, time
(root := ctypes.CDLL(None).dm_root).restype = ctypes.c_void_p
ctypes.memset(root(1), 1, 1), print("ready", flush=True), time.sleep(600)`)
			job.says("ready")
			job.says("ready")

			h.must(fault)
			job.kill()
			heir.tell(`call("lock"), memory[100], memory[4096]`)
			next.tell(`flock(fd, LOCK_EX)`)
			third.tell(`call("trylock")`)
			stranger.want(`call("lock")`, "EOWNERDEAD")
			heir.says("('EOWNERDEAD', 1, 0)")
			heir.complains("unsaved stores are lost")
			next.says("None")
			third.says("EBUSY") // the page that replaces the lost one still names its holder
			survivor.want(`call("unlock")`, "ok")
			third.want(`call("lock"), call("consistent"), call("unlock"), call("lock")`, "('EOWNERDEAD', 'ok', 'ok', 'ok')")
			consumer.says("EOWNERDEAD")
			h.until("the job's heap to be freed", func() bool {
				all, err := h.heap.Maps(within(t, 2*time.Second))
				return err == nil && !slices.ContainsFunc(all, func(m message.Mapped) bool { return m.Unlinked != "" })
			})
			next.finishes()
			h.locks(0, "/flocked").want(`flock(fd, LOCK_EX | LOCK_NB)`, "None") // a node that joins later need not wait again
			for _, p := range []*process{holder, flocker, producer} {
				if _ = p.cmd.Wait(); !strings.Contains(p.said(), "killing this program: it holds a lock") {
					t.Errorf("a holder on the failed machine ended with %v: %s", p.cmd.ProcessState, p.said())
				}
			}
		})
	}
}

//go:build long

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/message"
)

// smallCluster holds 48 MiB of replicated data, on nodes that have 144 MiB together.
var smallCluster = []string{"-n", "3", "--memory", "48MiB"}

// withFewAddresses is the start of a command whose limit on addresses is too low for a sparse heap.
var withFewAddresses = []string{"sh", "-c", `ulimit -v 100000000 && exec "$@"`, "sh"}

func (h hosting) startSparse(args ...string) rankJob {
	command := []string{binary, "run", "-n", "3", "--threads", compiledWith(h.t, "cc", "sparse.c")}
	return rankJob{process: h.begin(0, append(command, args...)...)}
}

// touched waits until the program has touched its memory, and returns the address.
func (j rankJob) touched() message.Addr {
	j.h.t.Helper()
	address, err := message.ParseAddr(strings.TrimPrefix(j.line(), "touched "))
	j.h.check(err)
	return address
}

func (j rankJob) completes() {
	j.h.t.Helper()
	j.expect("done")
	if err := j.cmd.Wait(); err != nil {
		j.h.t.Fatalf("%v, want status 0: %s", err, j.said())
	}
}

// charged returns the size of all shared memory.
func (h hosting) charged() (size uint64) {
	h.t.Helper()
	all, err := h.heap.Maps(within(h.t, time.Minute))
	h.check(err)
	for _, m := range all {
		size += m.Size
	}
	return size
}

func TestThreadsReserveAddressesForFree(t *testing.T) {
	h := host(t, smallCluster...)
	h.startSparse("reserve").completes()
	h.startSparse("recycle", "72").completes()
	h.startSparse("reserve everything").exits(126, "cannot run this program with --threads", "4 TiB of addresses")

	// sort asks for far more than it uses.
	needsProgram(t, "sort")
	var lines bytes.Buffer
	for i := range 20_000 {
		fmt.Fprintf(&lines, "%06d %s\n", i*7919%100003, strings.Repeat("x", 192))
	}
	input := filepath.Join(t.TempDir(), "lines")
	h.check(os.WriteFile(input, lines.Bytes(), 0o600))
	h.matchesNative([]string{binary, "run", "-n", "2"}, "sort", "--parallel=1", "-S", "2G", input)
	h.isEmpty()
}

func TestThreadsPayOnceForTouchedPages(t *testing.T) {
	const mib = 1 << 20
	h := host(t, smallCluster...)
	j := h.startSparse("touch", "96")
	address := j.touched()
	if charged := h.charged(); charged < 96*mib/3 || charged > 120*mib/3 {
		t.Errorf("the companies are charged %s, want a third of 96 MiB and of at most 24 MiB more", message.SizeText(charged))
	}
	page, err := h.heap.Page(within(t, time.Minute), address)
	if err != nil || page.State != "exclusive" || page.Address != address {
		t.Errorf("Page(%s) = %+v, %v, want an exclusive page", address, page, err)
	}

	// A second job does not fit beside the first, which is not harmed by that, nor by a crash of its home's worker.
	h.startSparse("touch", "96").exits(126, "cannot run this program with --threads", "the cluster is full")
	h.signalWorker(0, syscall.SIGKILL)
	j.tell("continue")
	j.completes()
	h.isEmpty()
}

func TestThreadsRunOutOfMemory(t *testing.T) {
	h := host(t, smallCluster...)
	h.must("m 1MiB as data")
	h.must("w data 4 kept")

	h.startSparse("touch", "600").exits(126, "cannot run this program with --threads: it has touched 1", "larger `--memory`")
	j := h.startSparse("touch", "96") // at once, while the last job's heap may still exist
	j.touched()
	j.tell("continue")
	j.completes()

	h.isEmpty()
	h.must("m 40MiB")
	data := make([]byte, 4)
	address, err := h.heap.Named(t.Context(), "data")
	h.check(err)
	h.check(h.heap.ReadAt(t.Context(), data, address))
	if string(data) != "kept" {
		t.Errorf("the cluster's data is %q, want %q", data, "kept")
	}
}

// Without enough addresses for a sparse heap, a job gets arenas whose reserved memory counts as used.
func TestThreadsRunWithFewAddresses(t *testing.T) {
	h := host(t, "-n", "3")
	run := append(withFewAddresses, binary, "run", "-n", "3")
	h.matchesNative(run, threadsProgram(t))

	tooMuch := h.begin(0, append(run, "--threads", threadsProgram(t), "too much")...)
	rankJob{process: tooMuch}.exits(126, "cannot run this program with --threads", "larger `--memory`")
	h.isEmpty()
}

// The pages of a sparse heap never reach a company, so its allocations have only zeros.
func TestThreadsKeepSparseHeapOutOfCompanies(t *testing.T) {
	data := t.TempDir()
	h := host(t, "-n", "2", "--data", data)
	p := h.begin(0, "env", "SECRET="+environmentSecret, binary, "run", "-n", "2", "--threads", threadsProgram(t), "echo")
	j := rankJob{process: p}
	j.want("hello", "hello")

	all, err := h.heap.Maps(t.Context())
	h.check(err)
	other := h.begin(1, compiled(t, "hand"))
	for _, m := range all {
		if said := other.ask("open " + m.Address.String() + " 0"); !strings.HasPrefix(said, "EACCES") {
			t.Errorf("dm_open of %s = %s, want EACCES", m.Address, said)
		}
		if contents := h.contents(m); len(bytes.Trim(contents, "\x00")) > 0 {
			t.Errorf("the allocation at %s has data, want only zeros", m.Address)
		}
	}
	h.must("snap")
	if found := filesWith(data, environmentSecret); len(found) > 0 {
		t.Errorf("the program's environment is in %v, want it in no file", found)
	}
	j.want("again", "again")
}

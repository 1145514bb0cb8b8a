//go:build long

package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/certs"
	"dmalloc/message"
)

// The calls of dmalloc.h, with the library under the sanitizers and the nodes behind certificates.
func TestSharedMemoryFromC(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	if err := certs.Make(dir, nil, 3); err != nil {
		t.Fatal(err)
	}
	h := host(t, "-n", "3", "--certs", dir)
	all := []*process{h.hand(0, "hand-asan", "one"), h.hand(1, "hand-asan", "one"), h.hand(2, "hand", "one")}
	a, b, c := all[0], all[1], all[2]
	a.want("store 8192 5", "5")
	b.want("child 8192 2", "0")
	c.want("pipe 8192 12288", "8")
	a.want("load 12288", "7")
	for line, want := range map[string]string{"open none 0": "ENOENT", "open one 8 12": "EEXIST", "open one 65537": "EINVAL", "open 7up 8 4": "EINVAL",
		"get 65530 8": "EINVAL", "wait 2 0 1": "EINVAL", "unlink none": "ENOENT", "wait 8192 1 -1": "0", "sync 0 65536": "0", "get 0 65536 1": "0"} {
		b.want(line, want)
	}
	h.until("a wait that nobody ends", func() bool { return strings.HasPrefix(b.ask("wait 8192 7 20"), "ETIMEDOUT") })
	b.tell("wait 8192 7 -1")
	a.want("store 8192 8", "8")
	a.want("wake 8192 1", "0")
	b.says("0")

	for _, p := range all {
		p.tell("locked 200\nbarrier 16384 3\nload 4096")
	}
	for _, p := range all {
		p.says("0")
		p.says("0")
		p.says("600")
	}

	a.want("pin 20480 8 1", "0")
	b.want("store 20480 1", "1") // after the pin's second
	a.want("put 20480 8", "ESTALE")

	address := a.ask("open large 41943048 4")
	b.want("open "+address+" 0", address)
	b.want("sum", a.ask("fill 1"))
	a.want("sum", b.ask("fill 2"))
	h.holds("large+41943040", 2)
	a.want("unlink large", "0")
	c.want("open large 0", "ENOENT")
	b.want("load 0", "2")
	h.holds(address, 2)
	a.want("close", "0")
	b.kill()
	h.until("the memory is freed after its last program", func() bool { return h.do("r %s 1", address).Error.Code == "not_allocated" })
}

// What the shell and HTTP do at mapped addresses.
func TestSharedMemoryBesideClients(t *testing.T) {
	h := host(t, "-n", "3")
	at := h.must("m 64KiB as both").Address
	h.must("w both 1 A")
	a, b := h.hand(1, "hand", "both"), h.hand(2, "hand", "both")
	a.want("load 0", "65")
	b.want("store 0 66", "66")
	h.reads(0, h.memory("both", func(m message.Mapped) bool { return len(m.Programs) == 2 && m.Home == 1 }).Address, "B")
	a.want("load 0", "66")
	h.must("add both 1")
	a.want("load 0", "67")
	h.until("sql lists the lease of the mapping", func() bool {
		h.must("sql select address, mode, holder from leases where mapped")
		return strings.Contains(h.out.Text(), `[["`+at+`","w",1]]`)
	})

	h.must("lease both r")
	h.holds("both", 67)
	b.want("store 0 68", "68")
	h.holds("both", 68)

	h.must("begin")
	h.holds("both", 68)
	h.must("w both+4096 1 x")
	a.want("store 0 69", "69")
	h.refuses("commit", "conflict")
	for _, line := range []string{"begin", "w both 1 F", "w both+4096 1 G", "commit"} {
		h.must(line)
	}
	b.want("sum", "141")

	a.want("store 0 1", "1")
	h.must("snap first")
	a.want("store 0 2", "2")
	if got := h.must("snap r last both 1").Data; got[0] != 1 {
		t.Errorf("the snapshot has %v", got)
	}

	a.want("count 1 64", "0")
	b.want("count 1 128", "0")
	h.until("hot names both writers", func() bool {
		all, err := h.heap.Hot(t.Context())
		return err == nil && len(all) == 1 && len(all[0].Uses) == 2 && all[0].Uses[0].Offset == 64 && all[0].Uses[1].Offset == 128
	})
	a.ask("stop")
	b.ask("stop")

	if why := h.refuses("f both", "in_use"); !strings.Contains(why, "hand (") {
		t.Error(why)
	}
	h.refuses("unmap both", "in_use")
	if status, text := h.http(0, "DELETE", "/v1/allocations/"+at, ""); status != 409 || !strings.Contains(text, "in_use") {
		t.Error(status, text)
	}
	a.kill()
	b.kill()
	h.must("unmap both")
	h.refuses("page both", "missing")
	h.holds("both", 2)

	c := h.hand(1, "hand", "both")
	c.want("store 0 3", "3")
	h.refuses("snap restore last --yes", "in_use")
	c.want("store 0 4", "4")
	c.kill()
	h.must("snap restore last --yes")
	h.holds("both", 1)
	h.hand(1, "hand", "both").want("load 0", "1")
}

func TestPythonSharesMemory(t *testing.T) {
	needsProgram(t, "python3")
	h := host(t, "-n", "3")
	python := func(node int) *process { return h.begin(node, binary, "run", "--shm", "python3", source("shm.py")) }
	a, b := python(0), python(2)
	b.want(`SharedMemory("coolest")`, "FileNotFoundError")
	a.want(`store(s := SharedMemory("coolest", True, 10000), 9999, 7)`, "None")
	b.want(`SharedMemory("coolest", True, 10)`, "FileExistsError")
	b.want(`(s := SharedMemory("coolest")).buf[-1]`, "7")
	b.want(`store_in_child(s, 0, 9)`, "0")
	h.holds("coolest", 9)
	a.want(`s.unlink()`, "None")
	b.want(`SharedMemory("coolest")`, "FileNotFoundError")
	b.want(`store(s, 1, 10)`, "None")
	a.want(`list(s.buf[:2])`, "[9, 10]")
	a.want(`store(odd := SharedMemory("1 unusual name", True, 1), 0, 3)`, "None")
	b.want(`(odd := SharedMemory("1 unusual name")).buf[0]`, "3")
}

// COHERENCE6, MAPD4. The machine that dies is the home's, and then another.
func TestLostPagesAreNeverOlder(t *testing.T) {
	h := host(t, "-n", "3")
	type memory struct{ victim, other *process }
	all := map[string]memory{}
	all["home"] = memory{victim: h.hand(1, "hand", "home"), other: h.hand(2, "hand", "home")}
	all["guest"] = memory{other: h.hand(2, "hand", "guest"), victim: h.hand(1, "hand", "guest")}
	for _, m := range all {
		m.victim.want("store 0 1", "1")
		m.victim.want("store 4096 2", "2")
		m.victim.want("sync 0 8192", "0")
		m.other.want("load 0", "1")
		m.victim.want("store 0 9", "9")
		m.other.want("store 8192 3", "3")
	}
	h.hand(1, "hand", "alone").want("store 0 9", "9")
	h.must("kill 1 --machine")
	for name, m := range all {
		m.victim.want("load 0", "SIGBUS")
		m.victim.complains("the machine of node 1 failed")
		m.other.want("load 4096", "2")
		m.other.want("load 8192", "3")
		m.other.want("load 0", "SIGBUS")
		m.other.want("store 8 1", "SIGBUS")
		m.other.want("wait 0 9 -1", "EOWNERDEAD")
		lost := h.memory(name, func(m message.Mapped) bool { return m.Lost == message.PageSize })
		m.other.complains(lost.Address.String(), "node 1", "s ago", "map accept "+name)
		h.refuses("r "+name+" 8", "lost")
		h.refuses("add "+name+" 1", "lost")
		h.holds(name+"+8192", 3)
	}
	h.must("revive 1")
	h.refuses("r alone 8", "lost")
	h.refuses("unmap alone", "lost")
	h.refuses("snap", "lost")
	h.must("map accept alone")
	h.holds("alone", 0)
	all["home"].other.want("accept", "0")
	all["home"].other.want("load 0", "1")
	h.must("map accept guest")
	h.holds("guest", 1)
	h.until("the program reads the page again", func() bool { return all["guest"].other.ask("load 0") == "1" })
	h.hand(1, "hand", "guest").want("sum", "6")
}

// MAPD2. A machine that comes back brings its pages along, unless their loss was accepted.
func TestFrozenMachine(t *testing.T) {
	h := host(t, "-n", "3")
	awaited, replaced := h.hand(1, "hand", "awaited"), h.hand(1, "hand", "replaced")
	other := h.hand(2, "hand", "awaited")
	awaited.want("store 0 5", "5")
	awaited.want("load 4096", "0")
	replaced.want("store 0 6", "6")
	h.must("pause 1 --machine")
	other.want("store 4096 7", "7")
	awaited.tell("load 4096") // must wait, for its copy is old
	replaced.want("fence", "ESTALE")
	h.refuses("r awaited 8", "lost")
	h.refuses("r replaced 8", "lost")
	h.must("map accept replaced")
	h.must("resume 1")
	awaited.says("7")
	other.want("load 0", "5")
	awaited.want("fence", "0")
	replaced.want("load 0", "SIGBUS")
	replaced.complains("the loss of its writes was accepted")
	h.holds("replaced", 0)
}

func TestWithoutUserfaultfd(t *testing.T) {
	h := host(t, "-n", "3")
	confined := compiled(t, "confined")
	for _, option := range []string{"--shm", "--keep=8MiB"} {
		p := h.begin(0, confined, binary, "run", option, "true")
		if _ = p.cmd.Wait(); p.cmd.ProcessState.ExitCode() != exitNoCluster {
			t.Errorf("%s: %v", option, p.cmd.ProcessState)
		}
		p.complains("/dev/userfaultfd", "dm_get")
	}
	if out, _ := exec.Command(confined, binary, "doctor").Output(); !strings.Contains(string(out), "WARN  programs   cannot create a userfaultfd through /dev/userfaultfd") {
		t.Errorf("doctor says:\n%s", out)
	}
	private := h.begin(0, confined, binary, "run", compiled(t, "heap"))
	private.says("ready")
	private.finishes()

	p, other := h.begin(0, confined, compiled(t, "hand-asan")), h.hand(1, "hand", "copied")
	p.open("copied")
	p.complains("/dev/userfaultfd", "between dm_get and dm_put")
	p.want("load 0", "SIGSEGV")
	p.tell("locked 100")
	other.want("locked 100", "0")
	p.says("0")
	p.want("get 4096 8 1", "0")
	p.want("load 4096", "200")
	p.want("store 4096 1", "1")
	other.want("load 4096", "200") // after the second for which pages are held
	p.want("put 4096 8", "ESTALE")
	h.holds("copied+4096", 200)
}

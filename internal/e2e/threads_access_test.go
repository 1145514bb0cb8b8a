//go:build long

package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dmalloc/certs"
	"dmalloc/message"
)

// environmentSecret is the value of an ordinary variable in the program's environment.
const environmentSecret = "a-secret-of-the-program"

// withBothHeaps runs a test with a sparse heap, and with one whose pages the company can recall.
func withBothHeaps(t *testing.T, test func(t *testing.T, sparse bool)) {
	t.Run("sparse", func(t *testing.T) { test(t, true) })
	t.Run("dense", func(t *testing.T) { test(t, false) })
}

// protectedJob is a run of pointer.c with --threads.
type protectedJob struct {
	rankJob
	buffer message.Addr // 3 MiB that begin with "initial"
	secret message.Addr // environmentSecret, in the program's environment
}

// startProtected starts pointer.c on two nodes, and reads the pointers that it prints.
func (h hosting) startProtected(sparse bool, variables ...string) protectedJob {
	h.t.Helper()
	command := slices.Concat([]string{"env", "SECRET=" + environmentSecret}, variables)
	if !sparse {
		command = slices.Concat(withFewAddresses, command)
	}
	command = append(command, binary, "run", "-n", "2", "--threads", compiledWith(h.t, "cc", "pointer.c"))
	j := protectedJob{rankJob: rankJob{process: h.begin(0, command...)}}

	var buffer, secret uint64
	var pid int
	_, err := fmt.Sscan(j.line(), &buffer, &secret, &pid)
	h.check(err)
	j.buffer = message.Addr(buffer)
	if j.buffer.Sparse() != sparse {
		h.t.Fatalf("the program's buffer is at %s, want a heap with sparse = %v", j.buffer, sparse)
	}

	// The environment is on the stack, which is a part of the heap that keeps its native address.
	memory, offset := h.mappedAt(pid, secret)
	if sparse {
		memory = message.SparseBase
	}
	j.secret = memory + message.Addr(offset)
	return j
}

// mappedAt returns the shared memory that a process has at an address, and the offset in it.
func (h hosting) mappedAt(pid int, address uint64) (memory message.Addr, offset uint64) {
	h.t.Helper()
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	h.check(err)
	for line := range strings.Lines(string(maps)) {
		var start, end uint64
		var skip string
		_, err := fmt.Sscanf(line, "%x-%x %s %x %s %s /memfd:dmalloc-shared-%x", &start, &end, &skip, &offset, &skip, &skip, &memory)
		if err == nil && start <= address && address < end {
			return memory, offset + address - start
		}
	}
	h.t.Fatalf("want shared memory at %#x in:\n%s", address, maps)
	return 0, 0
}

// sees checks that the buffer begins with a text, in the program's first thread and in another one.
func (j protectedJob) sees(text string) {
	j.h.t.Helper()
	j.want("get 0", text)
	j.want("get 0", text)
}

// read reads memory as the cluster's own user.
func (h hosting) read(a message.Addr, size int) []byte {
	h.t.Helper()
	data := make([]byte, size)
	h.check(h.heap.ReadAt(h.t.Context(), data, a))
	return data
}

// environment returns the memory around the program's environment.
func (j protectedJob) environment() []byte {
	j.h.t.Helper()
	const page = message.PageSize
	start := j.secret &^ (page - 1)
	if !start.Sparse() {
		all, err := j.h.heap.Maps(j.h.t.Context())
		j.h.check(err)
		return j.h.contents(all[0]) // the whole heap
	}

	for j.h.heap.ReadAt(j.h.t.Context(), make([]byte, 1), start-page) == nil {
		start -= page
	}
	touched, err := j.h.heap.Lookup(j.h.t.Context(), start)
	j.h.check(err)
	return j.h.read(start, int(touched.Size))
}

// contents reads a memory as the cluster's own user.
func (h hosting) contents(m message.Mapped) []byte {
	h.t.Helper()
	return h.read(m.Address, int(m.Size))
}

// filesWith lists the files below a directory that contain a text.
func filesWith(dir, text string) (found []string) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error { // nodes remove files meanwhile
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}
		data, _ := os.ReadFile(path)
		if bytes.Contains(data, []byte(text)) {
			found = append(found, path)
		}
		return nil
	})
	return found
}

func TestThreadsKeepTokensOutOfTheirMemory(t *testing.T) {
	withBothHeaps(t, testKeepTokensOutOfTheirMemory)
}

func testKeepTokensOutOfTheirMemory(t *testing.T, sparse bool) {
	const admin = "the-token-of-the-admin"
	tokens := writeTokens(t, t.TempDir(), admin+"\nreader role:read-only\nwriter role:read-write\n")
	h := host(t, "-n", "2", "--companies", "1", "--token-file", tokens)
	j := h.startProtected(sparse, tokenVariable+"="+admin)
	at := j.buffer.String()

	shell := func(token, line string) *exec.Cmd {
		cmd := exec.Command(binary, "shell", "--connect", h.must("nodes").Nodes[0].Address, "-c", line)
		cmd.Env = append(os.Environ(), tokenVariable+"="+token)
		return cmd
	}
	expect(t, shell("reader", "r "+at+" 7"), exitFailed, "runs with --threads")
	expect(t, shell("reader", "w "+at+" 7 refused"), exitFailed, "")
	expect(t, shell("writer", "w "+at+" 7 refused"), exitFailed, "runs with --threads")
	expect(t, shell(admin, "r "+at+" 7"), 0, "initial")
	expect(t, shell(admin, "w "+at+" 7 changed"), 0, "wrote")

	all, err := h.heap.Maps(t.Context())
	h.check(err)
	other := h.begin(1, compiled(t, "hand"))
	for _, memory := range all {
		if said := other.ask("open " + memory.Address.String() + " 0"); !strings.HasPrefix(said, "EACCES") {
			t.Errorf("dm_open of the program's memory = %s, want EACCES", said)
		}
	}

	data := j.environment()
	if !bytes.Contains(data, []byte(environmentSecret)) || bytes.Contains(data, []byte(admin)) {
		t.Error("want the program's environment in its memory, but without the admin's token")
	}
	j.sees("changed")
}

func TestThreadsAdmitOnlyAdminCertificates(t *testing.T) {
	withBothHeaps(t, testAdmitOnlyAdminCertificates)
}

func testAdmitOnlyAdminCertificates(t *testing.T, sparse bool) {
	dir := filepath.Join(t.TempDir(), "certs")
	expect(t, exec.Command(binary, "certs", dir, "--nodes", "2"), 0, "client.crt")
	h := host(t, "-n", "2", "--companies", "1", "--certs", dir)
	j := h.startProtected(sparse, "DMALLOC_CERTS="+dir)

	written := map[message.Access]string{message.ReadWrite: "refused", message.Admin: "changed"}
	for role, want := range map[message.Access]int{message.ReadWrite: http.StatusForbidden, message.Admin: http.StatusOK} {
		expect(t, exec.Command(binary, "certs", dir, "--role", role.String()), 0, role.String())
		secure := loaded(t, filepath.Join(dir, role.String()), certs.Client).Client()
		for _, n := range h.must("nodes").Nodes {
			url := "https://" + n.HTTP + "/v1/memory/" + j.buffer.String()
			status, body, err := request(t, "PUT", url, written[role], "", secure)
			if status != want {
				t.Errorf("PUT with a %s certificate gets %d %q, %v from node %d, want %d", role, status, body, err, n.ID, want)
			}
			status, body, err = request(t, "GET", url+"?size=7", "", "", secure)
			if status != want || (status == http.StatusOK && body != "changed") {
				t.Errorf("GET with a %s certificate gets %d %q, %v from node %d, want %d", role, status, body, err, n.ID, want)
			}
		}
	}
	j.sees("changed")
}

// The nodes form a line, so that the other user's requests are also relayed.
func TestThreadsAreHiddenFromOtherUnixUsers(t *testing.T) {
	withBothHeaps(t, testAreHiddenFromOtherUnixUsers)
}

func testAreHiddenFromOtherUnixUsers(t *testing.T, sparse bool) {
	stranger := newOtherUser(t)
	needsProgram(t, "curl")
	topology, data := filepath.Join(t.TempDir(), "line.dot"), t.TempDir()
	if err := os.WriteFile(topology, []byte("graph { 0 -- 1 -- 2 }"), 0o600); err != nil {
		t.Fatal(err)
	}
	h := host(t, topology, "--companies", "1", "--data", data, "--insecure") // which admits the other user
	j := h.startProtected(sparse)
	at := j.secret.String()

	all, err := h.heap.Maps(t.Context())
	h.check(err)
	lines := []string{"r " + at + " 8", "r " + at + " ./copy", "w " + at + " 1 x"}
	for _, memory := range all {
		start := memory.Address.String()
		lines = append(lines, "r "+start+" ./copy", "w "+start+" 1 x", "add "+start+" 1", "f "+start, "job sha256 "+start)
	}

	nodes := h.must("nodes").Nodes
	for _, n := range nodes {
		for _, line := range lines {
			expect(t, stranger.command("", "shell", "--connect", n.Address, "-c", line), exitFailed, "runs with --threads")
		}
		get := exec.Command("curl", "--silent", "--noproxy", "*", "http://"+n.HTTP+"/v1/memory/"+at)
		get.SysProcAttr = stranger.command("").SysProcAttr
		expect(t, get, 0, "runs with --threads")
	}
	if found := filesWith(data, environmentSecret); len(found) > 0 {
		t.Errorf("refused requests have copied the program's environment to %v, want it in no file", found)
	}

	for _, n := range nodes {
		expect(t, exec.Command(binary, "shell", "--connect", n.Address, "-c", "r "+at+" 8"), 0, environmentSecret[:8])
		if status, text := h.http(n.ID, "GET", "/v1/memory/"+at+"?size=8", ""); status != 200 || text != environmentSecret[:8] {
			t.Errorf("the job's own user gets %d %s from node %d, want 200 and the start of the secret", status, text, n.ID)
		}

		text := "node--" + strconv.Itoa(n.ID)
		expect(t, exec.Command(binary, "shell", "--connect", n.Address, "-c", "w "+j.buffer.String()+" 7 "+text), 0, "wrote")
		j.sees(text)
	}

	j.environment()
	switch found := filesWith(data, environmentSecret); {
	case sparse && len(found) > 0:
		t.Errorf("permitted reads have copied the program's environment to %v, want it in no file", found)
	case !sparse && len(found) == 0:
		t.Error("the logs lack the environment after a permitted read, so the search above proves nothing")
	}
	j.sees("node--2")
}

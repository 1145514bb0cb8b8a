//go:build long

package e2e

import (
	"bytes"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/certs"
	"dmalloc/message"
)

// environmentSecret is the value of an ordinary variable in the program's environment.
const environmentSecret = "a-secret-of-the-program"

// startProtected starts a program with --threads that echoes its input, and returns its memory. The heap is not sparse, so
// that the company can recall its pages.
func (h hosting) startProtected(variables ...string) (rankJob, message.Mapped) {
	h.t.Helper()
	command := slices.Concat(withFewAddresses, []string{"env", "SECRET=" + environmentSecret}, variables)
	j := rankJob{process: h.begin(0, append(command, binary, "run", "-n", "2", "--threads", threadsProgram(h.t), "echo")...)}
	j.want("hello", "hello")

	all, err := h.heap.Maps(h.t.Context())
	h.check(err)
	if len(all) != 1 {
		h.t.Fatalf("maps lists %+v, want only the job's heap", all)
	}
	return j, all[0]
}

// contents reads a memory as the cluster's own user.
func (h hosting) contents(m message.Mapped) []byte {
	h.t.Helper()
	data := make([]byte, m.Size)
	h.check(h.heap.ReadAt(h.t.Context(), data, m.Address))
	return data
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
	const admin = "the-token-of-the-admin"
	tokens := writeTokens(t, t.TempDir(), admin+"\nreader role:read-only\n")
	h := host(t, "-n", "2", "--companies", "1", "--token-file", tokens)
	j, memory := h.startProtected(tokenVariable + "=" + admin)

	read := exec.Command(binary, "shell", "--connect", h.must("nodes").Nodes[0].Address, "-c", "r "+memory.Address.String()+" 8")
	read.Env = append(os.Environ(), tokenVariable+"=reader")
	expect(t, read, exitFailed, "runs with --threads")

	other := h.begin(1, compiled(t, "hand"))
	if said := other.ask("open " + memory.Address.String() + " 0"); !strings.HasPrefix(said, "EACCES") {
		t.Errorf("dm_open of the program's memory = %s, want EACCES", said)
	}

	data := h.contents(memory)
	if !bytes.Contains(data, []byte(environmentSecret)) || bytes.Contains(data, []byte(admin)) {
		t.Error("want the program's environment in its memory, but without the admin's token")
	}
	j.want("again", "again")
}

func TestThreadsAdmitOnlyAdminCertificates(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	expect(t, exec.Command(binary, "certs", dir, "--nodes", "2"), 0, "client.crt")
	h := host(t, "-n", "2", "--companies", "1", "--certs", dir)
	j, memory := h.startProtected("DMALLOC_CERTS=" + dir)

	for role, want := range map[message.Access]int{message.ReadWrite: http.StatusForbidden, message.Admin: http.StatusOK} {
		expect(t, exec.Command(binary, "certs", dir, "--role", role.String()), 0, role.String())
		secure := loaded(t, filepath.Join(dir, role.String()), certs.Client).Client()
		for _, n := range h.must("nodes").Nodes {
			status, body, err := request(t, "GET", "https://"+n.HTTP+"/v1/memory/"+memory.Address.String()+"?size=8", "", "", secure)
			if status != want {
				t.Errorf("a %s certificate gets %d %q, %v from node %d, want %d", role, status, body, err, n.ID, want)
			}
		}
	}
	j.want("again", "again")
}

// The nodes form a line, so that the other user's requests are also relayed.
func TestThreadsAreHiddenFromOtherUnixUsers(t *testing.T) {
	stranger := newOtherUser(t)
	needsProgram(t, "curl")
	topology, data := filepath.Join(t.TempDir(), "line.dot"), t.TempDir()
	if err := os.WriteFile(topology, []byte("graph { 0 -- 1 -- 2 }"), 0o600); err != nil {
		t.Fatal(err)
	}
	h := host(t, topology, "--companies", "1", "--data", data)
	j, memory := h.startProtected()
	at := memory.Address.String()

	nodes := h.must("nodes").Nodes
	for _, n := range nodes {
		for _, line := range []string{"r " + at + " ./copy", "w " + at + " 1 x", "add " + at + " 1", "f " + at, "job sha256 " + at} {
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
		expect(t, exec.Command(binary, "shell", "--connect", n.Address, "-c", "r "+at+" 8"), 0, "")
		if status, text := h.http(n.ID, "GET", "/v1/memory/"+at+"?size=8", ""); status != 200 {
			t.Errorf("the job's own user gets %d %s from node %d, want 200", status, text, n.ID)
		}
	}
	h.contents(memory)
	if len(filesWith(data, environmentSecret)) == 0 {
		t.Error("the logs lack the environment after a permitted read, so the search above proves nothing")
	}
	j.want("again", "again")
}

//go:build long

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

// ask sends a request to a node and returns the answer's status and object.
func (l *live) ask(method, address, path, body string) (int, map[string]any) {
	l.t.Helper()
	return l.askWithin(30*time.Second, method, address, path, body)
}

// askWithin is ask with a limit; an answer that has not come by then has the status 0.
func (l *live) askWithin(patience time.Duration, method, address, path, body string) (int, map[string]any) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(body))
	if err != nil {
		l.t.Fatal(err)
	}
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, nil
	}
	defer a.Body.Close()
	b, err := io.ReadAll(a.Body)
	if err != nil {
		return 0, nil // a status without its body would look like a read of an empty value
	}
	var object map[string]any
	_ = json.Unmarshal(b, &object)
	return a.StatusCode, object
}

// Without a majority a register answers 503 in bounded time, wherever it is asked, and nothing is written.
func TestRegistersWithoutMajority(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3")
	nodes := l.do("nodes").Nodes
	if status, _ := l.ask("POST", nodes[0].HTTP, "/write", `{"addr":1,"value":"kept"}`); status != 200 {
		t.Fatal(status)
	}
	l.do("kill 0")
	l.do("pause 1")
	if status, got := l.ask("GET", nodes[2].HTTP, "/read/1?timeout=1s", ""); status != 503 || !strings.Contains(fmt.Sprint(got), "no quorum") {
		t.Error(status, got)
	}
	if status, got := l.ask("POST", nodes[2].HTTP, "/write?timeout=1s", `{"addr":1,"value":"lost"}`); status != 503 || !strings.Contains(fmt.Sprint(got), "nothing was changed") {
		t.Error(status, got)
	}
	l.do("resume 1")
	if status, got := l.ask("GET", nodes[2].HTTP, "/read/1", ""); status != 200 || got["value"] != "kept" {
		t.Error(status, got)
	}
}

// The failure detector finds a killed and a frozen node, and the frozen one alive again.
func TestDetector(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "4")
	state := func(id int) string {
		a := l.do("nodes")
		return a.Nodes[id].Detector
	}
	eventually := func(id int, want ...string) {
		t.Helper()
		for end := time.Now().Add(60 * time.Second); ; time.Sleep(50 * time.Millisecond) {
			have := state(id)
			if slices.Contains(want, have) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("node %d is %q to the detector; want %v", id, have, want)
			}
		}
	}
	for id := range 4 {
		eventually(id, "alive")
	}
	l.do("pause 3")
	eventually(3, "suspect", "dead")
	l.do("kill 2")
	eventually(2, "suspect", "dead")
	l.do("resume 3")
	l.do("revive 2")
	for id := range 4 {
		eventually(id, "alive")
	}
}

// Jobs run where most of their data is; a module that loops or traps fails alone.
func TestJobs(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "5")
	nodes := l.do("nodes").Nodes
	for a, v := range []string{"20", "22", "0.5"} {
		if status, got := l.ask("POST", nodes[a].HTTP, "/write", fmt.Sprintf(`{"addr":%d,"value":%q}`, a, v)); status != 200 {
			t.Fatal(status, got)
		}
	}
	holds := map[string]int{}
	for a := range 3 {
		_, got := l.ask("GET", nodes[0].HTTP, fmt.Sprintf("/v1/registers/%d/place", a), "")
		for _, n := range got["nodes"].([]any) {
			holds[fmt.Sprint(n)]++
		}
	}
	most := 0
	for _, n := range holds {
		most = max(most, n)
	}
	for i := range nodes { // whoever is asked
		status, got := l.ask("POST", nodes[i].HTTP, "/v1/jobs", `{"job":"sum","addresses":[0,1,2]}`)
		if status != 200 || !strings.Contains(fmt.Sprint(got["result"]), "42.5") {
			t.Fatalf("node %d: %d %v", i, status, got)
		}
		if ran := fmt.Sprint(got["node"]); holds[ran] != most {
			t.Errorf("it ran on node %s, which holds %d of the addresses; others hold %d", ran, holds[ran], most)
		}
	}
	heap := l.do("m 100000")
	if a := l.do("w %s 5 hello", heap.Address); !a.OK {
		t.Fatal(a.Error)
	}
	_, got := l.ask("POST", nodes[4].HTTP, "/v1/jobs", fmt.Sprintf(`{"job":"count","addresses":[%q]}`, heap.Address))
	if got["local_bytes"] != 100000.0 || got["remote_bytes"] != 0.0 {
		t.Errorf("%v", got)
	}

	module := filepath.Join(l.dir, "lines.wasm")
	build := exec.Command("go", "build", "-o", module, "../../internal/server/programs/job/testdata/lines")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if a := l.do("job add lines %s", module); !a.OK {
		t.Fatal(a.Error)
	}
	l.do("kill 0") // the module outlives a node
	if a := l.do("set timeout 60s"); !a.OK {
		t.Fatal(a.Error)
	}
	if a := l.do("job lines 1 2 --args {}"); !a.OK {
		t.Error(a.Error)
	}
	for name, code := range map[string][]byte{
		// (module (func (export "run") (loop br 0)))
		"loops": {0, 'a', 's', 'm', 1, 0, 0, 0, 1, 4, 1, 0x60, 0, 0, 3, 2, 1, 0, 7, 7, 1, 3, 'r', 'u', 'n', 0, 0, 10, 9, 1, 7, 0, 3, 0x40, 0xc, 0, 0xb, 0xb},
		// (module (func (export "run") unreachable))
		"traps": {0, 'a', 's', 'm', 1, 0, 0, 0, 1, 4, 1, 0x60, 0, 0, 3, 2, 1, 0, 7, 7, 1, 3, 'r', 'u', 'n', 0, 0, 10, 5, 1, 3, 0, 0, 0xb},
	} {
		r, _ := http.NewRequest("PUT", "http://"+nodes[1].HTTP+"/v1/jobs/"+name, bytes.NewReader(code))
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(a.Body)
		_ = a.Body.Close()
		if a.StatusCode != 200 {
			t.Fatalf("%s: %d %s", name, a.StatusCode, b)
		}
		if status, got := l.ask("POST", nodes[1].HTTP, "/v1/jobs", fmt.Sprintf(`{"job":%q,"addresses":[]}`, name)); status != message.JobFailed.HTTPStatus() {
			t.Errorf("%s: %d %v", name, status, got)
		}
	}
	if status, _ := l.ask("PUT", nodes[1].HTTP, "/v1/jobs/junk", "this is no module"); status != 400 {
		t.Error("junk is kept as a module:", status)
	}
	if a := l.do("job sum 0 1"); !a.OK {
		t.Error(a.Error)
	}
}

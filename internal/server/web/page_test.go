package web

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

func TestPageIsCacheable(t *testing.T) {
	s, _ := newServer(t, nil)
	size := 0
	for _, rt := range s.routes {
		path := rt.Path
		if rt.needsToken() || path == openPath {
			continue
		}
		w := ask(s, "GET", path, "")
		tag := w.Header().Get("ETag")
		if w.Code != 200 || tag == "" || w.Header().Get("Cache-Control") != "no-cache" {
			t.Errorf("%s: %d %v", path, w.Code, w.Header())
		}
		for _, condition := range []string{tag, `"other", W/` + tag} {
			if again := ask(s, "GET", path, "", "If-None-Match: "+condition); again.Code != 304 || again.Body.Len() != 0 {
				t.Errorf("%s with %s: %d, %d bytes", path, condition, again.Code, again.Body.Len())
			}
		}
		zipped := ask(s, "GET", path, "", "Accept-Encoding: gzip, br", `If-None-Match: "old"`)
		if path == "/" || strings.HasPrefix(path, "/page/") {
			size += zipped.Body.Len()
		}
		r, err := gzip.NewReader(zipped.Body)
		if err != nil || zipped.Header().Get("Content-Encoding") != "gzip" {
			t.Fatalf("%s: %v %v", path, err, zipped.Header())
		}
		if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, w.Body.Bytes()) {
			t.Errorf("%s: %v, %d bytes unzipped, %d plain", path, err, len(b), w.Body.Len())
		}
	}
	t.Logf("the page is %d bytes on its way", size)
	if size > 60<<10 {
		t.Errorf("%d bytes travel before the page can be seen, over 60 KiB", size)
	}
}

// The page runs no script but its own, cannot be framed, and sends nothing to another site.
func TestPagePolicy(t *testing.T) {
	s, _ := newServer(t, nil)
	w := ask(s, "GET", "/", "")
	policy := w.Header().Get("Content-Security-Policy")
	for _, part := range []string{"default-src 'none'", "script-src 'self';", "frame-ancestors 'none'", "form-action 'none'", "base-uri 'none'"} {
		if !strings.Contains(policy, part) {
			t.Errorf("the policy %q lacks %q", policy, part)
		}
	}
	// What the policy would refuse at run time: handlers and styles in the HTML itself.
	if found := regexp.MustCompile(`(?i)<[^>]*\s(on[a-z]+|style)=|<script>|<style`).FindString(w.Body.String()); found != "" {
		t.Errorf("the page has %s, which its policy refuses", found)
	}
}

// pageChanges is what the tests of the page's JavaScript read: the cluster's picture in steps, as a node sends them.
const pageChanges = "page/testdata/changes.json"

// pageSteps is the content of that file.
type pageSteps struct {
	First picture.State `json:"first"`
	Steps []struct {
		Change json.RawMessage `json:"change"`
		State  picture.State   `json:"state"`
	} `json:"steps"`
}

// The changes in the file are those that picture.Diff makes. DMALLOC_REWRITE=1 writes the file again.
func TestPageChanges(t *testing.T) {
	if os.Getenv("DMALLOC_REWRITE") != "" {
		writePageSteps(t)
	}
	b, err := os.ReadFile(pageChanges)
	if err != nil {
		t.Fatal(err)
	}
	var have pageSteps
	if err := json.Unmarshal(b, &have); err != nil || len(have.Steps) == 0 {
		t.Fatalf("%d steps, %v", len(have.Steps), err)
	}
	now := have.First
	for i, step := range have.Steps {
		want, err := picture.Diff(now, step.State)
		if err != nil || string(want) != string(step.Change) {
			t.Fatalf("step %d of %s has the change\n%s\nand picture.Diff makes (%v)\n%s\nrun DMALLOC_REWRITE=1 go test ./internal/server/web -run TestPageChanges", i, pageChanges, step.Change, err, want)
		}
		now = step.State
	}
}

func writePageSteps(t *testing.T) {
	t.Helper()
	var out pageSteps
	rng := rand.New(rand.NewPCG(1, 14))
	now := randomPicture(rng)
	out.First = now
	out.Steps = slices.Grow(out.Steps, 15)[:15]
	for i := range out.Steps {
		step := &out.Steps[i]
		step.State = randomPicture(rng)
		var err error
		if step.Change, err = picture.Diff(now, step.State); err != nil {
			t.Fatal(err)
		}
		now = step.State
	}
	b, err := json.Marshal(out)
	if err != nil {
		t.Fatal(err)
	}
	b = append(bytes.ReplaceAll(b, []byte(`{"change"`), []byte("\n"+`{"change"`)), '\n')
	if err := os.WriteFile(pageChanges, b, 0o644); err != nil {
		t.Fatal(err)
	}
}

// randomPicture returns a picture with a random subset of nodes, companies and fields.
func randomPicture(rng *rand.Rand) picture.State {
	some := func(n int) bool { return rng.IntN(n) == 0 }
	states := []health.State{health.Healthy, health.Degraded, health.Unavailable}
	s := picture.State{AtMS: 1000 + rng.Int64N(9000), Cluster: "c0ffee", Verdict: fmt.Sprint("verdict ", rng.IntN(3)), State: states[rng.IntN(3)], Revive: [][]message.NodeID{},
		Warnings: []string{}, Control: some(2), Nodes: []picture.Node{}, Companies: []picture.Company{}, Mesh: some(2), Links: []picture.Link{}, Faults: []health.Fault{}, Events: []picture.Event{}}
	for id := range message.NodeID(12) {
		if some(4) {
			continue
		}
		n := picture.Node{ID: id, State: "alive", Leads: []message.CompanyID{}, Owns: []message.CompanyID{1}, Ops: rng.Uint64N(3)}
		if some(3) {
			n.State, n.SinceMS, n.KillCosts = "dead", rng.Int64N(9), `<b>"costs"</b>`
		}
		s.Nodes = append(s.Nodes, n)
	}
	for id := range message.CompanyID(3) {
		c := picture.Company{ID: id, State: states[rng.IntN(3)], Owners: []picture.Owner{{Node: 1, Mark: picture.Owns}}}
		if some(2) {
			leader := message.NodeID(rng.IntN(3))
			c.Leader = &leader
		}
		if some(2) {
			c.Votes = &picture.Votes{Term: rng.Uint64N(3), Yes: []message.NodeID{1}, No: []message.NodeID{}, Needs: 2}
		}
		if some(2) {
			c.Space = &picture.Space{Cell: 4096, Used: "0950"[:rng.IntN(4)], AtMS: rng.Int64N(3)}
		}
		s.Companies = append(s.Companies, c)
	}
	first := 95 + rng.IntN(10) // ids of two digits and of three
	for id := range rng.IntN(5) {
		s.Events = append(s.Events, picture.Event{ID: uint64(first + id), Text: fmt.Sprint("</script> ", rng.IntN(2))})
	}
	if some(2) {
		s.Links = append(s.Links, picture.Link{A: 0, B: 1, Cut: true})
	}
	return s
}

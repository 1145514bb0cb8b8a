package integration_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/daemon"
	"dmalloc/internal/lab/sysdump"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/node"
	"dmalloc/repl"
)

// SYSDUMP3: nothing that users send reaches the archive, whether their requests are slow, invalid or refused.
func TestSysdumpHasNoUserData(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		t.Run(format, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				p := daemon.NewProcess("test", io.Discard, daemon.LogOptions{Level: slog.LevelDebug, JSON: format == "json"})
				a := testcluster.Start(t, testcluster.Config{Nodes: 1, HTTP: true, Node: func(c *node.Config) {
					c.Log, c.Journal = p.Log, p.Journal
					c.Tokens = [][]byte{tokenEntry("xyzzy-reader", "role:read-only"), tokenEntry("xyzzy-admin", "")}
				}}).API()
				sendMarkedRequests(t, a)
				for _, marker := range []string{"xyzzy-key", "xyzzy-document", "xyzzy-lock", "xyzzy-path", "xyzzy-method"} {
					if !bytes.Contains(p.Journal(), []byte(marker)) {
						t.Errorf("the node's own log lacks %s, so the test proves nothing about it", marker)
					}
				}

				var file bytes.Buffer
				sum, err := sysdump.Write(t.Context(), a.Dial(0).Heap, &file, sysdump.Options{})
				if err != nil || sum.Nodes != 1 {
					t.Fatalf("%+v: %v", sum, err)
				}
				unzipped := testcluster.Must[*gzip.Reader](t)(gzip.NewReader(&file))
				archive := string(testcluster.Must[[]byte](t)(io.ReadAll(unzipped)))
				for line := range strings.Lines(archive) {
					if strings.Contains(line, "xyzzy") {
						t.Errorf("the archive contains %.300q", line)
					}
				}
				for _, want := range []string{"slow request", "access refused", "/v1/locks/(removed)", "role read-only", `"name": "sessions"`} {
					if !strings.Contains(archive, want) {
						t.Errorf("the archive lacks %s", want)
					}
				}
			})
		})
	}
}

// sendMarkedRequests puts "xyzzy" in each kind of user data. A slow disk makes the node log the requests.
func sendMarkedRequests(t *testing.T, a *testcluster.API) {
	_, err := a.Dial(0).Snap(t.Context(), "xyzzy")
	check(t, err)
	a.Nodes[0].SetFaults(faults.View{DiskSlow: 600 * time.Millisecond})
	defer a.Nodes[0].SetFaults(faults.View{})
	var out shellBuffer
	if repl.Run(t.Context(), repl.Options{Heap: a.Dial(0).Heap, Out: &out, Err: &out, Timeout: time.Minute, Commands: []string{
		"m 100", "w _ 5 xyzzy", "name _ xyzzy-name", "reg w 1 xyzzy", `job grep 1 --args {"pattern":"xyzzy"}`,
		"kv table sessions text text", `kv put sessions xyzzy-key "xyzzy"`, `kv table typed text {"xyzzy":"int"}`,
		"ns add todo", `doc add todo/xyzzy-document {"xyzzy":"xyzzy"}`,
		"lock xyzzy-lock --ttl 1m --holder xyzzy", "unlock xyzzy-lock", "sql SELECT 'xyzzy'",
	}}) != repl.ExitOK {
		t.Fatal(out.take())
	}
	for _, request := range []string{
		`PUT /v1/tables/sessions/xyzzy%22%0A%20node=xyzzy "xyzzy"`, "PUT /v1/tables/typed/xyzzy xyzzy", "GET /v1/tables/sessions?prefix=xyzzy",
		`POST /v1/tables/sessions/remove {"prefix":"xyzzy"}`, "DELETE /v1/documents/todo/xyzzy", "POST /v1/locks/xyzzy {}",
		"DELETE /v1/names/xyzzy", "DELETE /v1/snapshots/xyzzy", `POST /v1/transactions {"xyzzy":1}`, "GET /xyzzy-path", "xyzzy-method /v1/status",
	} {
		for _, token := range []string{"xyzzy-admin", "xyzzy-reader", "xyzzy-wrong"} {
			a.Send(0, request, "Authorization: Bearer "+token, "Idempotency-Key: xyzzy-0123456789abcdef")
		}
	}
	time.Sleep(time.Second) // an HTTP request is logged after its response
}

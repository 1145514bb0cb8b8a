package integration_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// stepped is a small heap for commands of many steps.
type stepped struct {
	t        *testing.T
	admin, h *client.Conn // h runs the command
	block    message.Allocation
	file     string // the key of a chunked value
}

// steppedData is a kind of data. fill is called with 1 for the state that is restored, and then with 2 for the one in which the
// command begins.
type steppedData struct {
	fill func(ctx context.Context, x *stepped, state int)
	show func(ctx context.Context, x *stepped) string
}

func steppedRows(state int) io.Reader {
	rows := "key,value\n"
	for i := range 30 {
		rows += fmt.Sprintf("k%02d-%d,%d\n", i, state, state)
	}
	return strings.NewReader(rows)
}

var (
	steppedKeys = steppedData{
		func(ctx context.Context, x *stepped, state int) {
			makeTable(ctx, x.t, x.admin, "t")
			ok(x.admin.ImportTable(ctx, "t", steppedRows(state), client.ImportOptions{}))(x.t)
		},
		func(ctx context.Context, x *stepped) string {
			return fmt.Sprint(tableStore(x.admin.Heap, "t").list(ctx))
		},
	}
	steppedFile = steppedData{
		func(ctx context.Context, x *stepped, _ int) {
			ok(x.admin.MakeTable(ctx, message.Table{Name: "f", Key: "content", Types: []json.RawMessage{json.RawMessage(`"bytes"`)}}))(x.t)
			x.file = ok(x.admin.TableLoad(ctx, "f", "", bytes.NewReader(make([]byte, message.MaxValue+1)), client.AnyVersion))(x.t).Key
		},
		func(ctx context.Context, x *stepped) string {
			_, err := x.admin.TableSave(ctx, "f", x.file, io.Discard)
			return fmt.Sprint(err)
		},
	}
)

// steppedMemory is an allocation whose first and last bytes are the state.
func steppedMemory(size uint64) steppedData {
	return steppedData{
		func(ctx context.Context, x *stepped, state int) {
			if state == 1 {
				x.block = ok(x.admin.Malloc(ctx, size))(x.t)
			}
			check(x.t, x.admin.WriteBatch(ctx, x.ends(byte(state))))
		},
		func(ctx context.Context, x *stepped) string {
			ends := x.ends(0)
			return fmt.Sprint(message.CodeOf(x.admin.ReadBatch(ctx, ends)), ends)
		},
	}
}

func (x *stepped) ends(b byte) []client.Range {
	return []client.Range{{Address: x.block.Address, Data: []byte{b}}, {Address: x.block.Address + message.Addr(x.block.Size-1), Data: []byte{b}}}
}

// steppedNamespace shows a namespace's pager, and whether its companies agree.
func steppedNamespace(pager string) steppedData {
	return steppedData{
		func(ctx context.Context, x *stepped, _ int) {
			ok(x.admin.MakeNamespace(ctx, "n", message.Pager{Kind: pager}))(x.t)
		},
		func(ctx context.Context, x *stepped) string {
			shown := ok(x.admin.Namespaces(ctx))(x.t)[0].Pager.Kind
			for i := range 6 {
				shown += " " + message.CodeOf(namespaceStore(x.admin.Heap, "n").put(ctx, fmt.Sprint("d", i))).String()
			}
			return shown
		},
	}
}

func (x *stepped) shell(ctx context.Context, format string, args ...any) (string, error) {
	var out, said bytes.Buffer
	if repl.Run(ctx, repl.Options{Heap: x.h.Heap, Commands: []string{fmt.Sprintf(format, args...)}, Out: &out, Err: &said, Timeout: time.Minute}) != 0 {
		return "", fmt.Errorf("%s", &said)
	}
	return out.String(), nil
}

func (x *stepped) memoryRequest(method string, body []byte) (data []byte, err error) {
	s := ok(web.New(web.Config{Heap: web.Client{Heap: x.h.Heap}}))(x.t)
	defer s.Close(x.t.Context())
	w := httptest.NewRecorder()
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler {
			panic(p)
		}
		if w.Code != http.StatusOK {
			err = fmt.Errorf("%s", w.Body)
		} else if method == "GET" && uint64(w.Body.Len()) < x.block.Size { // a response that has begun can only be cut short
			err = multistep.ErrReplaced
		}
	}()
	s.ServeHTTP(w, httptest.NewRequest(method, "http://localhost/v1/memory/"+x.block.Address.String(), bytes.NewReader(body)))
	return w.Body.Bytes(), nil
}

// beforeRequest calls f before a client sends its nth request, and delays its other requests meanwhile. end reports whether it did.
func beforeRequest(h *client.Conn, n int, f func()) (end func() bool) {
	left := make(chan int, 1)
	left <- n
	h.SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && m.Op != message.OK && m.Op != message.ALIVE && m.Op != message.TEST {
			n := <-left - 1
			defer func() { left <- n }()
			if n == 0 {
				f()
			}
		}
	})
	return func() bool {
		h.SetTrace(nil)
		n := <-left
		left <- -1
		return n <= 0
	}
}

// A restore commits before one request of a command after another. The command must then act as if it had run wholly before or
// wholly after the restore, or else fail and leave the restored data alone (MULTISTEP1, MULTISTEP2).
func TestRestoreBetweenSteps(t *testing.T) {
	slow.Thorough(t)
	const large, spanning = message.MaxData + 1, 40 << 20
	nines := bytes.Repeat([]byte{9}, large)
	switchTo := func(pager string) func(context.Context, *stepped) (any, error) {
		return func(ctx context.Context, x *stepped) (any, error) {
			_, err := x.h.MakeNamespace(ctx, "n", message.Pager{Kind: pager})
			return nil, err
		}
	}
	for _, command := range []struct {
		name string
		data steppedData
		run  func(context.Context, *stepped) (any, error)
	}{
		{"remove a prefix", steppedKeys, func(ctx context.Context, x *stepped) (any, error) { return x.shell(ctx, "kv rm t --prefix k") }},
		{"count", steppedKeys, func(ctx context.Context, x *stepped) (any, error) { return x.h.TableCount(ctx, "t", "") }},
		{"import", steppedKeys, func(ctx context.Context, x *stepped) (any, error) {
			r, err := x.h.ImportTable(ctx, "t", steppedRows(3), client.ImportOptions{})
			return r.Keys, err
		}},
		{"export", steppedKeys, func(ctx context.Context, x *stepped) (any, error) {
			var out bytes.Buffer
			_, err := x.h.ExportTable(ctx, "t", &out, client.ExportOptions{})
			return &out, err
		}},
		{"iterate", steppedKeys, func(ctx context.Context, x *stepped) (any, error) {
			var keys []string
			for row, err := range x.h.TableRows(ctx, "t", client.TableQuery{Limit: 40}) {
				if keys = append(keys, row.Key); err != nil {
					return nil, err
				}
			}
			return keys, nil
		}},
		{"put a batch", steppedKeys, func(ctx context.Context, x *stepped) (any, error) {
			_, err := x.h.TablePutBatch(ctx, "t", []tables.Put{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte("1")}, {Key: "b", Value: []byte("2")}})
			return nil, err
		}},
		{"move slots", steppedKeys, func(ctx context.Context, x *stepped) (any, error) {
			return nil, x.h.MoveSlots(ctx, "t", ok(x.admin.Tables(ctx))(x.t)[0].SlotsOf(1), 2)
		}},
		{"remove a file", steppedFile, func(ctx context.Context, x *stepped) (any, error) {
			return nil, x.h.TableRemove(ctx, "f", x.file, client.AnyVersion)
		}},
		{"make read-only", steppedNamespace("cluster"), switchTo("readonly")},
		{"make writable", steppedNamespace("readonly"), switchTo("cluster")},
		{"write", steppedMemory(large), func(ctx context.Context, x *stepped) (any, error) {
			_, err := x.h.Write(ctx, nines, x.block.Address)
			return nil, err
		}},
		{"read", steppedMemory(large), func(ctx context.Context, x *stepped) (any, error) {
			p := make([]byte, large)
			err := x.h.ReadAt(ctx, p, x.block.Address)
			return crc32.ChecksumIEEE(p), err
		}},
		{"write over HTTP", steppedMemory(large), func(_ context.Context, x *stepped) (any, error) {
			_, err := x.memoryRequest("PUT", nines)
			return nil, err
		}},
		{"read over HTTP", steppedMemory(large), func(_ context.Context, x *stepped) (any, error) {
			p, err := x.memoryRequest("GET", nil)
			return crc32.ChecksumIEEE(p), err
		}},
		{"read into a file", steppedMemory(2*repl.ChunkSize + 1), func(ctx context.Context, x *stepped) (any, error) {
			name := filepath.Join(x.t.TempDir(), "copy")
			_, err := x.shell(ctx, "r %s %s", x.block.Address, name)
			p, missing := os.ReadFile(name)
			return crc32.ChecksumIEEE(p), cmp.Or(err, missing)
		}},
		{"free across companies", steppedMemory(spanning), func(ctx context.Context, x *stepped) (any, error) {
			if len(x.block.Blocks) < 2 {
				x.t.Fatal("the allocation does not span companies")
			}
			return nil, x.h.Free(ctx, x.block.Address)
		}},
	} {
		testcluster.Subtest(t, command.name, func(t *testing.T) {
			_, c := startNode(t, 2)
			ctx, x := t.Context(), &stepped{t: t, admin: c.Dial(0), h: c.Dial(0)}
			var snapshots [3]string
			for state := 1; state <= 2; state++ {
				command.data.fill(ctx, x, state)
				snapshots[state] = ok(x.admin.Snap(ctx, fmt.Sprint(state)))(t).ID
			}
			restore := func(state int) { ok(x.admin.Restore(ctx, snapshots[state]))(t) }
			type outcome struct{ result, data string }
			before := fmt.Sprint(ok(command.run(ctx, x))(t))
			restore(1)
			restored := command.data.show(ctx, x)
			after := fmt.Sprint(ok(command.run(ctx, x))(t)) // the client has not heard of that restore, and must not fail
			allowed := []outcome{{before, restored}, {after, command.data.show(ctx, x)}, {"stopped", restored}}
			for step := 2; ; step += 1 + step/10*3 { // a long command repeats its steps
				restore(2)
				ok(x.h.Decided(ctx))(t)
				end := beforeRequest(x.h, step, func() { restore(1) })
				result, err := command.run(ctx, x)
				if !end() {
					if step == 2 || err != nil {
						t.Errorf("the command ended after %d requests: %v", step-1, err)
					}
					return
				}
				if err != nil {
					if result = err; strings.Contains(err.Error(), "the heap was restored") {
						result = "stopped"
					}
				}
				if got := (outcome{fmt.Sprint(result), command.data.show(ctx, x)}); !slices.Contains(allowed, got) {
					t.Fatalf("with a restore before request %d: %q, want one of %q", step, got, allowed)
				}
			}
		})
	}
}

func TestHTTPRequestsAcrossARestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		api := testcluster.NewAPI(t, 1)
		ctx, admin := t.Context(), api.Dial(0)
		makeTable(ctx, t, admin, "t")
		snapshot := ok(admin.Snap(ctx, ""))(t).ID
		generation := "Heap-Generation: " + api.Send(0, "GET /healthz", "Heap-Generation: current").Header().Get("Heap-Generation")
		for _, want := range []int{http.StatusOK, http.StatusOK, http.StatusConflict} {
			if want == http.StatusConflict {
				ok(admin.Restore(ctx, snapshot))(t)
			}
			if w := api.Send(0, "POST /v1/import/t key,value\na,1\n", "Idempotency-Key: 0123456789abcdef0123", "Content-Type: text/csv"); w.Code != want {
				t.Errorf("a keyed import: %d %s, want %d", w.Code, w.Body, want)
			}
			if w := api.Send(0, "GET /v1/tables/t", generation); w.Code != want {
				t.Errorf("a listing with %s: %d %s, want %d", generation, w.Code, w.Body, want)
			}
		}
		// A node that is behind must not end the series, which another node can continue.
		for value, want := range map[string]int{"1000": http.StatusServiceUnavailable, "soon": http.StatusBadRequest} {
			if w := api.Send(0, "GET /v1/tables/t", "Heap-Generation: "+value); w.Code != want {
				t.Errorf("a listing in generation %s: %d %s, want %d", value, w.Code, w.Body, want)
			}
		}
	})
}

// A recovery stops the commands that have used the company, but not those of a client that merely has not heard of it.
func TestRecoveryBetweenSteps(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 5, testcluster.Companies(3), testcluster.ReplaceAfter(time.Hour))
		ctx, admin := t.Context(), c.Dial(0)
		steppedKeys.fill(ctx, &stepped{t: t, admin: admin}, 1)
		h, stale := c.Dial(0), c.Dial(0)
		var last error
		for row, err := range h.TableRows(ctx, "t", client.TableQuery{Limit: 20}) {
			if last = err; row.Key == "k00-1" {
				c.Kill(3, 4)
				c.Wait("the recovery", func() bool { _, err := admin.Recover(ctx, 3, true); return err == nil })
			}
		}
		if message.CodeOf(last) != message.TooOld {
			t.Errorf("a listing across a recovery: %v, want too_old", last)
		}
		ok(stale.TableRemovePrefix(ctx, "t", "k"))(t)
	})
}

// Of two restores that overlap, the registers must end up as in the one that commits last, unless an error says otherwise.
func TestRegistersOfOverlappingRestores(t *testing.T) {
	slow.Thorough(t)
	for _, x := range []struct {
		name   string
		nodes  int
		signed bool
		after  message.Op // the step of the slow restore after which the other one runs
		last   string
		want   message.Code
	}{
		{"before the commit", 1, false, message.REGGET, "slow", message.Done},
		{"after the commit", 1, false, message.RESTORE, "other", message.Done},
		{"signed", 4, true, message.RESTORE, "other", message.TooOld},
	} {
		testcluster.Subtest(t, x.name, func(t *testing.T) {
			c := testcluster.New(t, x.nodes, testcluster.Companies(1), func(s *message.Settings) {
				s.Signed, s.RegisterReplicas = x.signed, x.nodes
			})
			ctx, admin, slow := t.Context(), c.Dial(0), c.Dial(0)
			snap := func(value string) string {
				values{1: value}.write(ctx, t, admin.Heap)
				return ok(admin.Snap(ctx, value))(t).ID
			}
			ofSlow, ofOther := snap("slow"), snap("other")
			for range 4 { // equal timestamps would leave the outcome to chance
				var armed, done atomic.Bool
				slow.SetTrace(func(e client.Event) {
					switch m := e.Message; {
					case m == nil:
					case m.Op == x.after:
						armed.Store(true)
					case m.Op == message.DIRECTORY && m.Value == message.DirectoryLinearizable && armed.Load() && !done.Swap(true):
						time.Sleep(time.Second)
						ok(admin.Restore(ctx, ofOther))(t)
					}
				})
				if _, err := slow.Restore(ctx, ofSlow); message.CodeOf(err) != x.want || !done.Load() {
					t.Fatalf("the slow restore: %v, want %s; overlapped: %t", err, x.want, done.Load())
				}
				if (values{1: x.last}).check(ctx, t, admin.Heap); x.want != message.Done {
					break
				}
			}
		})
	}
}

package web

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// Any bytes come back as they were written, however their text is escaped, and at any length up to the largest.
func TestValuesRoundTrip(t *testing.T) {
	slow.Skip(t)
	s, h := newServer(t, nil)
	check := func(t rapid.TB, body string, value []byte) {
		if w := ask(s, "POST", "/write", body); w.Code != 200 {
			t.Fatalf("write %.80q: %d %.300s", body, w.Code, w.Body)
		}
		if !bytes.Equal(h.registers[5].Value, value) {
			t.Fatalf("%.80q stores %.80q; want %.80q", body, h.registers[5].Value, value)
		}
		var got struct {
			Addr  uint64
			Value *string
			Data  *[]byte
			Tag   message.Tag
		}
		w := ask(s, "GET", "/read/5", "")
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got.Addr != 5 || got.Tag != h.registers[5].Tag {
			t.Fatalf("read: %d %.300s, %v", w.Code, w.Body, err)
		}
		switch {
		case (got.Value == nil) == (got.Data == nil) || (got.Value != nil) != utf8.Valid(value):
			t.Fatalf("read answers value %v and data %v for %.80q", got.Value != nil, got.Data != nil, value)
		case got.Value != nil && *got.Value != string(value), got.Data != nil && !bytes.Equal(*got.Data, value):
			t.Fatalf("read answers other bytes than %.80q", value)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.SliceOfN(rapid.Byte(), 0, 200).Draw(t, "bytes")
		check(t, `{"data":"`+base64.StdEncoding.EncodeToString(value)+`","addr":5}`, value)
		plain := rapid.String().Draw(t, "text")
		quoted, err := json.Marshal(plain)
		if err != nil {
			t.Fatal(err)
		}
		check(t, ` {"value" :`+string(quoted)+"\n,\"\\u0061ddr\":5 }", []byte(plain))
	})
	most := message.MaxData
	check(t, `{"addr":5,"value":"`+strings.Repeat(`\u0000`, most)+`"}`, make([]byte, most))
	check(t, `{"addr":5,"value":"`+strings.Repeat("é", most/2)+`"}`, bytes.Repeat([]byte("é"), most/2))
	check(t, `{"addr":5,"data":"`+base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0xff}, most))+`"}`, bytes.Repeat([]byte{0xff}, most))
	if s.transfers.inUse() != 0 {
		t.Errorf("%d bytes are left", s.transfers.inUse())
	}
}

// Bodies of unknown length are read like others, and end at the same limits.
func TestBodiesOfUnknownLength(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	s, h, address := listen(t, nil)
	value := strings.Repeat("x", message.MaxData)
	for _, row := range []struct {
		method, path, body string
		status             int
	}{
		{"POST", "/write", `{"addr":1,"value":"x"}`, 200},
		{"POST", "/write", `{"addr":2,"value":"` + value + `"}`, 200},
		{"POST", "/write", `{"addr":3,"value":"` + value + `x"}`, 413},
		{"POST", "/write", `{"addr":3,"value":"x"}` + strings.Repeat(" ", MaxEscapedBody), 413},
		{"PUT", "/v1/jobs/m", strings.Repeat("m", message.MaxJobModule), 200},
		{"PUT", "/v1/jobs/m", strings.Repeat("m", message.MaxJobModule+1), 413},
	} {
		status, body, err := do(t, row.method, "http://"+address+row.path, struct{ io.Reader }{strings.NewReader(row.body)})
		if status != row.status {
			t.Errorf("%s %.40q: %d %.200s, %v; want %d", row.path, row.body, status, body, err, row.status)
		}
	}
	if len(h.registers) != 2 || string(h.registers[2].Value) != value || len(h.modules["m"]) != message.MaxJobModule {
		t.Errorf("%d registers, %d bytes of value, %d of module", len(h.registers), len(h.registers[2].Value), len(h.modules["m"]))
	}
	if s.transfers.inUse() != 0 {
		t.Errorf("%d bytes were not given back", s.transfers.inUse())
	}
	// Only a body that turns out to be large reserves memory.
	loopback := &request{caller: identity{anonymous, netip.MustParseAddr("127.0.0.1")}}
	s.transfers.newShare(loopback).tryGrow(s.transfers.limit)
	for body, want := range map[string]int{`{"addr":1,"value":"y"}`: 200, `{"addr":1,"value":"` + value + `"}`: 503} {
		if status, _, err := do(t, "POST", "http://"+address+"/write?timeout=100ms", struct{ io.Reader }{strings.NewReader(body)}); status != want {
			t.Errorf("%d bytes without a slot: %d, %v; want %d", len(body), status, err, want)
		}
	}
}

// registerRequests has one good request for each route of registers and jobs that asks the heap.
var registerRequests = []struct{ method, path, body string }{
	{"GET", "/read/1", ""}, {"POST", "/write", `{"addr":1,"value":"x"}`}, {"GET", "/registers/1", ""}, {"GET", "/v1/registers", ""},
	{"GET", "/v1/registers/1/place", ""}, {"GET", "/v1/register-members", ""}, {"PUT", "/v1/register-members", `{"nodes":[0]}`},
	{"GET", "/v1/jobs", ""}, {"POST", "/v1/jobs", `{"job":"sum","addresses":[]}`}, {"PUT", "/v1/jobs/m", "x"}, {"DELETE", "/v1/jobs/m", ""},
}

// brokenRegisters fails every call about registers and jobs with err, or with an internal error if the call has no deadline.
type brokenRegisters struct {
	*stubHeap
	err error
}

func (h *brokenRegisters) fail(ctx context.Context) error {
	if _, ok := ctx.Deadline(); !ok {
		return errors.New("no deadline")
	}
	return h.err
}

func (h *brokenRegisters) ReadRegister(ctx context.Context, _ uint64) (client.Register, error) {
	return client.Register{}, h.fail(ctx)
}

func (h *brokenRegisters) WriteRegister(ctx context.Context, _ uint64, _ []byte) (message.Tag, error) {
	return message.Tag{}, h.fail(ctx)
}

func (h *brokenRegisters) RegisterAt(ctx context.Context, _ message.NodeID, _ uint64) (client.Register, error) {
	return client.Register{}, h.fail(ctx)
}

func (h *brokenRegisters) ListRegisters(ctx context.Context, _ message.NodeID, _ uint64, _ int) ([]client.RegisterEntry, error) {
	return nil, h.fail(ctx)
}

func (h *brokenRegisters) RegisterPlace(ctx context.Context, _ uint64) (client.RegisterPlace, error) {
	return client.RegisterPlace{}, h.fail(ctx)
}

func (h *brokenRegisters) RegisterMembers(ctx context.Context) (message.Registers, error) {
	return message.Registers{}, h.fail(ctx)
}

func (h *brokenRegisters) SpreadRegisters(ctx context.Context, _ []message.NodeID, _ func(string)) error {
	return h.fail(ctx)
}

func (h *brokenRegisters) RunJob(ctx context.Context, _ message.JobRequest) (message.JobResult, error) {
	return message.JobResult{}, h.fail(ctx)
}

func (h *brokenRegisters) AddJob(ctx context.Context, _ string, _ []byte) (message.Job, error) {
	return message.Job{}, h.fail(ctx)
}

func (h *brokenRegisters) DropJob(ctx context.Context, _ string) error {
	return h.fail(ctx)
}

func (h *brokenRegisters) Jobs(ctx context.Context) ([]message.Job, error) {
	return nil, h.fail(ctx)
}

func TestErrorsOfRegisters(t *testing.T) {
	h := &brokenRegisters{newStubHeap(), message.Errorf(message.Unavailable, "2 of 3 replicas do not answer")}
	s, _ := newServer(t, func(c *Config) { c.Heap = h })
	for _, row := range registerRequests {
		w := ask(s, row.method, row.path, row.body)
		if code, text := refusal(t, w); w.Code != 503 || code != "unavailable" || !strings.Contains(text, "2 of 3") || w.Header().Get("Retry-After") == "" {
			t.Errorf("%s %s: %d %s", row.method, row.path, w.Code, w.Body)
		}
	}
	// A node without a copy says so, even if it cannot find the replicas.
	h.err = message.Errorf(message.NotWritten, "nothing is here")
	if w := ask(s, "GET", "/registers/1", ""); w.Code != 404 || !strings.Contains(w.Body.String(), "nothing is here") {
		t.Errorf("a stored register without its place: %d %s", w.Code, w.Body)
	}
}

// WEB3: the routes of registers and jobs count among the requests in progress.
func TestTooManyRegisterRequests(t *testing.T) {
	s, h := newServer(t, func(c *Config) { c.Limits.Open = 1 })
	h.held, h.letGo = make(chan struct{}), make(chan struct{})
	done := make(chan int)
	go func() { done <- ask(s, "GET", "/read/1?timeout=30s", "").Code }()
	<-h.held
	for _, row := range registerRequests {
		w := ask(s, row.method, row.path, row.body)
		if code, _ := refusal(t, w); w.Code != 503 || code != "busy" || w.Header().Get("Retry-After") == "" {
			t.Errorf("%s %s: %d %s", row.method, row.path, w.Code, w.Body)
		}
	}
	if w := ask(s, "GET", "/status/", ""); w.Code != 200 || w.Body.String() != "pong" {
		t.Errorf("status: %d %s", w.Code, w.Body)
	}
	close(h.letGo)
	if code := <-done; code != 404 {
		t.Errorf("the first request: %d", code)
	}
}

// WEB3: a body is charged by its size. Large ones do not deadlock on partial reservations.
func TestLargeBodiesAreChargedBySize(t *testing.T) {
	slow.Skip(t)
	s, h := newServer(t, func(c *Config) { c.Limits.Transfers = 3 })
	body := `{"addr":1,"value":"` + strings.Repeat(`\u0000`, message.MaxData/3) + `"}` // 2 MiB and a little
	held := occupy(t, s.transfers, 1<<20)
	if w := ask(s, "POST", "/write?timeout=10ms", body); w.Code != 503 || !strings.Contains(w.Body.String(), "3 MiB") {
		t.Errorf("beside another transfer: %d %s", w.Code, w.Body)
	}
	if len(h.registers) != 0 || s.transfers.inUse() != 1<<20 {
		t.Errorf("%d registers, %d bytes taken", len(h.registers), s.transfers.inUse())
	}
	held.release()
	codes := make(chan int)
	for range 8 {
		go func() { codes <- ask(s, "POST", "/write?timeout=30s", body).Code }()
	}
	for range 8 {
		if code := <-codes; code != 200 {
			t.Errorf("at once with others: %d", code)
		}
	}
	// A body that exceeds the whole pool is admitted alone.
	if w := ask(s, "PUT", "/v1/jobs/m", strings.Repeat("m", 5<<20)); w.Code != 200 {
		t.Errorf("5 MiB: %d %s", w.Code, w.Body)
	}
	if s.transfers.inUse() != 0 {
		t.Errorf("%d bytes were not given back", s.transfers.inUse())
	}
}

// Moves and jobs have longer timeouts than other requests.
func TestRouteTimeouts(t *testing.T) {
	s, _ := newServer(t, nil)
	for name, want := range map[string]time.Duration{"spreadRegisters": FileTimeout, "addNode": FileTimeout, "revive": FileTimeout, "runJob": 10 * time.Second, "addJob": 30 * time.Second, "readRegister": 0} {
		i := slices.IndexFunc(s.routes, func(rt Route) bool { return rt.Name == name })
		if s.routes[i].Timeout != want {
			t.Errorf("%s waits %v", name, s.routes[i].Timeout)
		}
	}
}

// A body that stops or is too long by its Content-Length is refused before anything is done.
func TestSlowAndLongWrites(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		v := listenVirtual(t, func(c *Config) { c.Limits.Stall = 500 * time.Millisecond })
		for request, want := range map[string]string{
			"POST /write HTTP/1.1\r\nHost: localhost\r\nContent-Length: 30\r\n\r\n{\"addr\":1,":                             " 408 ",
			"POST /write HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n{\"a\r\n":                    " 408 ",
			"POST /write HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9223372036854775807\r\n\r\n{":                       " 413 ",
			"PUT /v1/jobs/m HTTP/1.1\r\nHost: localhost\r\nContent-Length: 16777217\r\n\r\nx":                               " 413 ",
			"PUT /v1/jobs/m HTTP/1.1\r\nHost: localhost\r\nContent-Length: 16777216\r\n\r\nx":                               " 408 ",
			"POST /v1/jobs HTTP/1.1\r\nHost: localhost\r\nContent-Length: 200000\r\n\r\n{":                                  " 413 ",
			"POST /write HTTP/1.1\r\nHost: localhost\r\nOrigin: http://evil\r\nContent-Length: 22\r\n\r\n{\"addr\":1,\"val": " 403 ",
		} {
			if line := statusLine(v.dial(t), request); !strings.Contains(line, want) {
				t.Errorf("%.90q: %q; want%s", request, line, want)
			}
		}
		if len(v.heap.registers)+len(v.heap.modules) != 0 {
			t.Errorf("%d registers, %d modules", len(v.heap.registers), len(v.heap.modules))
		}
	})
}

// A client that disconnects cancels its request.
func TestHangingUpEndsARead(t *testing.T) {
	s, h, address := listen(t, nil)
	h.held = make(chan struct{})
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(c, "GET /read/1?timeout=30s HTTP/1.1\r\nHost: localhost\r\n\r\n")
	<-h.held
	c.Close()
	s.gate.close() // returns when the handler has
	if _, err := http.ReadResponse(bufio.NewReader(c), nil); err == nil {
		t.Error("an answer came on a closed connection")
	}
}

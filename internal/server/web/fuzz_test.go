package web

import (
	"cmp"
	"encoding/json"
	"testing"

	saved "dmalloc/internal/core/text"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// Any body results in success or a client error, and every accepted body is also valid for encoding/json.
func FuzzBodies(f *testing.F) {
	for _, body := range []string{`{"size":100}`, `{"old":1,"new":"0x2"}`, `{"delta":"-1"}`, `{}`, `[`, "\ufeff{\"size\":1}", "{\x00}\x00", `{"size":1,"size":2}`, `{"size":1e3}`, "\xff", `{"\u0073ize":1}`,
		`{"addr":1,"value":"\ud83d\ude00"}`, `{"addr":"0x1","data":"AA=="}`, `{"addr":1,"value":"\udc00"}`, `{"nodes":[0,1]}`,
		`{"job":"sum","addresses":[1,"reg:2",{}],"args":{"a":["]"]}}`} {
		f.Add(body)
	}
	s, _ := newServer(f, nil)
	paths := []string{"/v1/malloc", "/v1/memory/" + first + "/cas", "/v1/memory/" + first + "/add", "/write", "/v1/jobs", "/v1/register-members", "/v1/nodes/2/kill"}
	methods := map[string]string{"/v1/register-members": "PUT"}
	f.Fuzz(func(t *testing.T, body string) {
		for _, path := range paths {
			w := ask(s, cmp.Or(methods[path], "POST"), path, body)
			switch w.Code {
			case 200, 201:
				text, _ := saved.Decode([]byte(body)) // an undecodable body is not valid JSON either
				if path != paths[6] && !json.Valid(text) {
					t.Errorf("%s takes %q", path, body)
				}
			case 400, 404, 413, 422, 507:
				refusal(t, w)
			default:
				t.Errorf("%s %q: %d %s", path, body, w.Code, w.Body)
			}
		}
	})
}

// Any request line results in a route's response or a JSON error, and never in 500.
func FuzzRequests(f *testing.F) {
	f.Add("GET", "/v1/memory/"+first, "size=1", "127.0.0.1", "")
	f.Add("DELETE", "/v1/allocations/0x", "timeout=1ns", "[::1]:1", "http://[::1]:1")
	f.Add("HEAD", "/v1/allocations", "limit=1&company=1&node=0&state=part&from=9", "x", "null")
	s, _ := newServer(f, nil)
	f.Fuzz(func(t *testing.T, method, path, query, host, origin string) {
		headers := []string{"Host: " + host}
		if origin != "" {
			headers = append(headers, "Origin: "+origin)
		}
		w := ask(s, method, path+"?"+query, "", headers...)
		if w.Code >= 500 {
			t.Errorf("%q?%q: %d %s", path, query, w.Code, w.Body)
		}
		if w.Code >= 400 {
			refusal(t, w)
		}
	})
}

// A filter that matches nothing stops at the scan limit, and returns where to continue.
func TestScanIsBounded(t *testing.T) {
	s, h := newServer(t, nil)
	for i := range maxScan + 5 {
		a := message.Addr(message.HeapBase + message.PageSize*(i+10))
		h.all = append(h.all, message.Allocation{Address: a, Size: 1, State: message.Allocated})
	}
	var p struct {
		Allocations []message.Allocation
		Next        *message.Addr
	}
	if err := json.Unmarshal(ask(s, "GET", "/v1/allocations?state=part", "").Body.Bytes(), &p); err != nil {
		t.Fatal(err)
	}
	if p.Next == nil || *p.Next != h.all[maxScan].Address {
		t.Errorf("next is %v; want %v", p.Next, h.all[maxScan].Address)
	}
}

// If both parsers accept an object, this one agrees with encoding/json.
func FuzzObject(f *testing.F) {
	f.Add([]byte(`{"old":1,"new":2}`))
	f.Add([]byte(`{"new":0,"old":18446744073709551615}`))
	fields := []input.Field{{Name: "old", Kind: input.Word, Required: true}, {Name: "new", Kind: input.Word, Required: true}}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := parseObject(b, fields)
		if err != nil {
			if message.CodeOf(err) != message.InvalidArgument {
				t.Errorf("%q: %v", b, err)
			}
			return
		}
		var plain struct{ Old, New *uint64 }
		if json.Unmarshal(b, &plain) == nil && (*plain.Old != got["old"] || *plain.New != got["new"]) {
			t.Errorf("%q: %v", b, got)
		}
	})
}

// parseObject reads a JSON object of which each field is a number.
func parseObject(b []byte, fields []input.Field) (map[string]uint64, error) {
	got, err := input.ParseMembers(b, fields)
	if err != nil {
		return nil, err
	}
	out := make(map[string]uint64, len(fields))
	for i := range fields {
		if out[fields[i].Name], err = fields[i].Uint(got); err != nil {
			return nil, err
		}
	}
	return out, nil
}

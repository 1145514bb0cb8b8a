//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// Every way into a table keeps a value exactly or refuses it: TABLE7.
func TestTablesKeepValuesExactly(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "1", "--timeout", "1m")
	a := apiOf(l)
	conn, err := client.DialWith(t.Context(), l.do("nodes").Nodes[0].Address, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	heap := conn.Heap
	l.do("kv table t text any")

	overHTTP := func(method, path, body string) (refusal string) {
		var x answer
		_, text := a.send(method, path, body)
		_ = json.Unmarshal([]byte(text), &x)
		return x.Error.Message
	}
	ways := map[string]func(value string) (refusal string){
		"shell": func(v string) string { return l.do("kv put t k %s", v).Error.Message },
		"shell, in a transaction": func(v string) string {
			l.do("begin")
			defer l.do("commit")
			return l.do("kv put t k %s", v).Error.Message
		},
		"HTTP": func(v string) string { return overHTTP("PUT", "/v1/tables/t/k", v) },
		"HTTP, in a transaction": func(v string) string {
			return overHTTP("POST", "/v1/transactions", `{"do":[{"put":{"table":"t","key":"k","value":`+v+`}}]}`)
		},
		"Go": func(v string) string {
			if _, err := heap.TablePut(t.Context(), "t", "k", []byte(v), client.AnyVersion); err != nil {
				return err.Error()
			}
			return ""
		},
	}
	for way, put := range ways {
		for value, refusal := range map[string]string{
			`{"id":12345678901234567890}`: "", `[0.1,9007199254740993,"😀"]`: "", `[98765432109876543210]`: "would round it", `1e-400`: "would round it to 0",
			`1e400`: "out of range", `["\ud800"]`: "surrogate", "[\"\xff\"]": "UTF-8", `{"a":1,"a":2}`: "twice",
		} {
			a.must("PUT", "/v1/tables/t/k", "0")
			said, want := put(value), value
			if refusal != "" {
				want = "0"
			}
			if got := a.must("GET", "/v1/tables/t/k", ""); strings.TrimSpace(got) != want || !strings.Contains(said, refusal) {
				t.Errorf("%s: %q reads back as %s after %q", way, value, got, said)
			}
		}
	}

	l.do("kv table pairs a:text,b:int int")
	for _, x := range [][4]string{
		{"PUT", "/v1/tables/t/%ff", "1", "UTF-8"}, {"PUT", "/v1/tables/pairs/%5B%22%5Cud800%22,1%5D", "1", "surrogate pair"},
		{"PUT", "/v1/tables/pairs/a,12345678901234567890", "1", "is not an integer"},
		{"POST", "/write", `{"addr":1,"value":"\ud800"}`, "unpaired surrogate"}, {"POST", "/write", `{"addr":1,"value":"a","value":"b"}`, "duplicate field"},
		{"POST", "/write", `{"addr":98765432109876543210,"value":"a"}`, "must be an integer"},
		{"PUT", "/v1/tables/u", `{"keys":"text","type":{"a??":"int"}}`, "cannot end in ?"},
	} {
		if text := a.refusal(x[0], x[1], x[2]); !strings.Contains(text, x[3]) {
			t.Errorf("%q: %s", x, text)
		}
	}
	if x := l.do(`kv table u text {"\ud800":"int"}`); !strings.Contains(x.Error.Message, "surrogate pair") {
		t.Errorf("a field name with half a surrogate pair: %v", x.Error)
	}

	times, now := client.TableOf[string, time.Time](heap, "t"), time.Unix(1700000000, 123456789)
	if err := times.Put(t.Context(), "k", now); err != nil {
		t.Fatal(err)
	}
	if got, err := times.Get(t.Context(), "k"); err != nil || !got.Equal(now) {
		t.Errorf("%v reads back as %v, %v", now, got, err)
	}
	l.do("kv table numbered int int")
	l.do("kv put numbered 300 1")
	var last error
	for _, last = range client.TableOf[uint8, int](heap, "numbered").Keys(t.Context(), 0) {
	}
	if message.CodeOf(last) != message.InvalidArgument {
		t.Errorf("the key 300 as a uint8: %v", last)
	}
}

// Any prefix of a content key finds its value, unless another key has it too.
func TestContentKeyPrefixes(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "1", "--timeout", "1m")
	a := apiOf(l)
	l.do("kv table c content int")
	keys, sharing := make([]string, 40), map[string]int{}
	for i := range keys {
		var row client.TableRow
		if err := json.Unmarshal([]byte(a.must("POST", "/v1/tables/c", fmt.Sprint(i))), &row); err != nil {
			t.Fatal(err)
		}
		keys[i] = row.Key
		for n := range row.Key {
			sharing[row.Key[:n+1]]++
		}
	}
	for i, key := range keys {
		for _, prefix := range []string{key[:1], key[:2], key[:3], key[:63]} {
			x := l.do("kv get c %s", strings.ToUpper(prefix))
			if sharing[prefix] > 1 && x.Error.Code != "invalid_argument" || sharing[prefix] == 1 && !strings.Contains(l.out.Text(), fmt.Sprintf(`"value":%d,`, i)) {
				t.Errorf("%s begins %d keys: %s", prefix, sharing[prefix], l.out.Text())
			}
		}
	}
}

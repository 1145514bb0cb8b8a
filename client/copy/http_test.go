package copy

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
)

// describeStream returns the events of a stream as text.
func describeStream(r io.Reader) (all []string, err error) {
	err = readEvents(r, func() {}, func(e client.DocumentEvent) error {
		text := fmt.Sprintf("%s %q %d from %d %s %q fresh %t since %d", e.Kind, e.Name, e.Rev, e.From, e.Hash, e.Edits, e.Fresh, e.SinceMS)
		if e.Document != nil {
			text += " " + string(e.Document.AppendJSON(nil, false))
		}
		all = append(all, text+" "+string(document.AppendChanges(nil, e.Changes)))
		return nil
	})
	return all, err
}

const story = `: alive, 1

event: document
id: 7
data: {"name":"todo/a","rev":"7","hash":"12","fresh":true,"document":{"_id":"a","entries":[{"_id":"x","_sig":"1","text":"milk"}]},"edits":["e"]}

event: changes
data: {"name":"todo/a","rev":"8","hash":"13","from":"7","changes":[["-","x"],["+",0,{"_id":"y","_sig":"2"}]]}

event: gone
data: {"name":"todo/b","rev":"9"}

event: state
data: {"fresh":false,
data: "since_ms":812}

`

func TestEvents(t *testing.T) {
	want, err := describeStream(strings.NewReader(story))
	if err != nil || len(want) != 4 || !strings.Contains(want[0], `"milk"`) || !strings.Contains(want[1], "from 7") || !strings.HasPrefix(want[3], "state") || !strings.Contains(want[3], "since 812") {
		t.Fatalf("%q: %v", want, err)
	}
	for _, same := range []string{"\ufeff" + story, strings.ReplaceAll(story, "\n", "\r\n"), strings.ReplaceAll(story, "\n", "\r"), strings.ReplaceAll(story, ": ", ":"), story + "event: gone\ndata: {"} {
		if got, err := describeStream(strings.NewReader(same)); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%.40q: %q, %v", same, got, err)
		}
	}
	for _, wrong := range []string{"event: gone\ndata: {\n\n", "event: gone\ndata: {\"rev\":7}\n\n", "data:" + strings.Repeat("x", maxEventSize), strings.Repeat("data:"+strings.Repeat("x", maxEventSize/8)+"\n", 9)} {
		if got, err := describeStream(strings.NewReader(wrong)); err == nil || len(got) > 0 {
			t.Errorf("%.40q is read as %q", wrong, got)
		}
	}
}

// The limits of documents apply while an event is parsed, so that an upstream cannot make a copy hold more.
func TestEventsPastTheLimits(t *testing.T) {
	for _, data := range []string{
		`{"document":{"entries":[{}` + strings.Repeat(",{}", document.MaxEntries) + `]}}`,
		`{"changes":[["-","x"]` + strings.Repeat(`,["-","x"]`, document.MaxChangeList) + `]}`,
	} {
		if _, err := describeStream(strings.NewReader("event: document\ndata: " + data + "\n\n")); err == nil || !strings.Contains(err.Error(), "exceeds the limit") {
			t.Errorf("%.40s: %v", data, err)
		}
	}
}

// Characters that end a line elsewhere are data in an event stream.
func TestEventsKeepUnicodeLineSeparators(t *testing.T) {
	const text = "a\u2028b\u2029c\u0085d\ufeffe\u00a0😀"
	got, err := describeStream(iotest.OneByteReader(strings.NewReader(strings.Replace(story, "milk", text, 1))))
	if err != nil || len(got) != 4 || !strings.Contains(got[0], `"`+text+`"`) {
		t.Errorf("%q, %v", got, err)
	}
}

// The client leaves an isolated node for the next one, but does not switch back immediately if that one is isolated too.
func TestCutOffNode(t *testing.T) {
	var asked []string
	var nodes []string
	for _, name := range []string{"a", "b"} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked = append(asked, name)
			_, _ = io.WriteString(w, "event: state\ndata: {\"fresh\":false,\"since_ms\":3000}\n\n")
		}))
		defer s.Close()
		nodes = append(nodes, s.URL)
	}
	w, told := HTTP(nodes, ""), 0
	for range 4 {
		if err := w.WatchDocuments(t.Context(), []client.Seen{{Name: "todo/a"}}, func(client.DocumentEvent) error { told++; return nil }); err == nil {
			t.Fatal("a stream has no end")
		}
	}
	if fmt.Sprint(asked) != "[a b a a]" || told != 2 {
		t.Errorf("asked %v, got %d events", asked, told)
	}
}

// A stream yields the same events however it is split into reads, and whatever its line endings are.
func FuzzEvents(f *testing.F) {
	f.Add([]byte(story))
	f.Add([]byte("\ufeffevent:gone\r\ndata\r\ndata: null\r\n\r\n\n"))
	f.Add([]byte("event: changes\ndata: {\"changes\":[[\">\",-1,\"\"]],\"from\":\"18446744073709551616\"}\n\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		want, err := describeStream(bytes.NewReader(b))
		same := func(how string, r io.Reader) {
			if got, err2 := describeStream(r); fmt.Sprint(got) != fmt.Sprint(want) || (err == nil) != (err2 == nil) {
				t.Fatalf("%s it is %q, %v, and not %q, %v", how, got, err2, want, err)
			}
		}
		same("byte by byte", iotest.OneByteReader(bytes.NewReader(b)))
		if !bytes.Contains(b, []byte("\r")) {
			same("with CRLF", bytes.NewReader(bytes.ReplaceAll(b, []byte("\n"), []byte("\r\n"))))
			same("with CR", iotest.HalfReader(bytes.NewReader(bytes.ReplaceAll(b, []byte("\n"), []byte("\r")))))
		}
	})
}

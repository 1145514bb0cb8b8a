package job

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

const maxStderr = 4 << 10 // bytes of a module's complaints that are kept: the last

// asResult is JSON as it is, and any other text as a JSON string. Nothing is null.
func asResult(b []byte) (json.RawMessage, error) {
	b = bytes.TrimSpace(b)
	if len(b) == 0 {
		return json.RawMessage("null"), nil
	}
	if !json.Valid(b) {
		b, _ = json.Marshal(strings.ToValidUTF8(string(b), "\uFFFD")) // a string always encodes
	}
	if len(b) > message.MaxJobResult {
		return nil, resultTooLarge()
	}
	return append(json.RawMessage(nil), b...), nil
}

func resultTooLarge() error {
	return message.Errorf(message.JobFailed, "the result is larger than the limit of %s; make the job write large results to registers or to the heap",
		message.SizeText(message.MaxJobResult))
}

// stdout keeps what a module prints, and ends the job if that is too much.
type stdout struct {
	bytes.Buffer
	cancel func(error)
}

func (w *stdout) Write(p []byte) (int, error) {
	if w.Len()+len(p) > message.MaxJobResult {
		err := resultTooLarge()
		w.cancel(err)
		return 0, err
	}
	return w.Buffer.Write(p)
}

// tail keeps the last bytes of what is written to it.
type tailBuffer struct{ b []byte }

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.b = append(t.b, p[max(0, len(p)-maxStderr):]...)
	if over := len(t.b) - maxStderr; over > 0 {
		t.b = append(t.b[:0], t.b[over:]...)
	}
	return len(p), nil
}

// String is what is kept, at most most bytes of it, without half a character at its start.
func (t *tailBuffer) String(limit int) string {
	b := t.b[max(0, len(t.b)-limit):]
	for len(b) > 0 && !utf8.RuneStart(b[0]) {
		b = b[1:]
	}
	return strings.TrimSpace(strings.ToValidUTF8(string(b), "\uFFFD"))
}

// cut shortens a text to most bytes and says so.
func truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return s[:limit] + "…"
}

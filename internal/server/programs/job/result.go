package job

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

const maxStderr = 4 << 10 // only this much of the end of a module's standard error is kept

// asResult converts a job's output to JSON. Valid JSON is kept, other text becomes a JSON string, and empty output becomes null.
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

// stdout collects a module's standard output, and cancels the job if it exceeds message.MaxJobResult.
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

// tailBuffer keeps the last maxStderr bytes written to it.
type tailBuffer struct{ b []byte }

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.b = append(t.b, p[max(0, len(p)-maxStderr):]...)
	if over := len(t.b) - maxStderr; over > 0 {
		t.b = append(t.b[:0], t.b[over:]...)
	}
	return len(p), nil
}

// String returns at most the last limit bytes, starting at a character boundary.
func (t *tailBuffer) String(limit int) string {
	b := t.b[max(0, len(t.b)-limit):]
	for len(b) > 0 && !utf8.RuneStart(b[0]) {
		b = b[1:]
	}
	return strings.TrimSpace(strings.ToValidUTF8(string(b), "\uFFFD"))
}

// truncate cuts s to at most limit bytes, and appends an ellipsis if it removed anything.
func truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return s[:limit] + "…"
}

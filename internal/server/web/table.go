package web

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// Keys is the part of a Heap that is about tables of keys with values.
type Keys interface {
	MakeTable(ctx context.Context, t message.Table) (message.Table, error)
	DropTable(ctx context.Context, name string) error
	Tables(ctx context.Context) ([]message.Table, error)
	TableList(ctx context.Context, table, from string, most int) (rows []client.TableRow, next string, err error)
	// TableLoad puts a value as a file has it. Its key is empty where that follows from the content.
	TableLoad(ctx context.Context, table, key string, from io.Reader, when uint64) (client.TableRow, error)
	// TableSend calls begin before it writes the value.
	TableSend(ctx context.Context, table, key string, begin func(client.TableRow), w io.Writer) (client.TableRow, error)
	TableRemove(ctx context.Context, table, key string, when uint64) error
}

type tableList struct {
	Tables []message.Table `json:"tables"`
}

// tablePage is a part of a table's keys. Next is where to go on, and empty at the end.
type tablePage struct {
	Keys []client.TableRow `json:"keys"`
	Next string            `json:"next"`
}

func (c *call) tables() error {
	ctx, cancel := c.context()
	defer cancel()
	all, err := c.s.cfg.Heap.Tables(ctx)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, tableList{list(all)})
}

func (c *call) makeTable() error {
	got, release, err := c.members()
	if err != nil {
		return err
	}
	defer release()
	t := message.Table{Name: c.vars[0], Types: []json.RawMessage{append(json.RawMessage{}, got["type"]...)}}
	keys, err := c.route.body[0].string(got)
	if err != nil {
		return err
	}
	t.Key = string(keys)
	heap, err := c.heap(t.Key, string(t.Types[0]))
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if t, err = heap.MakeTable(ctx, t); err != nil {
		return err
	}
	return c.json(http.StatusOK, t)
}

func (c *call) dropTable() error {
	if _, err := c.object(); err != nil {
		return err
	}
	heap, err := c.heap()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := heap.DropTable(ctx, c.vars[0]); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}

func (c *call) listKeys() error {
	most, err := c.number("limit", 100, 1, 1000)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	rows, next, err := c.s.cfg.Heap.TableList(ctx, c.vars[0], c.query.Get("from"), int(most))
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, tablePage{list(rows), next})
}

// The ETag of a value is its version.
func etag(version uint64) string { return `"` + strconv.FormatUint(version, 10) + `"` }

// valueWriter sends the header with the first bytes, or at the end if there are none.
type valueWriter struct {
	c   *call
	row client.TableRow
}

func (w *valueWriter) begin(row client.TableRow) { w.row = row }

func (w *valueWriter) header() {
	h := w.c.answer.Header()
	h.Set("ETag", etag(w.row.Version))
	if h.Set("Content-Type", "application/json"); w.row.Bytes != nil {
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Content-Length", strconv.FormatUint(w.row.Size, 10))
	}
}

func (w *valueWriter) Write(p []byte) (int, error) {
	if w.c.answer.status == 0 {
		if w.header(); w.row.Bytes == nil { // it comes at once
			w.c.answer.Header().Set("Content-Length", strconv.Itoa(len(p)))
		}
	}
	if w.c.r.Method == http.MethodHead {
		return len(p), nil
	}
	return w.c.answer.Write(p)
}

// errKnown ends the reading of a value that the client has.
type errKnown struct{ status int }

func (errKnown) Error() string { return "the condition of the request says not to send the value" }

func (c *call) getValue() error {
	release, err := c.slot(message.MaxData)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := c.context()
	defer cancel()
	w := &valueWriter{c: c}
	match, none := c.r.Header.Get("If-Match"), c.r.Header.Get("If-None-Match")
	var skip *errKnown
	_, err = c.s.cfg.Heap.TableSend(ctx, c.vars[0], c.vars[1], func(row client.TableRow) {
		w.begin(row)
		switch {
		case match != "" && !matches(match, row.Version):
			skip = &errKnown{http.StatusPreconditionFailed}
		case none != "" && matches(none, row.Version):
			skip = &errKnown{http.StatusNotModified}
		}
	}, writerFunc(func(p []byte) (int, error) {
		if skip != nil {
			return 0, *skip
		}
		return w.Write(p)
	}))
	switch {
	case skip != nil && skip.status == http.StatusNotModified:
		c.answer.Header().Set("ETag", etag(w.row.Version))
		c.answer.WriteHeader(http.StatusNotModified)
		return nil
	case skip != nil:
		return &failure{skip.status, conflict, "the value has the ETag " + etag(w.row.Version) + ", and the request says " + header("If-Match", match)}
	case err != nil:
		return err
	}
	if c.answer.status == 0 { // an empty value, or HEAD
		w.header()
		c.answer.WriteHeader(http.StatusOK)
	}
	return nil
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// matches says whether a version is among the ETags of a header.
func matches(header string, version uint64) bool {
	for tag := range strings.SplitSeq(header, ",") {
		if tag = strings.TrimSpace(tag); tag == "*" || tag == etag(version) {
			return true
		}
	}
	return false
}

// expected is the version that a change relies on, by the headers of its request.
func (c *call) expected(ctx context.Context) (uint64, error) {
	match, none := c.r.Header.Get("If-Match"), c.r.Header.Get("If-None-Match")
	switch {
	case match == "" && none == "":
		return client.AnyVersion, nil
	case match == "" && strings.TrimSpace(none) == "*":
		return client.NoVersion, nil
	case match == "" || none != "":
		return 0, message.Errorf(message.InvalidArgument, "a change takes If-Match with an ETag, or If-None-Match: *; nothing was done")
	case strings.TrimSpace(match) == "*":
		row, err := c.s.cfg.Heap.TableSend(ctx, c.vars[0], c.vars[1], func(client.TableRow) {}, io.Discard)
		if message.CodeOf(err) == message.Missing && c.keyed != nil { // the first attempt may have found it: the company knows
			return never, nil
		}
		if message.CodeOf(err) == message.Missing {
			return 0, message.Errorf(message.Conflict, "the key is not there, and the request says If-Match: *; nothing was done")
		}
		return row.Version, err
	}
	text := strings.Trim(strings.TrimSpace(match), `"`)
	version, err := strconv.ParseUint(text, 10, 64)
	if err != nil || version == client.NoVersion || version == client.AnyVersion {
		return 0, &failure{http.StatusPreconditionFailed, conflict, header("If-Match", match) + ` is not one ETag as this node gives them, such as "812"; nothing was done`}
	}
	return version, nil
}

// putValue is PUT with a key, and POST where the key follows from the content.
func (c *call) putValue() error {
	if c.r.ContentLength > mostFile {
		return tooLarge(mostFile)
	}
	key, status := "", http.StatusCreated
	if len(c.vars) > 1 {
		key, status = c.vars[1], http.StatusOK
	}
	release, err := c.slot(2 * message.MaxData)
	if err != nil {
		return err
	}
	defer release()
	heap, err := c.heap(c.conditions())
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	when := uint64(client.AnyVersion)
	if key != "" {
		if when, err = c.expected(ctx); err != nil {
			return err
		}
	}
	body := &fileReader{upload: c.upload(mostFile)}
	row, err := heap.TableLoad(ctx, c.vars[0], key, body, when)
	if body.err != nil {
		return body.err
	}
	if err != nil {
		return err
	}
	c.answer.Header().Set("ETag", etag(row.Version))
	return c.json(status, row)
}

func (c *call) removeKey() error {
	if _, err := c.object(); err != nil {
		return err
	}
	heap, err := c.heap(c.conditions())
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	when, err := c.expected(ctx)
	if err != nil {
		return err
	}
	if err := heap.TableRemove(ctx, c.vars[0], c.vars[1], when); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}

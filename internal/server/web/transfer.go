package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"dmalloc/client"
	"dmalloc/client/transfer"
	"dmalloc/message"
)

// Transfers is the part of a Heap that imports and exports tables and namespaces.
type Transfers interface {
	ExportTable(ctx context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error)
	ImportTable(ctx context.Context, name string, r io.Reader, o client.ImportOptions) (client.Imported, error)
}

const (
	// maxImport limits the body of an import, which the node keeps in a temporary file.
	maxImport = 4 << 30
	// transferMemory is about what an import or export holds: the buffer of its sort, and its batches.
	transferMemory = 12 << 20
)

// errTruncated marks a failure in a response without a Content-Length. Only an aborted connection tells the client about it.
var errTruncated = errors.New("the response is incomplete")

func transferRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/export/{name}", name: "exportTable", scope: scopeFull, role: message.ReadOnly,
			about:  "export a table or a namespace as of one instant, in key order. If the export fails after it has begun, the connection is aborted",
			query:  []param{{"format", "csv (the default for a table) or jsonl"}, {"snapshot", "export from this snapshot: its ID, a prefix of it, or last"}},
			status: http.StatusOK, contentType: "*/*", codes: []message.Code{message.Missing, message.Unsupported}, timeout: fileTimeout, handler: handleRaw((*call).exportTable)},
		{method: "POST", path: "/v1/import/{name}", name: "importTable", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, rawBody: true,
			about: "import the CSV or JSON Lines in the body into a table or a namespace. Nothing is written unless the whole body is valid",
			query: []param{{"create", "true creates a missing table, with types that fit the body"}, {"key", "the columns that hold the key, separated by commas"},
				{"decimal", "the decimal mark of numbers in CSV: point or comma"}, {"encoding", "the encoding of a body that is not Unicode, such as windows-1252"}},
			status: http.StatusOK, response: client.Imported{}, codes: []message.Code{message.Missing, message.OutOfMemory, message.Unsupported}, timeout: fileTimeout, handler: handleRaw((*call).importTable)},
	}
}

// errHeadersOnly ends the export for a HEAD request.
var errHeadersOnly = errors.New("the body is not needed")

func (c *call) exportTable() error {
	if err := c.reserve(transferMemory); err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if c.query.Has("snapshot") {
		past, err := c.openSnapshot(ctx, c.query.Get("snapshot"))
		if err != nil {
			return err
		}
		ctx = client.WithPast(ctx, past)
	}
	o := client.ExportOptions{Format: c.query.Get("format"), Timeout: 2 * defaultTimeout, Begin: func(format string) {
		kind := "text/csv; charset=utf-8"
		if format == transfer.JSONLines {
			kind = "application/x-ndjson"
		}
		c.w.Header().Set("Content-Type", kind)
		c.w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s.%s"`, c.vars[0], format))
		c.w.WriteHeader(http.StatusOK)
	}}
	_, err := heapOf[Heap](c).ExportTable(ctx, c.vars[0], writerFunc(func(p []byte) (int, error) {
		if c.r.Method == http.MethodHead {
			return 0, errHeadersOnly
		}
		return c.w.Write(p)
	}), o)
	switch {
	case errors.Is(err, errHeadersOnly):
		return nil
	case err != nil && c.w.status != 0:
		return errors.Join(err, errTruncated)
	}
	return err
}

// openSnapshot opens a snapshot for as long as ctx lasts.
func (c *call) openSnapshot(ctx context.Context, id string) (*client.Past, error) {
	lookup, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	x, err := heapOf[Heap](c).FindSnapshot(lookup, id)
	if err != nil {
		return nil, err
	}
	return heapOf[Heap](c).Past(ctx, x.ID)
}

var parameterNames = strings.NewReplacer(`the option "key"`, "the parameter key", `the option "create"`, "the parameter create=true",
	`the option "decimal"`, "the parameter decimal", `the option "encoding"`, "the parameter encoding")

func (c *call) importTable() (err error) {
	if c.r.ContentLength > maxImport {
		return tooLarge(maxImport)
	}
	if strings.HasPrefix(c.r.Header.Get("Content-Type"), "multipart/") {
		return message.Errorf(message.InvalidArgument, "the body is a multipart form; send the file itself, as curl does with --data-binary @FILE")
	}
	o := client.ImportOptions{Decimal: c.query.Get("decimal"), Encoding: c.query.Get("encoding"), Timeout: 2 * defaultTimeout}
	if o.Create, err = c.boolean("create"); err != nil {
		return err
	}
	if c.query.Has("key") {
		o.Key = strings.Split(c.query.Get("key"), ",")
	}
	heap, err := bind[Heap](c, o.Create, o.Key, o.Decimal, o.Encoding)
	if err != nil {
		return err
	}
	body := &fileReader{upload: c.upload(maxImport)}
	lines := lineCheck{form: strings.HasPrefix(strings.ToLower(c.r.Header.Get("Content-Type")), "application/x-www-form-urlencoded")}
	ctx, cancel := c.context()
	defer cancel()
	// The upload goes to a file, so the memory is needed only when it has ended. A slow sender then holds none.
	x, err := heap.ImportTable(ctx, c.vars[0], readerFunc(func(p []byte) (int, error) {
		n, err := body.Read(p)
		lines.add(p[:n])
		if errors.Is(err, io.EOF) {
			if body.err = lines.end(); body.err == nil {
				body.err = c.reserve(transferMemory)
			}
			if body.err != nil {
				err = body.err
			}
		}
		return n, err
	}), o)
	switch {
	case body.err != nil:
		return body.err
	case err != nil && lines.joined && message.CodeOf(err) == message.InvalidArgument:
		return message.Errorf(message.InvalidArgument, "%s; %s", parameterNames.Replace(err.Error()), joinedLines)
	case err != nil:
		return message.Errorf(message.CodeOf(err), "%s", parameterNames.Replace(err.Error()))
	}
	return c.writeJSON(http.StatusOK, x)
}

const joinedLines = "the body has no line end; `curl -d` removes line ends, so send a file with `--data-binary @FILE`"

// lineCheck detects a file whose lines `curl -d` has joined. The content type alone proves nothing, because --data-binary sends
// the same one.
type lineCheck struct {
	form    bool // the body is labeled as a form
	lineEnd bool
	first   byte // the first printable ASCII character, which follows any byte-order mark
	joined  bool // the whole body has been read, and is suspect
}

func (l *lineCheck) add(p []byte) {
	if !l.form || l.lineEnd {
		return
	}
	l.lineEnd = bytes.ContainsAny(p, "\r\n")
	for i := 0; l.first == 0 && i < len(p); i++ {
		if p[i] > ' ' && p[i] <= '~' {
			l.first = p[i]
		}
	}
}

// end refuses joined CSV, which would pass as a header without rows. It leaves JSON Lines to the import, because a single object
// is a valid file and joined objects are a syntax error.
func (l *lineCheck) end() error {
	if l.joined = l.first != 0 && !l.lineEnd; l.joined && l.first != '{' {
		return message.Errorf(message.InvalidArgument, "nothing was imported: %s", joinedLines)
	}
	return nil
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

package tables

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
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

const (
	// maxImport limits the body of an import, which the node keeps in a temporary file.
	maxImport = 4 << 30
	// transferMemory is about what an import or export holds: the buffer of its sort, and its batches.
	transferMemory = 12 << 20
)

func transferRoutes() []web.Route {
	return []web.Route{
		{
			Method: "GET",
			Path:   "/v1/export/{name}",
			Name:   "exportTable",
			About: "export a table or a namespace as of one instant, in key order. " +
				"If the export fails after it has begun, the connection is aborted",
			Scope: web.ScopeFull,
			Role:  message.ReadOnly,
			Query: []web.Param{
				{Name: "format", About: "csv (the default for a table) or jsonl"},
				{Name: "snapshot", About: "export from this snapshot: its ID, a prefix of it, or last"},
			},
			Status:      http.StatusOK,
			ContentType: "*/*",
			Codes:       []message.Code{message.Missing, message.OutOfMemory, message.Unsupported},
			Timeout:     web.FileTimeout,
			Handler:     web.HandleRaw(exportTable),
		},
		{
			Method: "POST",
			Path:   "/v1/import/{name}",
			Name:   "importTable",
			About: "import the CSV or JSON Lines in the body into a table or a namespace. " +
				"Nothing is written unless the whole body is valid",
			Scope: web.ScopeFull,
			Role:  message.ReadWrite,
			Keyed: true,
			Query: []web.Param{
				{Name: "create", About: "true creates a missing table, with types that fit the body"},
				{Name: "key", About: "the columns that hold the key, separated by commas, or @row for row numbers"},
				{Name: "delimiter", About: "what separates the cells of CSV: comma, semicolon, tab, pipe, space or a character"},
				{Name: "quote", About: "how cells are quoted: double, single, backslash, escape or none"},
				{Name: "header", About: "the number of the header's line, or none"},
				{Name: "comment", About: "the text with which comment lines begin, or none"},
				{Name: "null", About: "the cells that mean a missing value, separated by commas"},
				{Name: "expires", About: "the column that holds deadlines, or none"},
				{Name: "decimal", About: "the decimal mark of numbers in CSV: point or comma"},
				{Name: "encoding", About: "the encoding of a body that is not UTF-8, such as windows-1252"},
			},
			RawBody:  true,
			MaxBody:  maxImport,
			Status:   http.StatusOK,
			Response: client.Imported{},
			Codes:    []message.Code{message.Missing, message.OutOfMemory, message.Unsupported},
			Timeout:  web.FileTimeout,
			Handler:  web.HandleRaw(importTable),
		},
	}
}

// errHeadersOnly ends the export for a HEAD request.
var errHeadersOnly = errors.New("the body is not needed")

func exportTable(c *web.Call) error {
	if err := c.Reserve(transferMemory); err != nil {
		return err
	}

	ctx, cancel := c.Context()
	defer cancel()
	if c.Query.Has("snapshot") {
		past, err := openSnapshot(ctx, c, c.Query.Get("snapshot"))
		if err != nil {
			return err
		}
		ctx = client.WithPast(ctx, past) // reads under this context see the snapshot
	}

	// The export calls sendHeader once it has chosen the format, and then writes to body.
	sendHeader := func(format string) {
		contentType := "text/csv; charset=utf-8"
		if format == transfer.JSONLines {
			contentType = "application/x-ndjson"
		}
		c.W.Header().Set("Content-Type", contentType)
		c.W.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s.%s"`, c.Vars[0], format))
		c.W.WriteHeader(http.StatusOK)
	}
	body := writerFunc(func(p []byte) (int, error) {
		if c.R.Method == http.MethodHead {
			return 0, errHeadersOnly
		}
		return c.W.Write(p)
	})

	o := client.ExportOptions{Format: c.Query.Get("format"), Timeout: 2 * web.DefaultTimeout, Begin: sendHeader}
	_, err := c.Heap().ExportTable(ctx, c.Vars[0], body, o)
	if errors.Is(err, errHeadersOnly) {
		return nil
	}
	return err
}

// openSnapshot opens a snapshot for as long as ctx lasts.
func openSnapshot(ctx context.Context, c *web.Call, id string) (*client.Past, error) {
	lookup, cancel := context.WithTimeout(ctx, web.DefaultTimeout)
	defer cancel()
	x, err := c.Heap().FindSnapshot(lookup, id)
	if err != nil {
		return nil, err
	}
	return c.Heap().Past(ctx, x.ID)
}

// spellOptions rewrites an error or a note so that it refers to the options of an import as query parameters.
func spellOptions(text string) string {
	text = strings.ReplaceAll(text, `the option "create"`, "the parameter create=true")
	return tablefile.SpellOptions(text, "the parameter $1")
}

// importOptions reads the options of an import from the query.
func importOptions(c *web.Call) (o client.ImportOptions, err error) {
	o = client.ImportOptions{
		Decimal:   c.Query.Get("decimal"),
		Encoding:  c.Query.Get("encoding"),
		Expires:   c.Query.Get("expires"),
		Delimiter: c.Query.Get("delimiter"),
		Quote:     c.Query.Get("quote"),
		Header:    c.Query.Get("header"),
		Comment:   c.Query.Get("comment"),
		Timeout:   2 * web.DefaultTimeout,
	}
	if o.Create, err = c.Boolean("create"); err != nil {
		return o, err
	}
	if c.Query.Has("key") {
		o.Key = strings.Split(c.Query.Get("key"), ",")
	}
	if c.Query.Has("null") {
		o.Null = strings.Split(c.Query.Get("null"), ",")
	}
	return o, nil
}

func importTable(c *web.Call) error {
	o, err := importOptions(c)
	if err != nil {
		return err
	}

	// For compatibility, the newer options identify a keyed request only if it uses them. A retry may reach a node of an older
	// release, which must derive the same identity.
	identity := []any{o.Create, o.Key, o.Decimal, o.Encoding}
	newer := append([]string{o.Expires, o.Delimiter, o.Quote, o.Header, o.Comment}, o.Null...)
	if strings.Join(newer, "") != "" {
		identity = append(identity, newer)
	}
	heap, err := c.Bind(identity...)
	if err != nil {
		return err
	}

	// read passes the body on to the import, and checks on the way that curl has not removed its line ends (see lineCheck). It
	// leaves its own errors in body.Err, like those of the upload, and they take precedence over the import's error.
	body := &web.FileReader{Upload: c.Upload()}
	contentType := strings.ToLower(c.R.Header.Get("Content-Type"))
	lines := lineCheck{form: strings.HasPrefix(contentType, "application/x-www-form-urlencoded")}
	read := func(p []byte) (int, error) {
		n, err := body.Read(p)
		lines.add(p[:n])
		if !errors.Is(err, io.EOF) {
			return n, err
		}

		// The body has ended. The import has only copied it to a temporary file so far, and needs its memory from now on.
		// Reserving it this late means that a slow sender holds none.
		body.Err = lines.end()
		if body.Err == nil {
			body.Err = c.Reserve(transferMemory)
		}
		if body.Err != nil {
			return n, body.Err
		}
		return n, err
	}

	ctx, cancel := c.Context()
	defer cancel()
	imported, err := heap.ImportTable(ctx, c.Vars[0], upload{c.R.ContentLength, read}, o)
	switch {
	case body.Err != nil:
		return body.Err
	case err != nil && lines.joined && message.CodeOf(err) == message.InvalidArgument:
		return message.Errorf(message.InvalidArgument, "%s; %s", spellOptions(err.Error()), joinedLines)
	case err != nil:
		return message.Errorf(message.CodeOf(err), "%s", spellOptions(err.Error()))
	}

	for i, note := range imported.Notes {
		imported.Notes[i] = spellOptions(note)
	}
	return c.WriteJSON(http.StatusOK, imported)
}

const joinedLines = "the body has no line end; `curl -d` removes line ends, so send a file with `--data-binary @FILE`"

// lineCheck detects a file that was sent with `curl -d`, which removes all line ends. Such a body is labeled as a form and has
// no line end. The label alone proves nothing, because `curl --data-binary` sends the same content type.
type lineCheck struct {
	form    bool // the body is labeled as a form
	lineEnd bool // the body has a line end
	first   byte // the first printable ASCII character, which follows any byte-order mark
	joined  bool // set by end: the body is a form with text but no line end, so its lines have probably been joined
}

// add examines the next bytes of the body.
func (l *lineCheck) add(p []byte) {
	// If the first bytes show a file type that cannot be imported, which CheckSignature reports as an error, turn the check off.
	// The import has a better message for that.
	if l.first == 0 && tablefile.CheckSignature(p) != nil {
		l.form = false
	}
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
	l.joined = l.first != 0 && !l.lineEnd
	if l.joined && l.first != '{' {
		return message.Errorf(message.InvalidArgument, "nothing was imported: %s", joinedLines)
	}
	return nil
}

// upload is a body whose length is declared, unless it is negative.
type upload struct {
	length int64
	read   func(p []byte) (int, error)
}

func (u upload) Read(p []byte) (int, error) { return u.read(p) }

// Len lets an import refuse a body for which the node has no space, before it is sent.
func (u upload) Len() int { return int(u.length) }

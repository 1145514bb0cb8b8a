package tables

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

type tableList struct {
	Tables []message.PlacedTable `json:"tables"`
}

// timeLeftHeader has the milliseconds until the key of a value expires.
const timeLeftHeader = "Ms-Left"

var tableCodes = []message.Code{message.Missing, message.Unsupported}

var valueCodes = []message.Code{message.Missing, message.Conflict, message.OutOfMemory}

func tableRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/v1/tables",
			Name:    "listTables",
			About:   "list the key-value tables",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.Listing(web.HandleSimple(listTables)),
		},
		{
			Method:      "PUT",
			Path:        "/v1/tables/{name}",
			Name:        "makeTable",
			About:       "create a table, or extend its value type with optional fields",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Keyed:       true,
			RequestName: "CreateTableRequest",
			Body: []input.Field{
				{
					Name:     "keys",
					Kind:     input.Text,
					Required: true,
					Example:  `"text"`,
					About: "the key type: text, int, bytes, several columns such as name:text,revision:int, " +
						"or content (the SHA-256 of the value)",
				},
				{
					Name:     "type",
					Kind:     input.Any,
					Required: true,
					Example:  `"any"`,
					About:    "the value type, such as {\"balance\":\"int\",\"note\":\"text?\"}",
				},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Taken, message.Missing, message.OutOfMemory, message.Unsupported},
			Handler: web.Handle(decodeTable, makeTable),
		},
		{
			Method:   "GET",
			Path:     "/v1/tables/{name}",
			Name:     "listKeys",
			About:    "list the keys of a table in order, one page at a time, count them, or watch them",
			Scope:    web.ScopeFull,
			Role:     message.ReadOnly,
			Query:    listParams(),
			Status:   http.StatusOK,
			Response: tablePage{},
			Events:   &tableStreamSchema,
			Codes:    tableCodes,
			Handler:  web.HandleRaw(listOrWatchKeys),
		},
		removePrefixRoute(),
		{
			Method: "POST",
			Path:   "/v1/tables/{name}",
			Name:   "putContent",
			About: "store a value in a content-addressed table and return its key. " +
				"The body is raw bytes if the table's value type is bytes, and JSON otherwise",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Keyed:       true,
			RawBody:     true,
			MaxBody:     client.MaxContentSize,
			RequestName: "JSONValue",
			Status:      http.StatusCreated,
			Response:    client.TableRow{},
			Codes:       valueCodes,
			Timeout:     web.FileTimeout,
			Handler:     web.HandleRaw(putValue),
		},
		{
			Method:      "DELETE",
			Path:        "/v1/tables/{name}",
			Name:        "dropTable",
			About:       "delete a table and all its keys",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Destructive: true,
			Keyed:       true,
			Rejects:     map[string]error{"prefix": errDropWithPrefix},
			Status:      http.StatusNoContent,
			Codes:       []message.Code{message.Missing},
			Timeout:     web.MaxTimeout,
			Long:        true,
			Handler:     web.HandleAction(dropTable),
		},
		{
			Method: "GET",
			Path:   "/v1/tables/{name}/{key}",
			Name:   "getValue",
			About: "read a value: raw bytes if the table's value type is bytes, and JSON otherwise. " +
				"The ETag is the value's version. If the key expires, the Ms-Left header has the milliseconds that are left",
			Scope:        web.ScopeFull,
			Role:         message.ReadOnly,
			Versioned:    true,
			Status:       http.StatusOK,
			ContentType:  "*/*",
			ResponseName: "JSONValue",
			Codes:        []message.Code{message.Missing, message.Conflict},
			Timeout:      web.FileTimeout,
			Handler:      web.HandleRaw(getValue),
		},
		{
			Method: "PUT",
			Path:   "/v1/tables/{name}/{key}",
			Name:   "putValue",
			About: "set a key to the value in the body. With If-Match, the key must still have that version; " +
				"with If-None-Match: *, it must not exist",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Keyed:       true,
			Basis:       true,
			Versioned:   true,
			Query:       []web.Param{{Name: "ttl", About: input.TTLAbout}},
			RawBody:     true,
			MaxBody:     client.MaxContentSize,
			RequestName: "JSONValue",
			Status:      http.StatusOK,
			Response:    client.TableRow{},
			Codes:       append([]message.Code{message.Unsupported}, valueCodes...),
			Handler:     web.HandleRaw(putValue),
		},
		{
			Method:    "DELETE",
			Path:      "/v1/tables/{name}/{key}",
			Name:      "removeKey",
			About:     "delete a key. With If-Match, the key must still have that version",
			Scope:     web.ScopeFull,
			Role:      message.ReadWrite,
			Keyed:     true,
			Basis:     true,
			Versioned: true,
			Status:    http.StatusNoContent,
			Codes:     []message.Code{message.Missing, message.Conflict},
			Handler:   web.Handle(decodeRemove, removeKey),
		},
	}
}

func listTables(ctx context.Context, _ *web.Call, h web.Heap) (tableList, error) {
	all, err := h.Tables(ctx)
	return tableList{message.Placed(all)}, err
}

func decodeTable(d *web.Decoder) message.Table {
	valueType := slices.Clone(d.Fields()["type"])
	if string(valueType) == "null" {
		d.Invalidf(`"type" cannot be null; use "any" for a table that accepts all JSON values, or the string "null" for one that accepts only null`)
	}
	t := message.Table{Name: d.Vars[0], Key: d.Text("keys"), Types: []json.RawMessage{valueType}}
	d.BindKey(t.Key, web.JSONText(valueType))
	return t
}

func makeTable(ctx context.Context, _ *web.Call, h web.Heap, t message.Table) (message.Table, error) {
	return h.MakeTable(ctx, t)
}

func dropTable(ctx context.Context, c *web.Call, h web.Heap) error {
	return h.DropTable(ctx, c.Vars[0])
}

// etag returns the ETag of a value, which is its version in quotes.
func etag(version uint64) string { return `"` + strconv.FormatUint(version, 10) + `"` }

// versionOfTag is the inverse of etag. It returns web.ImpossibleVersion for a tag that no value has.
func versionOfTag(tag string) uint64 {
	version, err := strconv.ParseUint(strings.Trim(tag, `"`), 10, 64)
	reserved := version == client.NoVersion || version >= client.ExistingVersion // the client gives these other meanings
	if err != nil || reserved || etag(version) != tag {
		return web.ImpossibleVersion
	}
	return version
}

// valueResource describes a value for the evaluation of preconditions such as If-Match.
func valueResource(row client.TableRow) web.Resource {
	return web.Resource{Kind: "value", Version: row.Version, Tags: []string{etag(row.Version)}}
}

// errSkipValue stops TableSend when the value's bytes are not needed.
var errSkipValue = errors.New("the value is not needed")

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func getValue(c *web.Call) error {
	return c.WithMemory(func() (int, error) { return sendValue(c) })
}

// sendValue sends the value. If it cannot reserve the memory for that at once, it sends nothing and returns the amount as need.
// WithMemory then waits for that much, and calls sendValue again.
//
// TableSend first calls begin with the value's metadata, and then write for each piece of its bytes. write stops the transfer by
// returning errSkipValue. c.W.Status is 0 until the header of the response has been sent.
func sendValue(c *web.Call) (need int, err error) {
	ctx, cancel := c.Context()
	defer cancel()

	var (
		row       client.TableRow
		refused   error  // from the preconditions
		wantsBody = true // false once the response is known to have no body
	)
	begin := func(found client.TableRow) {
		row = found
		if row.LeftMS != 0 {
			c.W.Header().Set(timeLeftHeader, strconv.FormatUint(row.LeftMS, 10))
		}
		wantsBody, refused = c.ReadAllowed(valueResource(row)) // if a precondition fails, it sends 304 or returns the refusal
	}
	write := func(p []byte) (int, error) {
		if !wantsBody {
			return 0, errSkipValue
		}
		if c.W.Status == 0 { // the first piece; no later one is larger
			if c.R.Method != http.MethodHead && !c.TryKeep(len(p)) {
				need = len(p)
				return 0, errSkipValue
			}
			beginValue(c, row, len(p))
		}
		if c.R.Method == http.MethodHead {
			wantsBody = false
			return 0, errSkipValue
		}
		return c.W.Write(p)
	}

	_, err = c.Heap().TableSend(ctx, c.Vars[0], c.Vars[1], begin, writerFunc(write))
	switch {
	case !wantsBody: // err is at most the errSkipValue that write has returned
		return 0, refused
	case err == nil && c.W.Status == 0: // the value is empty, so write was never called
		beginValue(c, row, 0)
	}
	return need, err
}

// beginValue sends the header of a value whose first piece has n bytes. A JSON value is always a single piece.
func beginValue(c *web.Call, row client.TableRow, n int) {
	kind, size := "application/json", uint64(n)
	if isRawBytes := row.Bytes != nil; isRawBytes {
		kind, size = "application/octet-stream", row.Size
	}
	c.W.Header().Set("Content-Type", kind)
	c.W.Header().Set("Content-Length", strconv.FormatUint(size, 10))
	c.W.WriteHeader(http.StatusOK)
}

// changeValue changes the value in the path under the request's preconditions. c.Change turns them into the version that the
// value must have, and passes it to apply. It calls Read if it needs the current version for that, and may call apply more than
// once.
func changeValue(ctx context.Context, c *web.Call, apply func(ctx context.Context, ifVersion uint64) error) error {
	return c.OnBasis(ctx, c.Vars[:1], func(ctx context.Context) error {
		return c.Change(ctx, web.ConditionalChange{
			Kind:      "value",
			Apply:     func(ifVersion uint64) error { return apply(ctx, ifVersion) },
			VersionOf: versionOfTag,
			Read:      func() (web.Resource, error) { return readResource(ctx, c) },
		})
	})
}

// readResource describes the value in the path, without fetching its bytes.
func readResource(ctx context.Context, c *web.Call) (r web.Resource, err error) {
	skip := writerFunc(func([]byte) (int, error) { return 0, errSkipValue })
	begin := func(row client.TableRow) { r = valueResource(row) }
	_, err = c.Heap().TableSend(ctx, c.Vars[0], c.Vars[1], begin, skip)
	if errors.Is(err, errSkipValue) {
		err = nil
	}
	return r, err
}

// putValue serves PUT with a key, and POST to a content-addressed table.
func putValue(c *web.Call) error {
	key, status := "", http.StatusCreated
	if hasKey := len(c.Vars) > 1; hasKey {
		key, status = c.Vars[1], http.StatusOK
	}

	var ttl time.Duration
	arguments := []any{c.Conditions()} // a keyed request is identified by its conditional headers and its TTL
	if c.Query.Has("ttl") {
		var err error
		if ttl, err = message.ParsePutTTL(c.Query.Get("ttl")); err != nil {
			return err
		}
		arguments = append(arguments, ttl)
	}
	heap, err := c.Bind(arguments...)
	if err != nil {
		return err
	}

	// A value of up to message.MaxValue bytes is buffered, so that the change can be retried. A larger one is streamed.
	// ReceiveAll reads one byte more than that limit, so the length of start tells which it is. Buffers of up to
	// web.ProgressBytes need no reservation.
	body := &web.FileReader{Upload: c.Upload()}
	start, err := c.ReceiveAll(body.Upload, message.MaxValue)
	if err == nil && len(start) > web.ProgressBytes { // TableLoad copies the value, so a large one needs twice its size
		err = c.Reserve(2 * len(start))
	}
	if err != nil {
		return err
	}

	var row client.TableRow
	streamed := false
	ctx, cancel := c.Context()
	defer cancel()
	err = changeValue(ctx, c, func(ctx context.Context, ifVersion uint64) (err error) {
		if streamed { // changeValue tries again after a conflict, but the first attempt has consumed the body
			return message.Errorf(message.Busy,
				"the key was modified while the value was being uploaded; nothing was changed; send the request again")
		}
		value := io.Reader(bytes.NewReader(start))
		streamed = len(start) > message.MaxValue
		if streamed { // the rest of the body cannot be read twice
			value, start = io.MultiReader(value, body), nil
		}
		if ttl == 0 {
			row, err = heap.TableLoad(ctx, c.Vars[0], key, value, ifVersion)
		} else {
			row, err = heap.TableLoadTTL(ctx, c.Vars[0], key, value, ifVersion, ttl)
		}
		return err
	})

	if body.Err != nil { // the upload itself has failed, so err is only a consequence
		return body.Err
	}
	if err != nil {
		byContent := key == ""
		return explainNoTable(err, c.Vars[0], byContent)
	}
	c.W.Header().Set("ETag", etag(row.Version))
	return c.WriteJSON(status, &row) // a pointer, because the row is on the heap already, and a value would be copied
}

// decodeRemove decodes a DELETE, whose only arguments are its conditional headers.
func decodeRemove(d *web.Decoder) web.None {
	web.NoBody(d)
	d.BindKey(d.Conditions())
	return web.None{}
}

func removeKey(ctx context.Context, c *web.Call, h web.Heap, _ web.None) (web.None, error) {
	return web.None{}, changeValue(ctx, c, func(ctx context.Context, ifVersion uint64) error {
		return h.TableRemove(ctx, c.Vars[0], c.Vars[1], ifVersion)
	})
}

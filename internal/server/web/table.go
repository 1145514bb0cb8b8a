package web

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
	"dmalloc/message"
)

// Keys is the part of a Heap that is about tables of keys with values.
type Keys interface {
	MakeTable(ctx context.Context, t message.Table) (message.Table, error)
	DropTable(ctx context.Context, name string) error
	Tables(ctx context.Context) ([]message.Table, error)
	KeyRanges
	TableWatches
	// TableLoad puts a value as a file has it. Its key is empty where that follows from the content.
	TableLoad(ctx context.Context, table, key string, from io.Reader, when uint64) (client.TableRow, error)
	TableLoadTTL(ctx context.Context, table, key string, from io.Reader, when uint64, ttl time.Duration) (client.TableRow, error)
	// TableSend calls begin before it writes the value.
	TableSend(ctx context.Context, table, key string, begin func(client.TableRow), w io.Writer) (client.TableRow, error)
	TableRemove(ctx context.Context, table, key string, when uint64) error
}

type tableList struct {
	Tables []message.PlacedTable `json:"tables"`
}

const (
	ttlAbout = "the time after which the key expires, such as 500ms, 30s, 12h or 7d. Without it, the key does not expire"
	// timeLeftHeader has the milliseconds until the key of a value expires.
	timeLeftHeader = "Ms-Left"
)

var tableCodes = []message.Code{message.Missing, message.Unsupported}

var valueCodes = []message.Code{message.Missing, message.Conflict, message.OutOfMemory}

func tableRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/tables", name: "listTables", scope: scopeFull, role: message.ReadOnly, about: "list the key-value tables",
			status: http.StatusOK, handler: handleSimple(listTables)},
		{method: "PUT", path: "/v1/tables/{name}", name: "makeTable", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "create a table, or extend its value type with optional fields",
			body: []field{{name: "keys", kind: Text, required: true, example: `"text"`, about: "the key type: text, int, bytes, several columns such as name:text,revision:int, or content (the SHA-256 of the value)"},
				{name: "type", kind: Any, required: true, example: `"any"`, about: "the value type, such as {\"balance\":\"int\",\"note\":\"text?\"}"}},
			requestName: "CreateTableRequest", status: http.StatusOK, codes: []message.Code{message.Taken, message.Missing, message.OutOfMemory, message.Unsupported}, handler: handle(decodeTable, makeTable)},
		{method: "GET", path: "/v1/tables/{name}", name: "listKeys", scope: scopeFull, role: message.ReadOnly, about: "list the keys of a table in order, one page at a time, count them, or watch them",
			query:  listParams(),
			status: http.StatusOK, response: tablePage{}, codes: tableCodes, events: &tableStreamSchema, handler: handleRaw((*call).listOrWatchKeys)},
		removePrefixRoute(),
		{method: "POST", path: "/v1/tables/{name}", name: "putContent", scope: scopeFull, role: message.ReadWrite, keyed: true, about: "store a value in a content-addressed table and return its key. The body is raw bytes if the table's value type is bytes, and JSON otherwise", rawBody: true,
			requestName: "JSONValue", status: http.StatusCreated, response: client.TableRow{}, codes: valueCodes, timeout: fileTimeout, handler: handleRaw((*call).putValue)},
		{method: "DELETE", path: "/v1/tables/{name}", name: "dropTable", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, about: "delete a table and all its keys",
			rejects: map[string]error{"prefix": errDropWithPrefix}, status: http.StatusNoContent, codes: tableCodes[:1], timeout: maxTimeout, handler: handleAction(dropTable)},
		{method: "GET", path: "/v1/tables/{name}/{key}", name: "getValue", scope: scopeFull, role: message.ReadOnly, about: "read a value: raw bytes if the table's value type is bytes, and JSON otherwise. The ETag is the value's version. If the key expires, the Ms-Left header has the milliseconds that are left", versioned: true,
			status: http.StatusOK, contentType: "*/*", codes: valueCodes[:2], timeout: fileTimeout, responseName: "JSONValue", handler: handleRaw((*call).getValue)},
		{method: "PUT", path: "/v1/tables/{name}/{key}", name: "putValue", scope: scopeFull, role: message.ReadWrite, keyed: true, about: "set a key to the value in the body. With If-Match, the key must still have that version; with If-None-Match: *, it must not exist", versioned: true, rawBody: true,
			query:       []param{{"ttl", ttlAbout}},
			requestName: "JSONValue", status: http.StatusOK, response: client.TableRow{}, codes: append([]message.Code{message.Unsupported}, valueCodes...), handler: handleRaw((*call).putValue)},
		{method: "DELETE", path: "/v1/tables/{name}/{key}", name: "removeKey", scope: scopeFull, role: message.ReadWrite, keyed: true, about: "delete a key. With If-Match, the key must still have that version", versioned: true,
			status: http.StatusNoContent, codes: valueCodes[:2], handler: handle(decodeRemove, removeKey)},
	}
}

func listTables(ctx context.Context, _ *call, h Heap) (tableList, error) {
	all, err := h.Tables(ctx)
	return tableList{message.Placed(all)}, err
}

func decodeTable(d *decoder) message.Table {
	valueType := slices.Clone(d.fields()["type"])
	if string(valueType) == "null" {
		d.invalidf(`"type" cannot be null; use "any" for a table that accepts all JSON values, or the string "null" for one that accepts only null`)
	}
	t := message.Table{Name: d.vars[0], Key: d.text("keys"), Types: []json.RawMessage{valueType}}
	d.bindKey(t.Key, string(valueType))
	return t
}

func makeTable(ctx context.Context, _ *call, h Heap, t message.Table) (message.Table, error) {
	return h.MakeTable(ctx, t)
}

func dropTable(ctx context.Context, c *call, h Heap) error { return h.DropTable(ctx, c.vars[0]) }

// The ETag of a value is its version.
func etag(version uint64) string { return `"` + strconv.FormatUint(version, 10) + `"` }

// versionOfTag is the inverse of etag. It returns never for a tag that no value has.
func versionOfTag(tag string) uint64 {
	version, err := strconv.ParseUint(strings.Trim(tag, `"`), 10, 64)
	if err != nil || version == client.NoVersion || version >= client.ExistingVersion || etag(version) != tag {
		return impossibleVersion
	}
	return version
}

func valueResource(row client.TableRow) resource {
	return resource{kind: "value", version: row.Version, tags: []string{etag(row.Version)}}
}

// errSkipValue stops TableSend when the value's bytes are not needed.
var errSkipValue = errors.New("the value is not needed")

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func (c *call) getValue() error { return c.withMemory(c.sendValue) }

// sendValue sends the value, or returns how much memory it needs for that.
func (c *call) sendValue() (need int, err error) {
	ctx, cancel := c.context()
	defer cancel()
	var row client.TableRow
	var refused error
	send := true
	_, err = heapOf[Heap](c).TableSend(ctx, c.vars[0], c.vars[1], func(found client.TableRow) {
		if row = found; row.LeftMS != 0 {
			c.w.Header().Set(timeLeftHeader, strconv.FormatUint(row.LeftMS, 10))
		}
		send, refused = c.readAllowed(valueResource(row))
	}, writerFunc(func(p []byte) (int, error) {
		if send && c.w.status == 0 {
			if c.r.Method != http.MethodHead && !c.tryReserve(len(p)) { // no later piece is larger
				need = len(p)
				return 0, errSkipValue
			}
			c.beginValue(row, len(p))
		}
		if send = send && c.r.Method != http.MethodHead; !send {
			return 0, errSkipValue
		}
		return c.w.Write(p)
	}))
	switch {
	case !send:
		return 0, refused
	case err == nil && c.w.status == 0:
		c.beginValue(row, 0)
	}
	return need, err
}

// beginValue sends the header of a value. JSON arrives in one piece of n bytes.
func (c *call) beginValue(row client.TableRow, n int) {
	kind, size := "application/json", uint64(n)
	if row.Bytes != nil {
		kind, size = "application/octet-stream", row.Size
	}
	c.w.Header().Set("Content-Type", kind)
	c.w.Header().Set("Content-Length", strconv.FormatUint(size, 10))
	c.w.WriteHeader(http.StatusOK)
}

// changeValue changes the value in the path under the request's preconditions.
func (c *call) changeValue(ctx context.Context, apply func(when uint64) error) error {
	return c.change(ctx, conditionalChange{
		kind:      "value",
		apply:     apply,
		versionOf: versionOfTag,
		read: func() (r resource, err error) {
			skip := writerFunc(func([]byte) (int, error) { return 0, errSkipValue })
			_, err = heapOf[Heap](c).TableSend(ctx, c.vars[0], c.vars[1], func(row client.TableRow) { r = valueResource(row) }, skip)
			if errors.Is(err, errSkipValue) {
				err = nil
			}
			return r, err
		},
	})
}

// putValue is PUT with a key, and POST where the key follows from the content.
func (c *call) putValue() error {
	if c.r.ContentLength > client.MaxContentSize {
		return tooLarge(client.MaxContentSize)
	}
	key, status := "", http.StatusCreated
	if len(c.vars) > 1 {
		key, status = c.vars[1], http.StatusOK
	}
	var ttl time.Duration
	arguments := []any{c.conditions()}
	if c.query.Has("ttl") {
		var err error
		if ttl, err = message.ParseTTL(c.query.Get("ttl")); err != nil {
			return err
		}
		arguments = append(arguments, ttl)
	}
	heap, err := bind[Heap](c, arguments...)
	if err != nil {
		return err
	}
	body := &fileReader{upload: c.upload(client.MaxContentSize)}
	start, err := c.receiveAll(body.upload, message.MaxValue)
	if err == nil && len(start) > progressBytes { // TableLoad makes a copy
		err = c.reserve(2 * len(start))
	}
	if err != nil {
		return err
	}
	var row client.TableRow
	streamed := false
	ctx, cancel := c.context()
	defer cancel()
	err = c.changeValue(ctx, func(when uint64) (err error) {
		if streamed {
			return message.Errorf(message.Busy, "the key was modified while the value was being uploaded; nothing was changed; send the request again")
		}
		value := io.Reader(bytes.NewReader(start))
		if streamed = len(start) > message.MaxValue; streamed { // the rest cannot be read twice
			value, start = io.MultiReader(value, body), nil
		}
		if ttl == 0 {
			row, err = heap.TableLoad(ctx, c.vars[0], key, value, when)
		} else {
			row, err = heap.TableLoadTTL(ctx, c.vars[0], key, value, when, ttl)
		}
		return err
	})
	if body.err != nil {
		return body.err
	}
	if err != nil {
		return explainNoTable(err, c.vars[0], key == "")
	}
	c.w.Header().Set("ETag", etag(row.Version))
	return c.writeJSON(status, row)
}

func decodeRemove(d *decoder) none {
	noBody(d)
	d.bindKey(d.conditions())
	return none{}
}

func removeKey(ctx context.Context, c *call, h Heap, _ none) (none, error) {
	return none{}, c.changeValue(ctx, func(when uint64) error { return h.TableRemove(ctx, c.vars[0], c.vars[1], when) })
}

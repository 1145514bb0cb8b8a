package web

import (
	"context"
	"errors"
	"net/http"

	"dmalloc/client"
	"dmalloc/message"
)

// KeyRanges is the part of a Heap that lists, counts and removes the keys of a table by prefix.
type KeyRanges interface {
	TableScan(ctx context.Context, table string, q client.TableQuery) (rows []client.TableRow, next string, err error)
	TableCount(ctx context.Context, table, prefix string) (uint64, error)
	TableRemovePrefix(ctx context.Context, table, prefix string) (removed uint64, err error)
}

// tablePage is a part of a table's keys. Next is where to go on, and empty at the end. A count has no keys.
type tablePage struct {
	Keys  []client.TableRow `json:"keys"`
	Next  string            `json:"next"`
	Count *uint64           `json:"count,omitempty"`
}

type removedKeys struct {
	Removed uint64 `json:"removed"`
}

const prefixAbout = "the beginning of the keys: text, hexadecimal digits, or the leading columns of a composite key"

func listParams() []param {
	return []param{
		{"prefix", prefixAbout},
		{"from", "the key or partial key to start from"},
		{"limit", "the maximum number of results, from 1 to 1000 (default 100)"},
		{"values", "true adds each key's value. A page then ends before its values exceed 4 MiB"},
		{"count", "true returns the number of keys in the field \"count\", instead of the keys"},
		watchParam, watchKeyParam,
	}
}

// removePrefixRoute is not a parameter of DELETE /v1/tables/{name}, because forgetting the parameter would delete the table.
func removePrefixRoute() route {
	return route{method: "POST", path: "/v1/tables/{name}/remove", name: "removePrefix", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true,
		about:  "delete the keys that begin with a prefix, which must not be empty. It is not atomic: after a failure, send the request again",
		body:   []field{{name: "prefix", kind: Text, required: true, about: prefixAbout}},
		status: http.StatusOK, codes: tableCodes, timeout: maxTimeout, handler: handle(decodePrefix, removePrefix)}
}

var errDropWithPrefix = message.Errorf(message.InvalidArgument, `DELETE /v1/tables/{name} deletes a whole table and takes no prefix; nothing was changed; `+
	`to delete the keys that have a prefix, send POST /v1/tables/{name}/remove with a body such as {"prefix":"user/"}`)

// boolean reads a parameter that is true or false, and false if it is absent.
func (c *call) boolean(name string) (bool, error) {
	switch v := c.query.Get(name); {
	case v == "true":
		return true, nil
	case v == "false" || !c.query.Has(name):
		return false, nil
	default:
		return false, message.Errorf(message.InvalidArgument, "invalid parameter %s=%s: expected true or false", name, message.Quote(v))
	}
}

func (c *call) listKeys() error {
	counting, err := c.boolean("count")
	if err != nil {
		return err
	}
	q := client.TableQuery{Prefix: c.query.Get("prefix"), From: c.query.Get("from")}
	if q.Values, err = c.boolean("values"); err != nil {
		return err
	}
	if counting && (q.Values || q.From != "" || c.query.Get("limit") != "") {
		return message.Errorf(message.InvalidArgument, "count=true cannot be combined with values, from or limit; it counts all keys that have the prefix")
	}
	if counting {
		return c.countKeys(q.Prefix)
	}
	limit, err := c.number("limit", 100, 1, 1000)
	if err != nil {
		return err
	}
	q.Limit = int(limit)
	return c.withMemory(func() (int, error) { return c.sendKeys(q) })
}

// sendKeys sends a page, or returns how much memory it needs for that.
func (c *call) sendKeys(q client.TableQuery) (need int, err error) {
	ctx, cancel := c.context()
	defer cancel()
	rows, next, err := heapOf[Heap](c).TableScan(ctx, c.vars[0], q)
	if err != nil {
		return 0, err
	}
	for i, row := range rows {
		if i > 0 && need+len(row.Value) > c.config().Limits.Transfers<<20/8 { // one page must leave memory for other requests
			rows, next = rows[:i], row.Key
			break
		}
		need += len(row.Value)
	}
	if !c.tryReserve(need) {
		return need, nil
	}
	return 0, c.writeJSON(http.StatusOK, tablePage{Keys: nonNil(rows), Next: next})
}

func (c *call) countKeys(prefix string) error {
	ctx, cancel := c.context()
	defer cancel()
	n, err := heapOf[Heap](c).TableCount(ctx, c.vars[0], prefix)
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, tablePage{Keys: []client.TableRow{}, Count: &n})
}

func decodePrefix(d *decoder) string { return d.text("prefix") }

func removePrefix(ctx context.Context, c *call, h Heap, prefix string) (removedKeys, error) {
	n, err := h.TableRemovePrefix(ctx, c.vars[0], prefix)
	return removedKeys{n}, err
}

// explainNoTable says how to create the table if a put failed because there is none. Other errors pass unchanged.
func explainNoTable(err error, name string, byContent bool) error {
	if !errors.Is(err, client.ErrNoTable) || !message.IsName(name) {
		return err
	}
	definition := `{"keys":"text","type":"any"}`
	if byContent {
		definition = `{"keys":"content","type":"bytes"}`
	}
	return message.Errorf(message.Missing, "table %s does not exist; create it with PUT /v1/tables/%s and a body such as %s, or list the tables with GET /v1/tables", message.Quote(name), name, definition)
}

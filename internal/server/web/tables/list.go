package tables

import (
	"context"
	"errors"
	"net/http"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// tablePage is one page of keys. Next is the start of the next page, and empty on the last. A count has no keys.
type tablePage struct {
	Keys  []client.TableRow `json:"keys"`
	Next  string            `json:"next"`
	Count *uint64           `json:"count,omitempty"`
}

type removedKeys struct {
	Removed uint64 `json:"removed"`
}

const prefixAbout = "the beginning of the keys: text, hexadecimal digits, or the leading columns of a composite key"

func listParams() []web.Param {
	return []web.Param{
		{Name: "prefix", About: prefixAbout},
		{Name: "from", About: "the key or partial key to start from"},
		{Name: "end", About: "the key or partial key to stop before; it is not listed"},
		{Name: "limit", About: "the maximum number of results, from 1 to 1000 (default 100)"},
		{Name: "values", About: "true adds each key's value. A page then ends before its values exceed 4 MiB"},
		{Name: "count", About: "true returns the number of keys in the field \"count\", instead of the keys"},
		watchParam,
		watchKeyParam,
	}
}

// removePrefixRoute deletes the keys that have a prefix. This is a separate route instead of a parameter of DELETE
// /v1/tables/{name}, because forgetting that parameter would delete the whole table.
func removePrefixRoute() web.Route {
	return web.Route{
		Method: "POST",
		Path:   "/v1/tables/{name}/remove",
		Name:   "removePrefix",
		About: "delete the keys that begin with a prefix, which must not be empty. " +
			"It is not atomic: after a failure, send the request again",
		Scope:       web.ScopeFull,
		Role:        message.ReadWrite,
		Destructive: true,
		Keyed:       true,
		Body:        []input.Field{{Name: "prefix", Kind: input.Text, Required: true, About: prefixAbout}},
		Status:      http.StatusOK,
		Codes:       tableCodes,
		Timeout:     web.MaxTimeout,
		Long:        true,
		Handler:     web.Handle(decodePrefix, removePrefix),
	}
}

var errDropWithPrefix = message.Errorf(message.InvalidArgument, `DELETE /v1/tables/{name} deletes a whole table and takes no prefix; nothing was changed; `+
	`to delete the keys that have a prefix, send POST /v1/tables/{name}/remove with a body such as {"prefix":"user/"}`)

// listKeys sends a page of keys or, with count=true, their number.
func listKeys(c *web.Call) error {
	counting, err := c.Boolean("count")
	if err != nil {
		return err
	}
	q := client.TableQuery{Prefix: c.Query.Get("prefix"), From: c.Query.Get("from"), End: c.Query.Get("end")}
	if q.Values, err = c.Boolean("values"); err != nil {
		return err
	}

	if counting {
		hasPageOptions := q.Values || q.From != "" || q.End != "" || c.Query.Get("limit") != ""
		if hasPageOptions {
			return message.Errorf(message.InvalidArgument,
				"count=true cannot be combined with values, from, end or limit; it counts all keys that have the prefix")
		}
		return countKeys(c, q.Prefix)
	}

	limit, err := c.Number("limit", web.DefaultPage, 1, web.MaxPage)
	if err != nil {
		return err
	}
	q.Limit = int(limit)
	return c.WithMemory(func() (int, error) { return sendKeys(c, q) })
}

// sendKeys sends a page. If it cannot reserve the memory for that at once, it sends nothing and returns the amount as need.
// WithMemory then waits for that much, and calls sendKeys again.
func sendKeys(c *web.Call, q client.TableQuery) (need int, err error) {
	ctx, cancel := c.Context()
	defer cancel()
	rows, next, err := c.Heap().TableScan(ctx, c.Vars[0], q)
	if err != nil {
		return 0, err
	}

	// Shorten the page to an eighth of the node's memory for large buffers (given in MiB), to leave enough for other requests.
	maxPageBytes := (c.Config().Limits.Transfers << 20) / 8
	for i, row := range rows {
		if i > 0 && need+len(row.Value) > maxPageBytes { // a page always has at least one row
			rows, next = rows[:i], row.Key
			break
		}
		need += len(row.Value)
	}

	if !c.TryKeep(need) {
		return need, nil
	}
	return 0, c.WriteJSON(http.StatusOK, tablePage{Keys: web.NonNil(rows), Next: next})
}

func countKeys(c *web.Call, prefix string) error {
	ctx, cancel := c.LongContext() // the timeout applies to each step, because the work grows with the table
	defer cancel()
	n, err := c.Heap().TableCount(ctx, c.Vars[0], prefix)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, tablePage{Keys: []client.TableRow{}, Count: &n})
}

func decodePrefix(d *web.Decoder) string { return d.Text("prefix") }

func removePrefix(ctx context.Context, c *web.Call, h web.Heap, prefix string) (removedKeys, error) {
	n, err := h.TableRemovePrefix(ctx, c.Vars[0], prefix)
	return removedKeys{n}, err
}

// explainNoTable says how to create the table if a change failed because there is none. byContent selects the advice for a
// content-addressed table. Other errors pass unchanged, and so does that for an invalid name, which no table can have.
func explainNoTable(err error, name string, byContent bool) error {
	if !errors.Is(err, client.ErrNoTable) || !message.IsName(name) {
		return err
	}
	definition := `{"keys":"text","type":"any"}`
	if byContent {
		definition = `{"keys":"content","type":"bytes"}`
	}
	return message.Errorf(message.Missing,
		"table %s does not exist; create it with PUT /v1/tables/%s and a body such as %s, or list the tables with GET /v1/tables",
		message.Quote(name), name, definition)
}

package registers

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"dmalloc/client"
	"dmalloc/client/registers"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: registerRoutes(),
		TypeNames: map[string]string{
			"registers.register":            "Register",
			"message.Tag":                   "RegisterTag",
			"registers.registerWriteResult": "WriteRegisterResult",
			"registers.registerPage":        "RegisterPage",
			"registers.registerRow":         "RegisterSummary",
			"registers.registerPlace":       "RegisterPlacement",
			"health.Liar":                   "ByzantineNode",
			"message.Registers":             "RegisterMembership",
			"message.Member":                "RegisterMember",
			"message.Site":                  "Site",
			"message.RegisterLayout":        "RegisterLayout",
			"registers.moveResult":          "SetRegisterMembersResult",
		},
		Properties: map[string]jsonschema.Schema{
			"ByzantineNode.evidence": jsonschema.Ref("JSONValue"),
		},
		Schemas: map[string]jsonschema.Schema{
			"RegisterTag": jsonschema.Object(jsonschema.Schema{
				"ts":     jsonschema.Unsigned,
				"op":     jsonschema.Unsigned,
				"writer": jsonschema.WithKeyword(jsonschema.String, "pattern", "^[0-9a-f]{32}$"),
			}, "ts", "writer", "op"),
		},
	}
}

// A register's number has 64 bits, but JSON numbers in JavaScript and jq have 53. So responses have it twice: as the number addr, and
// as the decimal string address. The fields named Text and NextText below are those strings. Requests accept both forms.

// register has a register's value as text if it is valid UTF-8, and otherwise in base64.
type register struct {
	Address uint64      `json:"addr"`
	Value   *string     `json:"value,omitempty"`
	Data    *[]byte     `json:"data,omitempty"`
	Tag     message.Tag `json:"tag"`
	Text    uint64      `json:"address,string"`
}

// registerWriteResult is the response to a write.
type registerWriteResult struct {
	Address uint64      `json:"addr"`
	Tag     message.Tag `json:"tag"`
	Text    uint64      `json:"address,string"`
}

// registerPage is one page of a node's registers. Next is the start of the next page, and absent on the last.
type registerPage struct {
	Node      message.NodeID `json:"node"`
	Registers []registerRow  `json:"registers"`
	Next      *uint64        `json:"next,omitempty"`
	NextText  *uint64        `json:"next_address,string,omitempty"`
}

type registerRow struct {
	client.RegisterEntry
	Text uint64 `json:"address,string"`
}

// registerPlace lists the replicas of a register.
type registerPlace struct {
	client.RegisterPlace
	Text uint64 `json:"address,string"`
}

// moveResult is the response to a completed move of the registers.
type moveResult struct {
	Nodes []message.NodeID `json:"nodes"`
	MS    int64            `json:"ms"` // how long it took
}

var registerCodes = []message.Code{message.NotWritten}

// registerRoutes returns the routes. Keyed means that a route takes an Idempotency-Key.
func registerRoutes() []web.Route {
	return []web.Route{
		{
			Method:  "GET",
			Path:    "/read/{addr}",
			Name:    "readRegister",
			About:   "read a register's value and tag. A value that is not valid UTF-8 is returned in data, encoded as base64",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Codes:   registerCodes,
			Handler: web.Handle(decodeRegister, readRegister),
		},
		{
			Method:  "POST",
			Path:    "/write",
			Name:    "writeRegister",
			About:   "write a register (linearizable)",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			MaxBody: web.MaxEscapedBody,
			Body: []input.Field{
				{Name: "addr", Kind: input.Word, Required: true, About: "the register's number"},
				{Name: "value", Kind: input.Text, Example: `"text"`, About: "the value as UTF-8 text, up to 1 MiB"},
				{Name: "data", Kind: input.Base64, About: "the value as base64; use this instead of value for binary data"},
			},
			Status:  http.StatusOK,
			Handler: web.Handle(decodeWrite, writeRegister),
		},
		{
			Method:  "GET",
			Path:    "/registers/{addr}",
			Name:    "storedRegister",
			About:   "show this node's local copy of a register",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Codes:   registerCodes,
			Handler: web.Handle(decodeRegister, storedRegister),
		},
		{
			Method: "GET",
			Path:   "/v1/registers",
			Name:   "listRegisters",
			About:  "list the registers stored on one node in numerical order, one page at a time",
			Scope:  web.ScopeFull,
			Role:   message.ReadOnly,
			Query: []web.Param{
				{Name: "from", About: "the register number to start from"},
				{Name: "limit", About: "the maximum number of results, from 1 to 1000 (default 100)"},
				{Name: "node", About: "the node whose registers to list (default: the node that receives the request)"},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.NoSuchNode},
			Handler: web.Handle(decodeList, listRegisters),
		},
		{
			Method:  "GET",
			Path:    "/v1/registers/{addr}/place",
			Name:    "registerPlace",
			About:   "show which nodes store a register",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.Handle(decodeRegister, getPlacement),
		},
		{
			Method:  "GET",
			Path:    "/v1/register-members",
			Name:    "registerMembers",
			About:   "list the nodes that store registers",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: web.HandleSimple(getMembers),
		},
		{
			Method:      "PUT",
			Path:        "/v1/register-members",
			Name:        "spreadRegisters",
			About:       "move all registers to exactly these nodes, and wait until the move is complete",
			Scope:       web.ScopeFull,
			Role:        message.Admin,
			Keyed:       true,
			RequestName: "SetRegisterMembersRequest",
			Body: []input.Field{
				{Name: "nodes", Kind: input.NodeIDs, Required: true, About: "the nodes that should store the registers"},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.NoSuchNode},
			Timeout: web.FileTimeout,
			Handler: web.Handle(decodeMembers, setMembers),
		},
	}
}

// decodeRegister returns the register in the path.
func decodeRegister(d *web.Decoder) uint64 {
	a, err := message.ParseAddr(d.Vars[0])
	d.Check(err)
	return uint64(a)
}

func readRegister(_ context.Context, c *web.Call, h web.Heap, address uint64) (register, error) {
	return loadRegister(c, func(ctx context.Context) (client.Register, error) { return h.ReadRegister(ctx, address) })
}

// loadRegister builds the response for the register that read returns. It waits for the memory that a large value needs.
func loadRegister(c *web.Call, read func(context.Context) (client.Register, error)) (out register, err error) {
	err = c.WithMemory(func() (need int, err error) {
		ctx, cancel := c.Context()
		defer cancel()
		got, err := read(ctx)
		if err != nil {
			return 0, err
		}

		isText := utf8.Valid(got.Value)
		need = encodedSize(got.Value, isText)
		if need > web.ProgressBytes {
			need += len(got.Value) // the value stays in memory while its encoding is sent
		}
		if !c.TryKeep(need) {
			return need, nil
		}

		out = register{Address: got.Address, Tag: got.Tag, Text: got.Address}
		if isText {
			out.Value = new(string(got.Value))
		} else {
			out.Data = &got.Value
		}
		return 0, nil
	})
	return out, err
}

// encodedSize is about how many bytes a value has in JSON.
func encodedSize(value []byte, isText bool) int {
	n := len(value)
	if !isText {
		return n / 3 * 4 // base64
	}
	for _, b := range value {
		if b < ' ' || b == '<' || b == '>' || b == '&' {
			n += 5 // encoding/json writes up to six bytes for it, such as \u003c
		}
	}
	return n
}

func decodeWrite(d *web.Decoder) client.Register {
	in := client.Register{Address: d.Uint("addr")}
	switch {
	case d.Has("value") == d.Has("data"):
		d.Invalidf(`a write requires exactly one of "value" (a string) and "data" (base64); send %s`, input.SampleBody(d.Route.Body))
	case d.Has("value"):
		in.Value = web.DecodeField(d, "value", (*input.Field).Text)
	default:
		in.Value = web.DecodeField(d, "data", (*input.Field).Bytes)
	}
	if len(in.Value) > message.MaxData {
		d.Check(&web.StatusError{
			Status: http.StatusRequestEntityTooLarge,
			Code:   "too_large",
			Text: fmt.Sprintf("the value is %s, but the limit for a register is %s; use the heap for larger values",
				message.SizeText(uint64(len(in.Value))), message.SizeText(message.MaxData)),
		})
	}

	// A keyed request is identified by the register and the hash of the value. A request without a key skips the hashing.
	var sum [sha256.Size]byte
	if key, _ := d.IdempotencyKey(); key != "" { // BindKey reports an invalid key
		sum = sha256.Sum256(in.Value)
	}
	d.BindKey(in.Address, sum)
	return in
}

func writeRegister(ctx context.Context, _ *web.Call, h web.Heap, in client.Register) (registerWriteResult, error) {
	tag, err := h.WriteRegister(ctx, in.Address, in.Value)
	return registerWriteResult{Address: in.Address, Tag: tag, Text: in.Address}, err
}

// storedRegister returns this node's own copy of a register, which may be stale, because no quorum is asked.
func storedRegister(ctx context.Context, c *web.Call, h web.Heap, address uint64) (register, error) {
	out, err := loadRegister(c, func(ctx context.Context) (client.Register, error) {
		return h.RegisterAt(ctx, c.Config().Node, address)
	})
	if err == nil {
		return out, nil
	}
	if message.CodeOf(err) == message.NotWritten && !registers.IsErased(err) {
		// If the replicas are unknown, err is still correct, only less helpful.
		if place, placeErr := h.RegisterPlace(ctx, address); placeErr == nil {
			err = message.Errorf(message.NotWritten, "%s", explainAbsence(c, place))
		}
	}
	return register{}, err
}

// explainAbsence explains why this node has no copy of a register, and names the replicas.
func explainAbsence(c *web.Call, place client.RegisterPlace) string {
	replicas := slices.Concat(place.Nodes, place.Next) // Next has the new replicas while registers are being moved
	slices.Sort(replicas)
	replicas = slices.Compact(replicas)

	why := "it is not a replica; the replicas are on"
	if slices.Contains(replicas, c.Config().Node) {
		why = "it is a replica, but has not received a value; the replicas are on"
	}
	words := make([]string, len(replicas))
	for i, n := range replicas {
		words[i] = n.String()
	}
	return fmt.Sprintf("node %s does not store register %d: %s nodes %s; GET /read/%d reads from a quorum of them",
		c.Config().Node, place.Address, why, strings.Join(words, ", "), place.Address)
}

type listRequest struct {
	node        message.NodeID
	from, limit uint64
}

func decodeList(d *web.Decoder) listRequest {
	limit := d.QueryNumber("limit", web.DefaultPage, 1, web.MaxPage)
	node := d.QueryNumber("node", uint64(d.Config().Node), 0, message.MaxNodes-1)
	from, err := message.ParseAddr(cmp.Or(d.Query.Get("from"), "0"))
	d.Check(err)
	return listRequest{message.NodeID(node), uint64(from), limit}
}

func listRegisters(ctx context.Context, _ *web.Call, h web.Heap, in listRequest) (registerPage, error) {
	fetch := min(in.limit+1, web.MaxPage) // one more shows whether there is a next page
	rows, err := h.ListRegisters(ctx, in.node, in.from, int(fetch))
	out := registerPage{Node: in.node, Registers: []registerRow{}}
	for _, r := range rows[:min(in.limit, uint64(len(rows)))] {
		out.Registers = append(out.Registers, registerRow{r, r.Address})
	}

	// Find the start of the next page, if there is one.
	switch n := uint64(len(rows)); {
	case n > in.limit:
		out.Next = &rows[in.limit].Address
	case n == fetch && rows[n-1].Address < math.MaxUint64:
		// The limit is MaxPage, so no additional row was fetched. The page is full, so assume that there is another.
		out.Next = new(rows[n-1].Address + 1)
	}
	out.NextText = out.Next
	return out, err
}

func getPlacement(ctx context.Context, _ *web.Call, h web.Heap, address uint64) (registerPlace, error) {
	place, err := h.RegisterPlace(ctx, address)
	place.Nodes = web.NonNil(place.Nodes)
	return registerPlace{place, place.Address}, err
}

func getMembers(ctx context.Context, _ *web.Call, h web.Heap) (message.Registers, error) {
	all, err := h.RegisterMembers(ctx)
	all.Members = web.NonNil(all.Members)
	return all, err
}

func decodeMembers(d *web.Decoder) []message.NodeID {
	return web.DecodeField(d, "nodes", (*input.Field).Nodes)
}

func setMembers(ctx context.Context, c *web.Call, h web.Heap, nodes []message.NodeID) (moveResult, error) {
	begin := time.Now()
	err := h.SpreadRegisters(ctx, nodes, func(string) {}) // HTTP has nowhere to show progress
	if err != nil {
		return moveResult{}, err
	}

	// Pin stores the first attempt's result, so a retry with the same Idempotency-Key reports the duration of that attempt.
	took, err := web.Pin(ctx, c, "duration", func() (int64, error) { return time.Since(begin).Milliseconds(), nil })
	return moveResult{nodes, took}, err
}

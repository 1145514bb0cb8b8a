package web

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
	"dmalloc/message"
)

const (
	// maxEscapedBody bounds the body of a write: the largest value, each byte escaped as \u0000, and the rest.
	maxEscapedBody = 6*message.MaxData + 4<<10
	// moveTimeout is what a move of registers gets, which copies those that change their place.
	moveTimeout = 10 * time.Minute
)

// A register's number has 64 bits, and a JSON number in JavaScript and jq 53. So answers give it twice: as the number
// addr, and in the same digits as the string address. Requests take either.

// register is a register's value: as text where it is one, else in base64.
type register struct {
	Address uint64      `json:"addr"`
	Value   *string     `json:"value,omitempty"`
	Data    *[]byte     `json:"data,omitempty"`
	Tag     message.Tag `json:"tag"`
	Text    uint64      `json:"address,string"`
}

// registerWriteResult is the answer to a write.
type registerWriteResult struct {
	Address uint64      `json:"addr"`
	Tag     message.Tag `json:"tag"`
	Text    uint64      `json:"address,string"`
}

// registerPage is a part of what a node stores. Next is where to go on, and absent at the end.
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

// registerPlace says which nodes keep a register.
type registerPlace struct {
	client.RegisterPlace
	Text uint64 `json:"address,string"`
}

// moveResult is the answer when the registers are where they shall be.
type moveResult struct {
	Nodes []message.NodeID `json:"nodes"`
	MS    int64            `json:"ms"` // how long it took
}

var registerCodes = []message.Code{message.NotWritten}

func registerRoutes() []route {
	return []route{
		{method: "GET", path: "/read/{addr}", name: "readRegister", scope: scopeFull, role: message.ReadOnly, about: "read a register's value and tag. A value that is not valid UTF-8 is returned in data, encoded as base64",
			status: http.StatusOK, codes: registerCodes, handler: handle(decodeRegister, readRegister)},
		{method: "POST", path: "/write", name: "writeRegister", scope: scopeFull, role: message.ReadWrite, keyed: true, directoryKey: true, registerKey: true, about: "write a register (linearizable)", maxBody: maxEscapedBody,
			body: []field{{name: "addr", kind: Word, required: true, about: "the register's number"},
				{name: "value", kind: Text, example: `"text"`, about: "the value as UTF-8 text, up to 1 MiB"},
				{name: "data", kind: Base64, about: "the value as base64; use this instead of value for binary data"}},
			status: http.StatusOK, handler: handle(decodeWrite, writeRegister)},
		{method: "GET", path: "/registers/{addr}", name: "storedRegister", scope: scopeFull, role: message.ReadOnly, about: "show this node's local copy of a register",
			status: http.StatusOK, codes: registerCodes, handler: handle(decodeRegister, storedRegister)},
		{method: "GET", path: "/v1/registers", name: "listRegisters", scope: scopeFull, role: message.ReadOnly, about: "list the registers stored on one node in numerical order, one page at a time",
			query:  []param{{"from", "the register number to start from"}, {"limit", "the maximum number of results, from 1 to 1000 (default 100)"}, {"node", "the node whose registers to list (default: the node that receives the request)"}},
			status: http.StatusOK, codes: []message.Code{message.NoSuchNode}, handler: handle(decodeList, listRegisters)},
		{method: "GET", path: "/v1/registers/{addr}/place", name: "registerPlace", scope: scopeFull, role: message.ReadOnly, about: "show which nodes store a register",
			status: http.StatusOK, handler: handle(decodeRegister, getPlacement)},
		{method: "GET", path: "/v1/register-members", name: "registerMembers", scope: scopeFull, role: message.ReadOnly, about: "list the nodes that store registers",
			status: http.StatusOK, handler: handleSimple(getMembers)},
		{method: "PUT", path: "/v1/register-members", name: "spreadRegisters", scope: scopeFull, role: message.Admin, keyed: true, directoryKey: true, about: "move all registers to exactly these nodes, and wait until the move is complete",
			body:        []field{{name: "nodes", kind: NodeIDs, required: true, about: "the nodes that should store the registers"}},
			requestName: "SetRegisterMembersRequest", status: http.StatusOK, codes: []message.Code{message.NoSuchNode}, timeout: moveTimeout, handler: handle(decodeMembers, setMembers)},
	}
}

// decodeRegister returns the register in the path.
func decodeRegister(d *decoder) uint64 {
	a, err := message.ParseAddr(d.vars[0])
	d.check(err)
	return uint64(a)
}

func readRegister(ctx context.Context, c *call, h Heap, address uint64) (register, error) {
	got, err := h.ReadRegister(ctx, address)
	if err != nil {
		return register{}, err
	}
	return c.describeRegister(got)
}

// describeRegister answers with a register. A large value waits for memory before it is encoded.
func (c *call) describeRegister(got client.Register) (register, error) {
	out := register{Address: got.Address, Tag: got.Tag, Text: got.Address}
	isText := utf8.Valid(got.Value)
	if err := c.reserve(encodedSize(got.Value, isText)); err != nil {
		return out, err
	}
	if isText {
		s := string(got.Value)
		out.Value = &s
	} else {
		out.Data = &got.Value
	}
	return out, nil
}

// encodedSize is about how many bytes a value has in JSON.
func encodedSize(value []byte, isText bool) int {
	n := len(value)
	if !isText {
		return n / 3 * 4
	}
	for _, b := range value {
		if b < ' ' || b == '<' || b == '>' || b == '&' {
			n += 5
		}
	}
	return n
}

func decodeWrite(d *decoder) client.Register {
	in := client.Register{Address: d.uint("addr")}
	switch {
	case d.has("value") == d.has("data"):
		d.invalidf(`a write requires exactly one of "value" (a string) and "data" (base64); send %s`, sampleBody(d.route.body))
	case d.has("value"):
		in.Value = decodeField(d, "value", (*field).text)
	default:
		in.Value = decodeField(d, "data", (*field).bytes)
	}
	if len(in.Value) > message.MaxData {
		d.check(&statusError{http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf("the value is %s, but the limit for a register is %s; use the heap for larger values", message.SizeText(uint64(len(in.Value))), message.SizeText(message.MaxData))})
	}
	var sum [sha256.Size]byte
	if key, _ := d.idempotencyKey(); key != "" { // bindKey reports an invalid key
		sum = sha256.Sum256(in.Value)
	}
	d.bindKey(in.Address, sum)
	return in
}

func writeRegister(ctx context.Context, _ *call, h Heap, in client.Register) (registerWriteResult, error) {
	tag, err := h.WriteRegister(ctx, in.Address, in.Value)
	return registerWriteResult{in.Address, tag, in.Address}, err
}

func storedRegister(ctx context.Context, c *call, h Heap, address uint64) (register, error) {
	got, err := h.RegisterAt(ctx, c.config().Node, address)
	if err == nil {
		return c.describeRegister(got)
	}
	if message.CodeOf(err) == message.NotWritten {
		if place, other := h.RegisterPlace(ctx, address); other == nil { // otherwise err is still correct, only less helpful
			err = message.Errorf(message.NotWritten, "%s", c.explainAbsence(place))
		}
	}
	return register{}, err
}

// explainAbsence says why this node stores nothing of a register, and who does.
func (c *call) explainAbsence(place client.RegisterPlace) string {
	replicas := slices.Concat(place.Nodes, place.Next)
	slices.Sort(replicas)
	replicas = slices.Compact(replicas)
	why := "it is not a replica; the replicas are on"
	if slices.Contains(replicas, c.config().Node) {
		why = "it is a replica, but has not received a value; the replicas are on"
	}
	words := make([]string, len(replicas))
	for i, n := range replicas {
		words[i] = n.String()
	}
	return fmt.Sprintf("node %s does not store register %d: %s nodes %s; GET /read/%d reads from a quorum of them",
		c.config().Node, place.Address, why, strings.Join(words, ", "), place.Address)
}

type listRequest struct {
	node        message.NodeID
	from, limit uint64
}

func decodeList(d *decoder) listRequest {
	limit := d.queryNumber("limit", defaultPage, 1, maxPage)
	node := d.queryNumber("node", uint64(d.config().Node), 0, message.MaxNodes-1)
	from, err := message.ParseAddr(cmp.Or(d.query.Get("from"), "0"))
	d.check(err)
	return listRequest{message.NodeID(node), uint64(from), limit}
}

func listRegisters(ctx context.Context, _ *call, h Heap, in listRequest) (registerPage, error) {
	fetch := min(in.limit+1, maxPage) // one more shows whether there is a next page
	rows, err := h.ListRegisters(ctx, in.node, in.from, int(fetch))
	out := registerPage{Node: in.node, Registers: []registerRow{}}
	for _, r := range rows[:min(in.limit, uint64(len(rows)))] {
		out.Registers = append(out.Registers, registerRow{r, r.Address})
	}
	switch n := uint64(len(rows)); {
	case n > in.limit:
		out.Next = &rows[in.limit].Address
	case n == fetch && rows[n-1].Address < math.MaxUint64: // the largest page cannot fetch one more
		out.Next = new(rows[n-1].Address + 1)
	}
	out.NextText = out.Next
	return out, err
}

func getPlacement(ctx context.Context, _ *call, h Heap, address uint64) (registerPlace, error) {
	place, err := h.RegisterPlace(ctx, address)
	place.Nodes = nonNil(place.Nodes)
	return registerPlace{place, place.Address}, err
}

func getMembers(ctx context.Context, _ *call, h Heap) (message.Registers, error) {
	all, err := h.RegisterMembers(ctx)
	all.Members = nonNil(all.Members)
	return all, err
}

func decodeMembers(d *decoder) []message.NodeID { return decodeField(d, "nodes", (*field).nodes) }

func setMembers(ctx context.Context, c *call, h Heap, nodes []message.NodeID) (moveResult, error) {
	begin := time.Now()
	err := h.SpreadRegisters(ctx, nodes, func(string) {}) // HTTP has nowhere to show progress
	if err != nil {
		return moveResult{}, err
	}
	took, err := pin(ctx, c, "duration", func() (int64, error) { return time.Since(begin).Milliseconds(), nil })
	return moveResult{nodes, took}, err
}

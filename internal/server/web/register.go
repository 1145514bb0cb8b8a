package web

import (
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
	// maxWrite bounds the body of a write: the largest value, each byte escaped as \u0000, and the rest.
	maxWrite = 6*message.MaxData + 4<<10
	// spreadTime is what a move of registers gets, which copies those that change their place.
	spreadTime = 10 * time.Minute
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

// tagged is the answer to a write.
type tagged struct {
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

// spread is the answer when the registers are where they shall be.
type spread struct {
	Nodes []message.NodeID `json:"nodes"`
	MS    int64            `json:"ms"` // how long it took
}

var registerCodes = []message.Code{message.NotWritten}

func registerRoutes() []route {
	return []route{
		{method: "GET", path: "/read/{addr}", name: "readRegister", scope: full, about: "read a register's value and tag. A value that is not valid UTF-8 is returned in data, encoded as base64",
			status: http.StatusOK, answer: register{}, codes: registerCodes, handle: (*call).readRegister},
		{method: "POST", path: "/write", name: "writeRegister", scope: full, keyed: true, catalog: true, about: "write a register (linearizable)", most: maxWrite,
			body:   []field{{"addr", word, must, "the register's number"}, {"value", text, may, "the value as UTF-8 text, up to 1 MiB"}, {"data", coded, may, "the value as base64; use this instead of value for binary data"}},
			status: http.StatusOK, answer: tagged{}, handle: (*call).writeRegister},
		{method: "GET", path: "/registers/{addr}", name: "storedRegister", scope: full, about: "show this node's local copy of a register",
			status: http.StatusOK, answer: register{}, codes: registerCodes, handle: (*call).storedRegister},
		{method: "GET", path: "/v1/registers", name: "listRegisters", scope: full, about: "list the registers stored on one node in numerical order, one page at a time",
			query:  []param{{"from", "the register number to start from"}, {"limit", "the maximum number of results, from 1 to 1000 (default 100)"}, {"node", "the node whose registers to list (default: the node that receives the request)"}},
			status: http.StatusOK, answer: registerPage{}, codes: []message.Code{message.NoSuchNode}, handle: (*call).listRegisters},
		{method: "GET", path: "/v1/registers/{addr}/place", name: "registerPlace", scope: full, about: "show which nodes store a register",
			status: http.StatusOK, answer: registerPlace{}, handle: (*call).registerPlace},
		{method: "GET", path: "/v1/register-members", name: "registerMembers", scope: full, about: "list the nodes that store registers",
			status: http.StatusOK, answer: message.Registers{}, handle: (*call).registerMembers},
		{method: "PUT", path: "/v1/register-members", name: "spreadRegisters", scope: full, keyed: true, catalog: true, about: "move all registers to exactly these nodes, and wait until the move is complete",
			body:   []field{{"nodes", nodeIDs, must, "the nodes that should store the registers"}},
			status: http.StatusOK, answer: spread{}, codes: []message.Code{message.NoSuchNode}, patience: spreadTime, handle: (*call).spreadRegisters},
	}
}

// registerAddress is the register in the path.
func (c *call) registerAddress() (uint64, error) {
	a, err := message.ParseAddr(c.vars[0])
	return uint64(a), err
}

func (c *call) readRegister() error {
	address, err := c.registerAddress()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	got, err := c.s.cfg.Heap.ReadRegister(ctx, address)
	if err != nil {
		return err
	}
	return c.register(got)
}

// register answers with a register. A large value waits for memory before it is encoded.
func (c *call) register(got client.Register) error {
	out := register{Address: got.Address, Tag: got.Tag, Text: got.Address}
	isText := utf8.Valid(got.Value)
	if err := c.reserve(encodedSize(got.Value, isText)); err != nil {
		return err
	}
	if isText {
		s := string(got.Value)
		out.Value = &s
	} else {
		out.Data = &got.Value
	}
	return c.json(http.StatusOK, out)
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

func (c *call) writeRegister() error {
	got, release, err := c.members()
	if err != nil {
		return err
	}
	defer release()
	fields := c.route.body
	address, err := fields[0].bits(got)
	if err != nil {
		return err
	}
	if (got["value"] == nil) == (got["data"] == nil) {
		return message.Errorf(message.InvalidArgument, `a write requires exactly one of "value" (a string) and "data" (base64); send %s`, sampleBody(fields))
	}
	var value []byte
	if got["value"] != nil {
		value, err = fields[1].string(got)
	} else {
		value, err = fields[2].bytes(got)
	}
	if err != nil {
		return err
	}
	if len(value) > message.MaxData {
		return &failure{http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf("the value is %s, but the limit for a register is %s; use the heap for larger values", message.SizeText(uint64(len(value))), message.SizeText(message.MaxData))}
	}
	var sum [sha256.Size]byte
	if key, _ := c.key(); key != "" { // heap reports an invalid key
		sum = sha256.Sum256(value)
	}
	heap, err := c.heap(address, sum)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	tag, err := heap.WriteRegister(ctx, address, value)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, tagged{address, tag, address})
}

func (c *call) storedRegister() error {
	address, err := c.registerAddress()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	got, err := c.s.cfg.Heap.RegisterAt(ctx, c.s.cfg.Node, address)
	if err == nil {
		return c.register(got)
	}
	if message.CodeOf(err) != message.NotWritten {
		return err
	}
	place, other := c.s.cfg.Heap.RegisterPlace(ctx, address)
	if other != nil {
		return err // true as well, without the place
	}
	return message.Errorf(message.NotWritten, "%s", c.absence(place))
}

// absence says why this node stores nothing of a register, and who does.
func (c *call) absence(place client.RegisterPlace) string {
	keepers := slices.Concat(place.Nodes, place.Next)
	slices.Sort(keepers)
	keepers = slices.Compact(keepers)
	why := "it is not a replica; the replicas are on"
	if slices.Contains(keepers, c.s.cfg.Node) {
		why = "it is a replica, but has not received a value; the replicas are on"
	}
	words := make([]string, len(keepers))
	for i, n := range keepers {
		words[i] = n.String()
	}
	return fmt.Sprintf("node %s does not store register %d: %s nodes %s; GET /read/%d reads from a quorum of them",
		c.s.cfg.Node, place.Address, why, strings.Join(words, ", "), place.Address)
}

func (c *call) listRegisters() error {
	limit, err := c.number("limit", defaultPage, 1, maxPage)
	if err != nil {
		return err
	}
	node, err := c.number("node", uint64(c.s.cfg.Node), 0, message.MaxNodes-1)
	if err != nil {
		return err
	}
	var from message.Addr
	if v := c.query.Get("from"); v != "" {
		if from, err = message.ParseAddr(v); err != nil {
			return err
		}
	}
	ctx, cancel := c.context()
	defer cancel()
	ask := min(limit+1, maxPage) // one more shows whether there is a next page
	rows, err := c.s.cfg.Heap.ListRegisters(ctx, message.NodeID(node), uint64(from), int(ask))
	if err != nil {
		return err
	}
	out := registerPage{Node: message.NodeID(node), Registers: []registerRow{}}
	for _, r := range rows[:min(limit, uint64(len(rows)))] {
		out.Registers = append(out.Registers, registerRow{r, r.Address})
	}
	switch n := uint64(len(rows)); {
	case n > limit:
		out.Next = &rows[limit].Address
	case n == ask && rows[n-1].Address < math.MaxUint64: // the largest page has no room for one more
		next := rows[n-1].Address + 1
		out.Next = &next
	}
	out.NextText = out.Next
	return c.json(http.StatusOK, out)
}

func (c *call) registerPlace() error {
	address, err := c.registerAddress()
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	place, err := c.s.cfg.Heap.RegisterPlace(ctx, address)
	if err != nil {
		return err
	}
	place.Nodes = list(place.Nodes)
	return c.json(http.StatusOK, registerPlace{place, place.Address})
}

func (c *call) registerMembers() error {
	ctx, cancel := c.context()
	defer cancel()
	all, err := c.s.cfg.Heap.RegisterMembers(ctx)
	if err != nil {
		return err
	}
	all.Members = list(all.Members)
	return c.json(http.StatusOK, all)
}

func (c *call) spreadRegisters() error {
	got, release, err := c.members()
	if err != nil {
		return err
	}
	defer release()
	nodes, err := c.route.body[0].nodes(got)
	if err != nil {
		return err
	}
	heap, err := c.heap(nodes)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	begin := time.Now()
	err = heap.SpreadRegisters(ctx, nodes, func(string) {}) // HTTP has nowhere to show progress
	if err != nil {
		return err
	}
	took, err := pin(ctx, c, "duration", func() (int64, error) { return time.Since(begin).Milliseconds(), nil })
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, spread{nodes, took})
}

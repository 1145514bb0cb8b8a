package repl

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func registerForms() []subcommand {
	return []subcommand{
		{"r REGISTER [FILE]", "print a register's value or save it to a file", noChange, (*Shell).readRegister},
		{"w REGISTER TEXT", "write the rest of the line to a register", unprovable, (*Shell).writeRegister},
		{"load REGISTER FILE", "write a file's contents to a register", unprovable, (*Shell).loadRegister},
		{"ls [NODE]", "list the registers stored on this node, or on NODE", noChange, (*Shell).listRegisters},
		{"at NODE REGISTER", "print one node's copy of a register, which may be stale", noChange, (*Shell).registerAt},
		{"who REGISTER", "show a register's shard, epoch and replicas, its next replicas during a move and, if it is signed, the replicas caught lying", noChange, (*Shell).registerPlace},
		{"members", "list the nodes that store registers", noChange, (*Shell).registerMembers},
		{"spread NODE...", "move all registers to exactly these nodes and wait for the move to finish", noChange, (*Shell).spread},
		{"evidence NODE FILE", "save the proof that a node lied about a signed register; `dmalloc verify FILE` checks it", noChange, (*Shell).evidence},
		{"forgive NODE", "delete the evidence against a node", noChange, (*Shell).forgive},
		{"keys", "list the writer keys of signed registers", noChange, (*Shell).writers},
		{"shut WRITER", "block a key from writing signed registers", noChange, (*Shell).shutOut},
		{"admit WRITER", "allow a blocked key to write again", noChange, (*Shell).admit},
	}
}

// registerVerb is long, because each call that it makes has a command's time, and spread takes the time that it needs.
func registerVerb() verb {
	return verb{name: "reg", run: (*Shell).labeledSubcommand, long: true,
		does:     "read and write registers (leaderless values)",
		more:     "A register is a numbered value that is read and written through a quorum of its replicas. It holds up to 1 MiB (1023 KiB if signed). Text is printed as text, and other data as a hex dump. TEXT starts after one space and may contain spaces; with -c, an unquoted ';' ends it. Use a file for an empty or binary value. A tag is a value's version: a timestamp, the first digits of the writer's ID, and the writer's operation number. JSON and CSV show the full tag.",
		examples: []string{"reg w 7 hello", "reg r 7", "reg w 1 20", "reg w 2 22", "reg load 8 photo.png", "reg r 8 copy.bin", "reg ls", "reg ls 1", "reg who 7", "reg members", "reg spread 0 1 2"}}.with(registerForms())
}

// registerRow is what `reg ls` prints of a register. Text is its number again, as exact gives it.
type registerRow struct {
	client.RegisterEntry
	Text uint64 `json:"address,string"`
}

func parseRegister(w word) (uint64, error) {
	a, err := message.ParseAddr(w.text)
	if err != nil {
		return 0, message.Errorf(message.InvalidArgument, "invalid register number %s: expected an unsigned 64-bit number, in decimal or in hexadecimal with 0x", message.Quote(w.text))
	}
	return uint64(a), nil
}

// readRegister is `reg r REGISTER [FILE]`.
func (s *Shell) readRegister(c *call) (result, error) {
	number, err := parseRegister(c.args[1])
	if err != nil {
		return result{}, err
	}
	name := ""
	if len(c.args) > 2 {
		if name, err = c.fileWord(2); err != nil {
			return result{}, err
		}
	}
	ctx, cancel := c.once()
	defer cancel()
	x, err := s.registersHeap().ReadRegister(ctx, number)
	if err != nil {
		return result{}, err
	}
	if name == "" {
		return s.showRegister(number, x, field{"rounds", x.Rounds})
	}
	if err := userfile.Write(name, x.Value); err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("read %s of register %d into %s\n", message.SizeText(uint64(len(x.Value))), number, format.Escape(name, false)),
		fields:  []field{{"addr", number}, {"size", len(x.Value)}, {"file", name}, {"tag", x.Tag}, {"rounds", x.Rounds}, exact("address", number)},
		columns: []string{"addr", "size", "file", "tag", "rounds"},
		rows:    [][]string{{format.Plain(number), format.Plain(len(x.Value)), name, wholeTag(x.Tag), format.Plain(x.Rounds)}}}, nil
}

// registerAt is `reg at NODE REGISTER`.
func (s *Shell) registerAt(c *call) (result, error) {
	node, err := parseID(c.args[1].text)
	if err != nil {
		return result{}, err
	}
	number, err := parseRegister(c.args[2])
	if err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	x, err := s.registersHeap().RegisterAt(ctx, node, number)
	if err != nil {
		return result{}, err
	}
	return s.showRegister(number, x, field{"node", node})
}

// showRegister prints a value. What is not UTF-8 is base64 in JSON, and in CSV also what a terminal must not
// see (REPL4).
func (s *Shell) showRegister(number uint64, x client.Register, more field) (result, error) {
	text := string(x.Value)
	value, data := field{"value", text}, ""
	if !utf8.ValidString(text) {
		value = field{"data", x.Value}
	}
	cell := text
	if !format.Printable(text, true) {
		cell, data = "", format.Plain(string(format.JSON(x.Value)))
		data = strings.Trim(data, `"`) // base64 needs none
	}
	r := result{fields: []field{{"addr", number}, value, {"tag", x.Tag}, more, exact("address", number)},
		columns: []string{"addr", "value", "data", "tag", more.name},
		rows:    [][]string{{format.Plain(number), cell, data, wholeTag(x.Tag), format.Plain(more.value)}}}
	switch {
	case s.output != "table":
		return r, nil
	case text == "":
		r.text, r.note = "\n", fmt.Sprintf("the value of register %d is empty", number)
	case data == "":
		r.text = strings.TrimSuffix(text, "\n") + "\n"
	default:
		h := hexdump.NewOffsets(s.con)
		_, _ = h.Write(x.Value)
		r.printed = true
		return r, h.End()
	}
	return r, nil
}

// wholeTag is a tag in full; its String has the writer's first digits only.
func wholeTag(t message.Tag) string { return fmt.Sprintf("%d.%s.%d", t.TS, t.Writer, t.Op) }

// writeRegister is `reg w REGISTER TEXT`.
func (s *Shell) writeRegister(c *call) (result, error) {
	number, err := parseRegister(c.args[1])
	if err != nil {
		return result{}, err
	}
	if c.tail == "" {
		return result{}, c.usage("TEXT is missing; to write an empty value, use `reg load` with an empty file")
	}
	if len(c.tail) > message.MaxData {
		return result{}, message.Errorf(message.InvalidArgument, "the value is %s, but the limit for register %d is %s; nothing was changed", message.SizeText(uint64(len(c.tail))), number, message.SizeText(message.MaxData))
	}
	r, err := s.putRegister(c, number, []byte(c.tail))
	r.note = strings.TrimSpace(r.note + "\n" + noteQuotes(c.tail, len(c.tail)))
	return r, err
}

// loadRegister is `reg load REGISTER FILE`.
func (s *Shell) loadRegister(c *call) (result, error) {
	number, err := parseRegister(c.args[1])
	if err != nil {
		return result{}, err
	}
	name, err := c.fileWord(2)
	if err != nil {
		return result{}, err
	}
	value, err := userfile.Read(name, "a register", message.MaxData)
	if err != nil {
		return result{}, err
	}
	return s.putRegister(c, number, value)
}

func (s *Shell) putRegister(c *call, number uint64, value []byte) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	tag, err := s.registersHeap().WriteRegister(ctx, number, value)
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("wrote %s to register %d\n", message.SizeText(uint64(len(value))), number),
		fields:  []field{{"addr", number}, {"size", len(value)}, {"tag", tag}, exact("address", number)},
		columns: []string{"addr", "size", "tag"},
		rows:    [][]string{{format.Plain(number), format.Plain(len(value)), wholeTag(tag)}}}, nil
}

// listRegisters is `reg ls [NODE]`.
func (s *Shell) listRegisters(c *call) (result, error) {
	node := s.heap.Home()
	if len(c.args) > 1 {
		var err error
		if node, err = parseID(c.args[1].text); err != nil {
			return result{}, err
		}
	}
	tag := message.Tag.String
	if s.output == "csv" {
		tag = wholeTag
	}
	l := listing[registerRow]{name: "register", columns: []string{"addr", "size", "tag"}, right: []bool{true, true}, show: s.sizeColumn(),
		row: func(e registerRow) []string {
			return []string{format.Plain(e.Address), format.Plain(e.Size), tag(e.Tag)}
		}}
	var bytes uint64
	r, n, err := stream(s, l, func(do func(registerRow) error) error {
		return s.eachRegister(c, node, func(e client.RegisterEntry) error {
			bytes += e.Size
			return do(registerRow{e, e.Address})
		})
	})
	r.fields = append([]field{{"node", node}}, r.fields...)
	if err == nil && s.output == "table" {
		r.note = fmt.Sprintf("%s on node %s, %s", format.Count(n, "register"), node, message.SizeText(bytes))
	}
	return r, err
}

// eachRegister gives every register that a node stores, page by page, each page with a deadline of its own.
func (s *Shell) eachRegister(c *call, node message.NodeID, do func(client.RegisterEntry) error) error {
	given := 0
	for from := uint64(0); ; {
		page, err := s.registerPage(c, node, from)
		if err != nil {
			return err
		}
		last := from
		for i, e := range page {
			if e.Address < last || i > 0 && e.Address == last {
				return message.Errorf(message.Internal, "node %s listed its registers out of order: %d after %d", node, e.Address, last)
			}
			last = e.Address
			if err := do(e); err != nil {
				return err
			}
		}
		if len(page) < tablePage || last == math.MaxUint64 {
			return nil
		}
		from = last + 1
		given += len(page)
		c.meter.set("%s", format.Count(given, "register"))
	}
}

func (s *Shell) registerPage(c *call, node message.NodeID, from uint64) ([]client.RegisterEntry, error) {
	ctx, cancel := c.once()
	defer cancel()
	return s.registersHeap().ListRegisters(ctx, node, from, tablePage)
}

// registerPlace is `reg who REGISTER`.
func (s *Shell) registerPlace(c *call) (result, error) {
	number, err := parseRegister(c.args[1])
	if err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	p, err := s.registersHeap().RegisterPlace(ctx, number)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"addr", number}, {"shard", p.Shard}, {"epoch", p.Epoch}, {"nodes", format.NonNil(p.Nodes)}},
		columns: []string{"addr", "shard", "epoch", "nodes", "next"},
		right:   []bool{true, true, true},
		rows:    [][]string{{format.Plain(number), format.Plain(p.Shard), format.Plain(p.Epoch), format.List(p.Nodes), format.List(p.Next)}}}
	if len(p.Next) > 0 {
		r.fields = append(r.fields, field{"next", p.Next})
	}
	r.fields = append(r.fields, exact("address", number))
	if p.Signed {
		r = withLiars(r, p.Liars)
	}
	return r, nil
}

// registerMembers is `reg members`.
func (s *Shell) registerMembers(c *call) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	m, err := s.registersHeap().RegisterMembers(ctx)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"epoch", m.Epoch}, {"replicas", m.Replicas}, {"members", format.NonNil(m.Members)}},
		columns: []string{"epoch", "replicas", "members", "next"},
		right:   []bool{true, true},
		rows:    [][]string{{format.Plain(m.Epoch), strconv.Itoa(m.Replicas), format.List(m.Members), format.List(m.Next)}}}
	if len(m.Next) > 0 {
		r.fields = append(r.fields, field{"next", m.Next})
	}
	return r, nil
}

// spread is `reg spread NODE...`. Nodes may also be given as tables show them: 0,1,2.
func (s *Shell) spread(c *call) (result, error) {
	var nodes []message.NodeID
	for _, w := range c.args[1:] {
		for text := range strings.SplitSeq(w.text, ",") {
			id, err := parseID(text)
			if err != nil {
				return result{}, err
			}
			if slices.Contains(nodes, id) {
				return result{}, message.Errorf(message.InvalidArgument, "node %s is listed twice; list each node once", id)
			}
			nodes = append(nodes, id)
		}
	}
	if err := s.known(c, nodes); err != nil {
		return result{}, err
	}
	if err := s.move(c, nodes); err != nil {
		return result{}, err
	}
	return result{text: "registers are stored on nodes " + format.List(nodes) + "\n", fields: []field{{"nodes", nodes}},
		columns: []string{"nodes"}, rows: [][]string{{format.List(nodes)}}}, nil
}

// move changes the members. The move takes what it needs, but has a command's time to begin: the directory may have
// no majority.
func (s *Shell) move(c *call, nodes []message.NodeID) error {
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	late := time.AfterFunc(s.timeout, func() { cancel(context.DeadlineExceeded) })
	defer late.Stop()
	c.meter.set("contacting the directory")
	err := s.registersHeap().SpreadRegisters(ctx, nodes, func(text string) {
		late.Stop()
		c.meter.step(text)
	})
	if err != nil && c.ctx.Err() == nil && ctx.Err() != nil {
		return message.Errorf(message.Timeout, "the move did not start within %v, but may still start; run `reg members` to check", s.timeout)
	}
	return err
}

// known refuses nodes that the directory does not have.
func (s *Shell) known(c *call, nodes []message.NodeID) error {
	ctx, cancel := c.once()
	defer cancel()
	d, err := s.heap.Directory(ctx)
	if err != nil {
		return err
	}
	for _, id := range nodes {
		if d.Node(id) == nil {
			return message.Errorf(message.NoSuchNode, "node %s does not exist; node IDs range from 0 to %d", id, len(d.Nodes)-1)
		}
	}
	return nil
}

// registerNumbers lists registers for completion.
func registerNumbers(ctx context.Context, h Heap) ([]string, error) {
	all, err := h.(registersHeap).ListRegisters(ctx, h.Home(), 0, mostOffered)
	return format.Map(all, func(e client.RegisterEntry) string { return strconv.FormatUint(e.Address, 10) }), err
}

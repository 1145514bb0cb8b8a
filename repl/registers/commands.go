package registers

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// registerForms returns the subcommands of `reg`. Each has its form, its help text, its effect and its function. The effect
// tells `receipt` whether the subcommand changes data; a write of a register has no receipt, so it is Unprovable.
func registerForms() []repl.Subcommand {
	return []repl.Subcommand{
		{"r REGISTER [FILE]", "print a register's value or save it to a file", repl.NoChange, readRegister},
		{"w REGISTER TEXT", "write the rest of the line to a register", repl.Unprovable, writeRegister},
		{"load REGISTER FILE", "write a file's contents to a register", repl.Unprovable, loadRegister},
		{"ls [NODE]", "list the registers stored on this node, or on NODE", repl.NoChange, listRegisters},
		{"at NODE REGISTER", "print one node's copy of a register, which may be stale", repl.NoChange, registerAt},
		{
			"who REGISTER",
			"show a register's shard, epoch and replicas, its next replicas during a move " +
				"and, if it is signed, the replicas caught lying",
			repl.NoChange,
			registerPlace,
		},
		{"members", "list the nodes that store registers", repl.NoChange, registerMembers},
		{
			"spread NODE...",
			"move all registers to exactly these nodes and wait for the move to finish",
			repl.NoChange,
			spreadRegisters,
		},
		{
			"evidence NODE FILE",
			"save the proof that a node lied about a signed register; `dmalloc verify FILE` checks it",
			repl.NoChange,
			evidence,
		},
		{"forgive NODE", "delete the evidence against a node", repl.NoChange, forgive},
		{"keys", "list the writer keys of signed registers", repl.NoChange, writers},
		{"shut WRITER", "block a key from writing signed registers", repl.NoChange, shutOut},
		{"admit WRITER", "allow a blocked key to write again", repl.NoChange, admit},
	}
}

// registerVerb returns the command `reg`. It is marked Long because each of its requests has its own timeout, and `reg spread` has
// no overall one.
func registerVerb() repl.Verb {
	return repl.Verb{
		Name: "reg",
		Run:  (*repl.Shell).RunLabeledSubcommand,
		Long: true,
		Does: "read and write registers (leaderless values)",
		More: "A register is a numbered value that is read and written through a quorum of its replicas. It holds up to " +
			"1 MiB (1023 KiB if signed). Text is printed as text, and other data as a hex dump. TEXT starts after one " +
			"space and may contain spaces; with -c, an unquoted ';' ends it. Use a file for an empty or binary value. " +
			"A tag is a value's version: a timestamp, the first digits of the writer's ID, and the writer's operation " +
			"number. JSON and CSV show the full tag.",
		Examples: []string{
			"reg w 7 hello",
			"reg r 7",
			"reg w 1 20",
			"reg w 2 22",
			"reg load 8 photo.png",
			"reg r 8 copy.bin",
			"reg ls",
			"reg ls 1",
			"reg who 7",
			"reg members",
			"reg spread 0 1 2",
		},
	}.With(registerForms())
}

// registerRow is a row of `reg ls`. Text repeats the register's number as a string, which JSON readers do not round.
type registerRow struct {
	client.RegisterEntry
	Text uint64 `json:"address,string"`
}

func parseRegister(w repl.Word) (uint64, error) {
	a, err := message.ParseAddr(w.Text)
	if err != nil {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid register number %s: expected an unsigned 64-bit number, in decimal or in hexadecimal with 0x",
			message.Quote(w.Text))
	}
	return uint64(a), nil
}

// readRegister is `reg r REGISTER [FILE]`.
func readRegister(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	number, err := parseRegister(c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}
	name := ""
	if len(c.Args) > 2 {
		if name, err = c.FileArg(2); err != nil {
			return repl.Result{}, err
		}
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	x, err := heap(s).ReadRegister(ctx, number)
	if err != nil {
		return repl.Result{}, err
	}

	if name == "" {
		return showRegister(s, number, x, repl.Field{"rounds", x.Rounds})
	}
	if err := s.SaveFile(name, userfile.Options{}, userfile.Bytes(x.Value)); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text: fmt.Sprintf("read %s of register %d into %s\n",
			message.SizeText(uint64(len(x.Value))), number, repl.OutputName(name)),
		Fields: []repl.Field{
			{"addr", number},
			{"size", len(x.Value)},
			{"file", name},
			{"tag", x.Tag},
			{"rounds", x.Rounds},
			repl.ExactField("address", number),
		},
		Columns: []string{"addr", "size", "file", "tag", "rounds"},
		Rows: [][]string{{
			format.Plain(number),
			format.Plain(len(x.Value)),
			name,
			fullTag(x.Tag),
			format.Plain(x.Rounds),
		}},
	}, nil
}

// registerAt is `reg at NODE REGISTER`.
func registerAt(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	node, err := repl.ParseNode(c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}
	number, err := parseRegister(c.Args[2])
	if err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	x, err := heap(s).RegisterAt(ctx, node, number)
	if err != nil {
		return repl.Result{}, err
	}
	return showRegister(s, number, x, repl.Field{"node", node})
}

// showRegister prints a register's value, with one extra field. A value that is not valid UTF-8 goes into the field "data", in
// base64. CSV output does that for a value with control characters too (REPL4). Table output shows such values as a hex dump.
func showRegister(s *repl.Shell, number uint64, x client.Register, extra repl.Field) (repl.Result, error) {
	text := string(x.Value)
	value := repl.Field{"value", text}
	if !utf8.ValidString(text) {
		value = repl.Field{"data", x.Value}
	}

	var textCell, base64Cell string
	if format.Printable(text, true) {
		textCell = text
	} else {
		quoted := format.Plain(string(format.JSON(x.Value))) // JSON encodes bytes as a base64 string
		base64Cell = strings.Trim(quoted, `"`)
	}

	r := repl.Result{
		Fields:  []repl.Field{{"addr", number}, value, {"tag", x.Tag}, extra, repl.ExactField("address", number)},
		Columns: []string{"addr", "value", "data", "tag", extra.Name},
		Rows:    [][]string{{format.Plain(number), textCell, base64Cell, fullTag(x.Tag), format.Plain(extra.Value)}},
	}
	switch {
	case s.Output != "table":
		return r, nil
	case text == "":
		r.Text = "\n"
		r.Note = fmt.Sprintf("the value of register %d is empty", number)
	case base64Cell == "": // printable text
		r.Text = strings.TrimSuffix(text, "\n") + "\n"
	default: // binary data: print the dump directly, and tell the shell that the output is done
		h := hexdump.NewOffsets(s.Console).Fit(s.Console.Width())
		_, _ = h.Write(x.Value) // End returns the error
		r.Printed = true
		return r, h.End()
	}
	return r, nil
}

// fullTag formats a tag: its timestamp, its writer's ID and that writer's operation number. Tag.String abbreviates the ID.
func fullTag(t message.Tag) string { return fmt.Sprintf("%d.%s.%d", t.TS, t.Writer, t.Op) }

// writeRegister is `reg w REGISTER TEXT`.
func writeRegister(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	number, err := parseRegister(c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}
	if c.Tail == "" { // Tail is TEXT: the rest of the line, verbatim
		return repl.Result{}, c.Usage("TEXT is missing; to write an empty value, use `reg load` with an empty file")
	}
	if len(c.Tail) > message.MaxData {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"the value is %s, but the limit for register %d is %s; nothing was changed",
			message.SizeText(uint64(len(c.Tail))), number, message.SizeText(message.MaxData))
	}

	r, err := putRegister(s, c, number, []byte(c.Tail))
	r.Note = strings.TrimSpace(r.Note + "\n" + repl.NoteQuotes(c.Tail, len(c.Tail))) // warns if quotes around TEXT were stored too
	return r, err
}

// loadRegister is `reg load REGISTER FILE`.
func loadRegister(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	number, err := parseRegister(c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}
	name, err := c.FileArg(2)
	if err != nil {
		return repl.Result{}, err
	}
	value, err := userfile.Read(name, "a register", message.MaxData)
	if err != nil {
		return repl.Result{}, err
	}
	return putRegister(s, c, number, value)
}

// putRegister writes a value to a register and reports its new tag.
func putRegister(s *repl.Shell, c *repl.Call, number uint64, value []byte) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	tag, err := heap(s).WriteRegister(ctx, number, value)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:    fmt.Sprintf("wrote %s to register %d\n", message.SizeText(uint64(len(value))), number),
		Fields:  []repl.Field{{"addr", number}, {"size", len(value)}, {"tag", tag}, repl.ExactField("address", number)},
		Columns: []string{"addr", "size", "tag"},
		Rows:    [][]string{{format.Plain(number), format.Plain(len(value)), fullTag(tag)}},
	}, nil
}

// listRegisters is `reg ls [NODE]`.
func listRegisters(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	node := s.Heap.Home() // the node to which the shell is attached
	if len(c.Args) > 1 {
		var err error
		if node, err = repl.ParseNode(c.Args[1].Text); err != nil {
			return repl.Result{}, err
		}
	}

	tag := message.Tag.String
	if s.Output == "csv" {
		tag = fullTag
	}
	l := repl.Listing[registerRow]{
		Name:    "register",
		Columns: []string{"addr", "size", "tag"},
		Right:   []bool{true, true},
		Show:    s.SizeColumn(),
		Row: func(e registerRow) []string {
			return []string{format.Plain(e.Address), format.Plain(e.Size), tag(e.Tag)}
		},
	}

	// Stream prints each row that is passed to do, so that the whole list is never in memory.
	var bytes uint64
	r, n, err := repl.Stream(s, l, func(do func(registerRow) error) error {
		return eachRegister(s, c, node, func(e client.RegisterEntry) error {
			bytes += e.Size
			return do(registerRow{e, e.Address})
		})
	})
	r.Fields = append([]repl.Field{{"node", node}}, r.Fields...)
	if err == nil && s.Output == "table" {
		r.Note = fmt.Sprintf("%s on node %s, %s", plural.Count(n, "register"), node, message.SizeText(bytes))
	}
	return r, err
}

// eachRegister calls do for every register that a node stores. Each page has its own timeout.
func eachRegister(s *repl.Shell, c *repl.Call, node message.NodeID, do func(client.RegisterEntry) error) error {
	listed := 0
	from := uint64(0)
	for {
		page, err := registerPage(s, c, node, from)
		if err != nil {
			return err
		}

		// The next page begins after the last number, so a page that is out of order could make this loop repeat or skip.
		last := from
		for i, e := range page {
			duplicate := i > 0 && e.Address == last
			if e.Address < last || duplicate {
				return message.Errorf(message.Internal,
					"node %s listed its registers out of order: %d after %d", node, e.Address, last)
			}
			last = e.Address
			if err := do(e); err != nil {
				return err
			}
		}

		if len(page) < repl.PageRows || last == math.MaxUint64 {
			return nil
		}
		from = last + 1
		listed += len(page)
		c.Progress.Set("%s", plural.Count(listed, "register"))
	}
}

// registerPage lists one page of a node's registers, starting at the number from.
func registerPage(s *repl.Shell, c *repl.Call, node message.NodeID, from uint64) ([]client.RegisterEntry, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	return heap(s).ListRegisters(ctx, node, from, repl.PageRows)
}

// registerPlace is `reg who REGISTER`.
func registerPlace(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	number, err := parseRegister(c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	p, err := heap(s).RegisterPlace(ctx, number)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  []repl.Field{{"addr", number}, {"shard", p.Shard}, {"epoch", p.Epoch}, {"nodes", format.NonNil(p.Nodes)}},
		Columns: []string{"addr", "shard", "epoch", "nodes", "next"},
		Right:   []bool{true, true, true},
		Rows: [][]string{{
			format.Plain(number),
			format.Plain(p.Shard),
			format.Plain(p.Epoch),
			format.List(p.Nodes),
			format.List(p.Next),
		}},
	}
	if len(p.Next) > 0 { // the registers are moving to these nodes
		r.Fields = append(r.Fields, repl.Field{"next", p.Next})
	}
	r.Fields = append(r.Fields, repl.ExactField("address", number))
	if p.Signed {
		r = withLiars(r, p.Liars)
	}
	return r, nil
}

// registerMembers is `reg members`.
func registerMembers(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	m, err := heap(s).RegisterMembers(ctx)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  []repl.Field{{"epoch", m.Epoch}, {"replicas", m.Replicas}, {"members", format.NonNil(m.Members)}},
		Columns: []string{"epoch", "replicas", "members", "next"},
		Right:   []bool{true, true},
		Rows:    [][]string{{format.Plain(m.Epoch), strconv.Itoa(m.Replicas), format.List(m.Members), format.List(m.Next)}},
	}
	if len(m.Next) > 0 { // the registers are moving to these nodes
		r.Fields = append(r.Fields, repl.Field{"next", m.Next})
	}
	return r, nil
}

// spreadRegisters is `reg spread NODE...`.
func spreadRegisters(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	nodes, err := repl.ParseNodes(c.Args[1:])
	if err != nil {
		return repl.Result{}, err
	}
	if err := checkNodes(s, c, nodes); err != nil {
		return repl.Result{}, err
	}
	if err := move(s, c, nodes); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:    "registers are stored on nodes " + format.List(nodes) + "\n",
		Fields:  []repl.Field{{"nodes", nodes}},
		Columns: []string{"nodes"},
		Rows:    [][]string{{format.List(nodes)}},
	}, nil
}

// move moves the registers to the given nodes. The move may take any time, but it must start within the command timeout, because
// the directory may have no majority.
func move(s *repl.Shell, c *repl.Call, nodes []message.NodeID) error {
	ctx, cancel := context.WithCancelCause(c.Ctx)
	defer cancel(nil)
	startTimer := time.AfterFunc(s.Timeout, func() { cancel(context.DeadlineExceeded) })
	defer startTimer.Stop()

	c.Progress.Set("contacting the directory")
	err := heap(s).SpreadRegisters(ctx, nodes, func(text string) {
		startTimer.Stop() // the first report of progress shows that the move has started
		c.Progress.Step(text)
	})
	if err != nil && c.Ctx.Err() == nil && ctx.Err() != nil { // the timer, not the user, canceled it
		return message.Errorf(message.Timeout,
			"the move did not start within %v, but may still start; run `reg members` to check", s.Timeout)
	}
	return err
}

// checkNodes refuses nodes that the directory does not have.
func checkNodes(s *repl.Shell, c *repl.Call, nodes []message.NodeID) error {
	ctx, cancel := c.RequestContext()
	defer cancel()
	d, err := s.Heap.Directory(ctx)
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
func registerNumbers(ctx context.Context, h api.Heap) ([]string, error) {
	all, err := h.ListRegisters(ctx, h.Home(), 0, repl.MaxCompletions)
	return format.Map(all, func(e client.RegisterEntry) string { return strconv.FormatUint(e.Address, 10) }), err
}

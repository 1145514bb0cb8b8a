package registers

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// This file has the subcommands for signed registers. Their writers sign each value with a key, and their replicas sign each
// answer. A liar is a replica whose signed answers prove that it has broken the protocol; those answers are the evidence against
// it. A writer's ID (PublicKey.Writer) is derived from its key, and appears in the tags of its values.

// withLiars adds the replicas that were caught lying to the result of `reg who`.
func withLiars(r repl.Result, liars []client.Liar) repl.Result {
	var nodes []message.NodeID
	var notes []string
	for _, l := range liars {
		nodes = append(nodes, l.Node)
		notes = append(notes, fmt.Sprintf("node %s lied: %s; run `reg evidence %s FILE` to save the proof", l.Node, l.What, l.Node))
	}

	r.Fields = append(r.Fields, repl.Field{"signed", true}, repl.Field{"liars", format.NonNil(liars)})
	r.Columns = append(r.Columns, "liars")
	r.Rows[0] = append(r.Rows[0], format.List(nodes))
	r.Note = strings.Join(notes, "; ")
	return r
}

// evidence is `reg evidence NODE FILE`.
func evidence(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	node, err := repl.ParseNode(c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}
	name, err := c.FileArg(2)
	if err == nil {
		err = checkNodes(s, c, []message.NodeID{node})
	}
	if err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	all, err := heap(s).Liars(ctx)
	if err != nil {
		return repl.Result{}, err
	}
	at := slices.IndexFunc(all, func(l client.Liar) bool { return l.Node == node })
	if at < 0 {
		return repl.Result{}, message.Errorf(message.Missing,
			"there is no evidence against node %s; "+
				"run `reg who REGISTER` to audit a register's replicas (a node that only stays silent leaves no evidence)",
			node)
	}

	var file bytes.Buffer
	err = json.Indent(&file, all[at].Evidence, "", "  ")
	if err == nil {
		err = s.SaveFile(name, userfile.Options{}, userfile.Bytes(append(file.Bytes(), '\n')))
	}
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf("%s proves that node %s lied: %s\n", format.Escape(name, false), node, all[at].What),
		Note:   fmt.Sprintf("run `dmalloc verify %s` to check it offline", name),
		Fields: []repl.Field{{"node", node}, {"file", name}, {"what", all[at].What}},
	}, nil
}

// forgive is `reg forgive NODE`.
func forgive(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	node, err := repl.ParseNode(c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	missing, err := heap(s).Forgive(ctx, node) // missing: the nodes that could not be reached
	if err != nil {
		return repl.Result{}, err
	}
	r := repl.Result{
		Text:   fmt.Sprintf("deleted the evidence against node %s\n", node),
		Fields: []repl.Field{{"node", node}, {"missing", format.NonNil(missing)}},
	}
	if len(missing) > 0 {
		r.Note = fmt.Sprintf("unreachable nodes still have their copies: %s; repeat the command when they are back",
			format.List(missing))
	}
	return r, nil
}

// writerName abbreviates a writer's key as tags do.
func writerName(key message.PublicKey) string { return fmt.Sprintf("%.8s", key.Writer()) }

// writerRow is a row of `reg keys`.
type writerRow struct {
	InTags string `json:"writer"` // the writer's whole ID
	message.Writer
}

// writers is `reg keys`.
func writers(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	all, err := heap(s).Writers(ctx)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{Columns: []string{"writer", "whose", "state"}, Empty: "no writer keys are registered yet"}
	var rows []writerRow
	for _, w := range all {
		whose := w.Name
		state := "may write"
		if w.Node != nil { // the key belongs to a node, not to a client
			whose = "node " + w.Node.String()
		}
		if w.ShutOut {
			state = "shut out"
		}
		rows = append(rows, writerRow{w.Key.Writer().String(), w})
		r.Rows = append(r.Rows, []string{writerName(w.Key), whose, state})
	}
	r.Fields = []repl.Field{{"writers", format.NonNil(rows)}}
	return r, nil
}

// shutOut is `reg shut WRITER`.
func shutOut(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return withWriter(s, c, heap(s).BanWriter, "writer %s is blocked\n")
}

// admit is `reg admit WRITER`.
func admit(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return withWriter(s, c, heap(s).AdmitWriter, "writer %s may write again\n")
}

// withWriter applies do to the key of the writer that the command names. template is the text of the result, with %s for the writer.
func withWriter(
	s *repl.Shell, c *repl.Call, do func(context.Context, message.PublicKey) error, template string,
) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	all, err := heap(s).Writers(ctx)
	if err != nil {
		return repl.Result{}, err
	}

	key, err := findWriter(all, c.Args[1].Text)
	if err == nil {
		err = do(ctx, key)
	}
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf(template, writerName(key)),
		Fields: []repl.Field{{"writer", key.Writer().String()}, {"key", key}},
	}, nil
}

// minWriterDigits is the shortest prefix that names a writer. A shorter one could be meant as a node number.
const minWriterDigits = 4

// findWriter returns the key that word names. word is a whole key, or the first digits of exactly one of the writers in all.
func findWriter(all []message.Writer, word string) (key message.PublicKey, err error) {
	if err := key.UnmarshalText([]byte(word)); err == nil {
		return key, nil
	}

	all = slices.DeleteFunc(all, func(w message.Writer) bool {
		return !strings.HasPrefix(w.Key.Writer().String(), strings.ToLower(word))
	})
	switch {
	case len(word) < minWriterDigits:
		return key, message.Errorf(message.InvalidArgument,
			"invalid writer %s: expected at least %d digits of an ID from `reg keys`", message.Quote(word), minWriterDigits)
	case len(all) == 0:
		return key, message.Errorf(message.Missing,
			"no writer ID starts with %s; run `reg keys` to list the writers", message.Quote(word))
	case len(all) > 1:
		return key, message.Errorf(message.InvalidArgument,
			"%d writer IDs start with %s; give more digits", len(all), message.Quote(word))
	}
	return all[0].Key, nil
}

// writerNames lists writers for completion.
func writerNames(ctx context.Context, h api.Heap) ([]string, error) {
	all, err := h.Writers(ctx)
	return format.Map(all, func(w message.Writer) string { return writerName(w.Key) }), err
}

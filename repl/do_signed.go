package repl

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// withLiars adds to the answer of `reg who` those that have lied.
func withLiars(r result, liars []client.Liar) result {
	var nodes []message.NodeID
	var notes []string
	for _, l := range liars {
		nodes = append(nodes, l.Node)
		notes = append(notes, fmt.Sprintf("node %s lied: %s; run `reg evidence %s FILE` to save the proof", l.Node, l.What, l.Node))
	}
	r.fields = append(r.fields, field{"signed", true}, field{"liars", format.NonNil(liars)})
	r.columns, r.rows[0], r.note = append(r.columns, "liars"), append(r.rows[0], format.List(nodes)), strings.Join(notes, "; ")
	return r
}

// evidence is `reg evidence NODE FILE`.
func (s *Shell) evidence(c *call) (result, error) {
	node, err := parseID(c.args[1].text)
	if err != nil {
		return result{}, err
	}
	name, err := c.fileWord(2)
	if err == nil {
		err = s.known(c, []message.NodeID{node})
	}
	if err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	all, err := s.registersHeap().Liars(ctx)
	if err != nil {
		return result{}, err
	}
	at := slices.IndexFunc(all, func(l client.Liar) bool { return l.Node == node })
	if at < 0 {
		return result{}, message.Errorf(message.Missing, "there is no evidence against node %s; run `reg who REGISTER` to audit a register's replicas (a node that only stays silent leaves no evidence)", node)
	}
	var file bytes.Buffer
	if err = json.Indent(&file, all[at].Evidence, "", "  "); err == nil {
		err = userfile.Write(name, append(file.Bytes(), '\n'))
	}
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("%s proves that node %s lied: %s\n", format.Escape(name, false), node, all[at].What),
		note:   fmt.Sprintf("run `dmalloc verify %s` to check it offline", name),
		fields: []field{{"node", node}, {"file", name}, {"what", all[at].What}}}, nil
}

// forgive is `reg forgive NODE`.
func (s *Shell) forgive(c *call) (result, error) {
	node, err := parseID(c.args[1].text)
	if err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	missing, err := s.registersHeap().Forgive(ctx, node)
	if err != nil {
		return result{}, err
	}
	r := result{text: fmt.Sprintf("deleted the evidence against node %s\n", node), fields: []field{{"node", node}, {"missing", format.NonNil(missing)}}}
	if len(missing) > 0 {
		r.note = fmt.Sprintf("unreachable nodes still have their copies: %s; repeat the command when they are back", format.List(missing))
	}
	return r, nil
}

// writerName is a key as tags show it.
func writerName(key message.PublicKey) string { return fmt.Sprintf("%.8s", key.Writer()) }

// writerRow is what `reg keys` prints of a key.
type writerRow struct {
	InTags string `json:"writer"`
	message.Writer
}

// writers is `reg keys`.
func (s *Shell) writers(c *call) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	all, err := s.registersHeap().Writers(ctx)
	if err != nil {
		return result{}, err
	}
	r := result{columns: []string{"writer", "whose", "state"}, empty: "no writer keys are registered yet"}
	var rows []writerRow
	for _, w := range all {
		whose, state := w.Name, "may write"
		if w.Node != nil {
			whose = "node " + w.Node.String()
		}
		if w.ShutOut {
			state = "shut out"
		}
		rows, r.rows = append(rows, writerRow{w.Key.Writer().String(), w}), append(r.rows, []string{writerName(w.Key), whose, state})
	}
	r.fields = []field{{"writers", format.NonNil(rows)}}
	return r, nil
}

// shutOut is `reg shut WRITER`.
func (s *Shell) shutOut(c *call) (result, error) {
	return s.withWriter(c, s.registersHeap().ShutOut, "writer %s is blocked\n")
}

// admit is `reg admit WRITER`.
func (s *Shell) admit(c *call) (result, error) {
	return s.withWriter(c, s.registersHeap().AdmitWriter, "writer %s may write again\n")
}

func (s *Shell) withWriter(c *call, do func(context.Context, message.PublicKey) error, format string) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	all, err := s.registersHeap().Writers(ctx)
	if err != nil {
		return result{}, err
	}
	key, err := findWriter(all, c.args[1].text)
	if err == nil {
		err = do(ctx, key)
	}
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf(format, writerName(key)), fields: []field{{"writer", key.Writer().String()}, {"key", key}}}, nil
}

// leastWriter is how many digits name a writer at least. Fewer could be meant as a node.
const leastWriter = 4

// findWriter takes a whole key, or the first digits of one listed writer.
func findWriter(all []message.Writer, word string) (key message.PublicKey, err error) {
	if key.UnmarshalText([]byte(word)) == nil {
		return key, nil
	}
	all = slices.DeleteFunc(all, func(w message.Writer) bool {
		return !strings.HasPrefix(w.Key.Writer().String(), strings.ToLower(word))
	})
	switch {
	case len(word) < leastWriter:
		return key, message.Errorf(message.InvalidArgument, "invalid writer %s: expected at least %d digits of an ID from `reg keys`", message.Quote(word), leastWriter)
	case len(all) == 0:
		return key, message.Errorf(message.Missing, "no writer ID starts with %s; run `reg keys` to list the writers", message.Quote(word))
	case len(all) > 1:
		return key, message.Errorf(message.InvalidArgument, "%d writer IDs start with %s; give more digits", len(all), message.Quote(word))
	}
	return all[0].Key, nil
}

// writerNames lists writers for completion.
func writerNames(ctx context.Context, h Heap) ([]string, error) {
	all, err := h.(registersHeap).Writers(ctx)
	return format.Map(all, func(w message.Writer) string { return writerName(w.Key) }), err
}

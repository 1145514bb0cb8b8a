package repl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func namespaceForms() []subcommand {
	return []subcommand{
		{"add LABEL [PAGER] [--options JSON]", "create a namespace, or change its pager", unprovable, (*Shell).makeNamespace},
		{"ls", "list the namespaces", noChange, (*Shell).listNamespaces},
		{"add LABEL remote --url URL", "mirror a namespace of another cluster", unprovable, (*Shell).makeNamespace},
		{"rm NAMESPACE [--yes]", "remove a namespace and all its documents", unprovable, (*Shell).dropNamespace},
	}
}

func namespaceVerb() verb {
	return verb{name: "ns", run: (*Shell).subcommand, whole: true, long: true,
		does:     "manage document namespaces",
		more:     "A namespace is a group of documents. Its PAGER (storage mode) determines how changes are handled. With `cluster`, the default, a change is acknowledged once a majority of the owners has it on disk. With `live`, it is acknowledged from memory and written to disk within a second, which suits cursors, presence and sensor data. With `readonly`, changes are rejected. With `remote`, they are also sent to another cluster whenever it is reachable. With `custom`, your own program supplies documents and approves changes, and `ns ls` shows which instance of it is active. Use `doc` to work with the documents.",
		examples: []string{"ns add todo", "ns ls", "ns add drafts cluster", "ns add cursors live", "ns rm drafts --yes"}}.with(namespaceForms())
}

// namespace is one as the shell answers with it.
type namespace struct {
	Name     string          `json:"name"`
	Pager    string          `json:"pager"`
	Options  json.RawMessage `json:"options,omitempty"`
	Unsent   *int            `json:"unsent,omitempty"`    // documents with edits that the mirrored cluster does not have; nil: it mirrors none
	ServedBy *string         `json:"served_by,omitempty"` // the active instance of a custom pager, or "" if there is none

	Placement *message.Placement `json:"placement,omitempty"` // only in listings
}

func (n *namespace) mirrors() bool { return (&message.Pager{Kind: n.Pager}).Mirrors() }

func namespaceOf(t message.Table) namespace {
	n := namespace{Name: t.Name}
	if t.Pager != nil {
		n.Pager, n.Options = t.Pager.Kind, t.Pager.Options
	}
	return n
}

func (s *Shell) makeNamespace(c *call) (result, error) {
	p := message.Pager{}
	if len(c.args) > 2 {
		p.Kind = c.args[2].text
	}
	if url, ok := c.option("--url"); ok {
		p.Options = message.JSON(map[string]string{"url": url.text})
	}
	if options, ok := c.option("--options"); ok {
		var err error
		if p.Options, err = options.validJSON("--options"); err != nil {
			return result{}, err
		}
	}
	ctx, cancel := c.once()
	defer cancel()
	t, err := s.documentsHeap().MakeNamespace(ctx, c.args[1].text, p)
	if err != nil {
		return result{}, err
	}
	n := namespaceOf(t)
	return result{text: fmt.Sprintf("namespace %s is ready and uses the %s pager\n", n.Name, n.Pager), fields: []field{{"namespace", n}}, columns: []string{"namespace", "pager", "options"},
		rows: [][]string{{n.Name, n.Pager, string(n.Options)}}}, nil
}

func (s *Shell) listNamespaces(c *call) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	tables, err := s.documentsHeap().Namespaces(ctx)
	if err != nil {
		return result{}, err
	}
	all := format.Map(tables, namespaceOf)
	r := result{fields: []field{{"namespaces", all}}, columns: []string{"namespace", "pager", "options"}, empty: "no namespaces; create one with `ns add LABEL`"}
	mirrors := slices.ContainsFunc(all, func(n namespace) bool { return n.mirrors() })
	if mirrors {
		r.columns = append(r.columns, "unsent")
	}
	for i := range all {
		n := &all[i]
		n.Placement = new(tables[i].Placement())
		row := []string{n.Name, n.Pager, string(n.Options)}
		if n.mirrors() {
			unsent, err := s.documentsHeap().Unsent(ctx, n.Name)
			if err != nil {
				return result{}, err
			}
			n.Unsent = &unsent
			row = append(row, strconv.Itoa(unsent))
		} else if mirrors {
			row = append(row, "")
		}
		r.rows = append(r.rows, row)
	}
	s.addPlacement(c, &r, tables)
	s.addServedBy(ctx, &r, all)
	return r, nil
}

// addServedBy adds a column with the active instances, if any namespace has a custom pager.
func (s *Shell) addServedBy(ctx context.Context, r *result, all []namespace) {
	service, ok := s.opt.Heap.(interface {
		GetLock(ctx context.Context, name string) (client.LockInfo, error)
	})
	if !ok || !slices.ContainsFunc(all, func(n namespace) bool { return n.Pager == message.PagerCustom }) {
		return
	}
	r.columns = append(r.columns, "served_by")
	for i := range all {
		cell := ""
		if all[i].Pager == message.PagerCustom {
			switch held, err := service.GetLock(ctx, message.PagerLock(all[i].Name)); message.CodeOf(err) {
			case message.Done, message.Missing:
				all[i].ServedBy, cell = &held.Holder, cmp.Or(held.Holder, "(not running)")
			default: // the listing does not otherwise depend on company 1
				cell = "(unknown)"
			}
		}
		r.rows[i] = append(r.rows[i], cell)
	}
}

func (s *Shell) dropNamespace(c *call) (result, error) {
	name := c.args[1].text
	if err := s.confirm(c, "This will remove namespace "+name+" and all its documents."); err != nil {
		return result{}, err
	}
	if err := s.documentsHeap().DropNamespace(c.ctx, name); err != nil {
		return result{}, err
	}
	return result{text: "removed namespace " + name + "\n", fields: []field{{"name", name}}}, nil
}

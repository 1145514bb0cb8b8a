package documents

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/keyed"
)

// namespaceForms returns the subcommands of `ns`. Each has its form, its help text, its effect and its function. The effect
// tells `receipt` whether the subcommand makes a change, and whether the cluster can prove that change.
func namespaceForms() []repl.Subcommand {
	return []repl.Subcommand{
		{"add LABEL [PAGER] [--options JSON]", "create a namespace, or change its pager", repl.Unprovable, makeNamespace},
		{"ls", "list the namespaces", repl.NoChange, repl.Partial(listNamespaces)},
		{"add LABEL remote --url URL", "mirror a namespace of another cluster", repl.Unprovable, makeNamespace},
		{"rm NAMESPACE [--yes]", "remove a namespace and all its documents", repl.Unprovable, dropNamespace},
	}
}

func namespaceVerb() repl.Verb {
	return repl.Verb{
		Name:           "ns",
		Run:            (*repl.Shell).RunSubcommand,
		NoAbbreviation: true,
		Long:           true,
		Does:           "manage document namespaces",
		More: "A namespace is a group of documents. Its PAGER (storage mode) determines how changes are handled. With " +
			"`cluster`, the default, a change is acknowledged once a majority of the owners has it on disk. With " +
			"`live`, it is acknowledged from memory and written to disk within a second, which suits cursors, presence " +
			"and sensor data. With `readonly`, changes are rejected. With `remote`, they are also sent to another " +
			"cluster whenever it is reachable. With `custom`, your own program supplies documents and approves " +
			"changes, and `ns ls` shows which instance of it is active. Use `doc` to work with the documents.",
		Examples: []string{"ns add todo", "ns ls", "ns add drafts cluster", "ns add cursors live", "ns rm drafts --yes"},
	}.With(namespaceForms())
}

// namespace is a namespace in a result.
type namespace struct {
	Name     string          `json:"name"`
	Pager    string          `json:"pager"`
	Options  json.RawMessage `json:"options,omitempty"`
	Unsent   *int            `json:"unsent,omitempty"`    // documents with edits that the mirrored cluster lacks; nil if not a mirror
	ServedBy *string         `json:"served_by,omitempty"` // the active instance of a custom pager, or "" if there is none
	Standbys []string        `json:"standbys,omitzero"`   // its other instances

	Placement *message.Placement `json:"placement,omitempty"` // only in listings
}

// mirrors reports whether the namespace's pager mirrors another namespace.
func (n *namespace) mirrors() bool {
	pager := message.Pager{Kind: n.Pager}
	return pager.Mirrors()
}

// namespaceOf describes the namespace that t stores. A namespace is a table that has a pager.
func namespaceOf(t message.Table) namespace {
	n := namespace{Name: t.Name}
	if t.Pager != nil {
		n.Pager, n.Options = t.Pager.Kind, t.Pager.Options
	}
	return n
}

// makeNamespace is `ns add`.
func makeNamespace(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	p := message.Pager{}
	if len(c.Args) > 2 {
		p.Kind = c.Args[2].Text
	}
	if url, ok := c.Option("--url"); ok {
		p.Options = message.JSON(map[string]string{"url": url.Text})
	}
	if options, ok := c.Option("--options"); ok {
		var err error
		if p.Options, err = options.ValidJSON("--options"); err != nil {
			return repl.Result{}, err
		}
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	t, err := heap(s).MakeNamespace(ctx, c.Args[1].Text, p)
	if err != nil {
		return repl.Result{}, err
	}
	n := namespaceOf(t)
	return repl.Result{
		Text:    fmt.Sprintf("namespace %s is ready and uses the %s pager\n", n.Name, n.Pager),
		Fields:  []repl.Field{{"namespace", n}},
		Columns: []string{"namespace", "pager", "options"},
		Rows:    [][]string{{n.Name, n.Pager, string(n.Options)}},
	}, nil
}

// listNamespaces is `ns ls`.
func listNamespaces(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	tables, err := heap(s).Namespaces(ctx)
	if err != nil {
		return repl.Result{}, err
	}

	all := format.Map(tables, namespaceOf)
	r := repl.Result{
		Fields:  []repl.Field{{"namespaces", all}},
		Columns: []string{"namespace", "pager", "options"},
		Empty:   "no namespaces; create one with `ns add LABEL`",
	}
	anyMirror := slices.ContainsFunc(all, func(n namespace) bool { return n.mirrors() })
	if anyMirror {
		r.Columns = append(r.Columns, "unsent")
	}

	for i := range all {
		n := &all[i]
		n.Placement = new(tables[i].Placement())
		row := []string{n.Name, n.Pager, string(n.Options)}
		if n.mirrors() {
			unsent, err := heap(s).Unsent(ctx, n.Name)
			switch message.CodeOf(err) {
			case message.Done:
				n.Unsent = &unsent
				row = append(row, strconv.Itoa(unsent))
			case message.Unavailable: // with Failure, the listing is still printed, but the command fails
				r.Failure = message.Errorf(message.Unavailable, "cannot count the unsent documents of %s: %v", n.Name, err)
				row = append(row, "(unknown)")
			default:
				return repl.Result{}, err
			}
		} else if anyMirror {
			row = append(row, "")
		}
		r.Rows = append(r.Rows, row)
	}

	keyed.AddPlacement(s, c, &r, tables) // the columns that say which companies store each namespace
	addInstances(ctx, s, &r, all)
	return r, nil
}

// addInstances adds two columns if any namespace has a custom pager: the instance of the user's program that serves the
// namespace, and the other instances, which stand by.
func addInstances(ctx context.Context, s *repl.Shell, r *repl.Result, all []namespace) {
	if !slices.ContainsFunc(all, func(n namespace) bool { return n.Pager == message.PagerCustom }) {
		return
	}

	instances, err := s.Options.Heap.PagerInstances(ctx)
	r.Columns = append(r.Columns, "served_by", "standbys")
	for i := range all {
		var active, standbys string
		n := &all[i]
		x := instances[n.Name]
		switch {
		case n.Pager != message.PagerCustom: // both cells stay empty
		case err != nil: // not fatal: unlike PagerInstances, the rest of the listing does not depend on company 1
			active, standbys = "(unknown)", "(unknown)"
		default:
			n.ServedBy = &x.Active
			n.Standbys = append([]string{}, x.Standbys...)
			active = cmp.Or(x.Active, "(not running)")
			standbys = cmp.Or(strings.Join(x.Standbys, ", "), "(none)")
		}
		r.Rows[i] = append(r.Rows[i], active, standbys)
	}
}

// dropNamespace is `ns rm`.
func dropNamespace(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	if err := s.Confirm(c, "This will remove namespace "+name+" and all its documents."); err != nil {
		return repl.Result{}, err
	}
	if err := heap(s).DropNamespace(wait.WithProgress(c.Ctx, c.Progress.Set), name); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{Text: "removed namespace " + name + "\n", Fields: []repl.Field{{"name", name}}}, nil
}

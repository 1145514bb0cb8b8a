package document

import (
	"bytes"
	"slices"
	"strings"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// Tool exposes a function of this package with JSON input and output, for use from files and programs.
type Tool struct {
	Name  string
	Takes []string              // its inputs in order: documents, changes and an ID; an ID marked with ? is generated if it is missing
	Gives string                // hash, index, changes or document
	Does  string                // a description for the help
	run   func(*toolRun) []byte // reads the inputs by their names in Takes, and returns the JSON output
}

// The tools commit, rebase and synced serve a local copy that is edited offline. Such a document carries its pending changes,
// those that the cluster has not acknowledged yet, under an ID. See [Commit], [Rebase] and [MarkSynced].

// Tools returns all tools.
func Tools() []Tool {
	return []Tool{
		{
			Name:  "hash",
			Takes: []string{"document"},
			Gives: "hash",
			Does:  "print the hash of a document",
			run:   func(f *toolRun) []byte { return appendQuoted(nil, Hash(f.document("document"))) },
		},
		{
			Name:  "index",
			Takes: []string{"document"},
			Gives: "index",
			Does:  "print the position of each entry",
			run:   func(f *toolRun) []byte { return f.document("document").appendIndex(nil) },
		},
		{
			Name:  "diff",
			Takes: []string{"from", "to"},
			Gives: "changes",
			Does:  "print the changes that turn FROM into TO",
			run: func(f *toolRun) []byte {
				// markEdited gives new sigs to entries whose bodies were edited by hand, because diff compares only sigs.
				from, to := f.two("from", "to")
				return AppendChanges(nil, diff(from, markEdited(to, from), &f.guard))
			},
		},
		{
			Name:  "annotate",
			Takes: []string{"document", "changes"},
			Gives: "changes",
			Does:  "add the state that each change expects to find",
			run: func(f *toolRun) []byte {
				return AppendChanges(nil, annotate(f.changes(), f.document("document"), &f.guard))
			},
		},
		{
			Name:  "replay",
			Takes: []string{"document", "changes"},
			Gives: "document",
			Does:  "apply changes to a document",
			run:   func(f *toolRun) []byte { return f.done(replay(f.document("document"), f.changes(), &f.guard)) },
		},
		{
			Name:  "commit",
			Takes: []string{"older", "newer", "id?"},
			Gives: "document",
			Does:  "record in NEWER its changes since OLDER",
			run: func(f *toolRun) []byte {
				older, newer := f.two("older", "newer")
				return f.done(commit(older, markEdited(newer, older), f.id(), &f.guard))
			},
		},
		{
			Name:  "rebase",
			Takes: []string{"newer", "older", "id?"},
			Gives: "document",
			Does:  "reapply the changes in NEWER on top of OLDER",
			run: func(f *toolRun) []byte {
				newer, older := f.two("newer", "older")
				return f.done(rebase(newer, older, f.id(), &f.guard))
			},
		},
		{
			Name:  "synced",
			Takes: []string{"document", "id"},
			Gives: "document",
			Does:  "drop the changes that the cluster has acknowledged",
			run:   func(f *toolRun) []byte { return f.done(MarkSynced(f.document("document"), f.id())) },
		},
	}
}

// Form returns the tool's usage, such as commit OLDER NEWER [ID].
func (t *Tool) Form() string {
	form := t.Name
	for _, name := range t.Takes {
		if bare, optional := strings.CutSuffix(name, "?"); optional {
			form += " [" + strings.ToUpper(bare) + "]"
		} else {
			form += " " + strings.ToUpper(name)
		}
	}
	return form
}

// Input is a JSON text or an ID, and its name in error messages.
type Input struct {
	Label string
	Text  []byte
}

// Run runs the tool and returns JSON. in holds its inputs by name, and draw generates an ID.
func (t *Tool) Run(in map[string]Input, draw func() string) ([]byte, error) {
	return t.RunUntil(in, draw, func() error { return nil })
}

// RunUntil is Run for a caller that may give up. It calls stop regularly, and returns the first error that stop returns.
func (t *Tool) RunUntil(in map[string]Input, draw func() string, stop func() error) ([]byte, error) {
	f := &toolRun{in: in, draw: draw, guard: guard{stop: stop}}
	b := t.run(f)
	if f.err != nil {
		return nil, f.err
	}
	return b, nil
}

// toolRun holds the inputs of a running tool, and the first error. Its methods document, two, changes and id each read inputs.
// After an error they return empty values, so a tool's run function needs no checks, and RunUntil returns the error.
type toolRun struct {
	in    map[string]Input
	draw  func() string
	guard // limits the work; its err is the run's first error
}

// fail records err, if it is the first error. name is the label of the input at fault.
func (f *toolRun) fail(name string, err error) {
	if f.err == nil && err != nil {
		f.err = &message.Error{Code: message.InvalidArgument, Text: name, Err: err}
	}
}

// read calls parse for the input with the given name, and reports whether it succeeded. The input may be wrapped in an object,
// such as the JSON output of a command. If it has a member named in wrappers, parse reads only that member. Earlier names take
// precedence.
func (f *toolRun) read(name string, parse func(*walker), wrappers ...string) bool {
	if !f.poll() { // an earlier error, or the caller has given up
		return false
	}
	b, err := decodeValid(f.in[name].Text)
	if err == nil {
		w := newWalker(b)
		if offset := memberOffset(b, wrappers); offset > 0 {
			w.skipTo(offset)
		}
		parse(w)
		err = w.err
	}
	f.fail(f.in[name].Label, err)
	return err == nil
}

// memberOffset looks for members with the given names in the object b, which must be valid JSON. It returns the offset of the
// value of the one that comes first in names, or 0 if b has none of them, or is not an object.
func memberOffset(b []byte, names []string) (offset int) {
	w := newWalker(b)
	if w.peek() != '{' {
		return 0
	}

	_, _ = w.in.ReadToken() // the opening brace
	for len(names) > 0 && w.more() {
		name := w.skip() // with its quotes
		matches := func(s string) bool { return bytes.EqualFold(name[1:len(name)-1], []byte(s)) }
		if i := slices.IndexFunc(names, matches); i >= 0 {
			offset = w.next()
			names = names[:i] // only an earlier name can take precedence
		}

		w.skip() // the value
	}
	return offset
}

// skipTo enters an object, and moves to the value at an offset.
func (w *walker) skipTo(offset int) {
	_, _ = w.in.ReadToken() // the opening brace
	for w.next() < offset {
		w.skip()
	}
}

// document reads an input that is a document, or a command's output that contains one.
func (f *toolRun) document(name string) (d *Document) {
	// false tells the walker that the document is not nested in another one, as its __base.
	if !f.read(name, func(w *walker) { d = w.document(false) }, "document") {
		return &Document{}
	}
	return d
}

// two reads two documents, which must have the same type.
func (f *toolRun) two(a, b string) (x, y *Document) {
	x = f.document(a)
	y = f.document(b)
	if x.Keyed != y.Keyed {
		f.fail("the documents", invalid("only one of them has the _type hash, and changes cannot convert between types"))
	}
	return x, y
}

// changes reads an input that is a list of changes, or a command's output, an edit or a document that contains one.
func (f *toolRun) changes() (all []Change) {
	// listCount limits the number of changes, and nil means that the size of their entries is not added up.
	if !f.read("changes", func(w *walker) { all = w.changes(listCount, nil) }, "changes", "__changes") {
		return nil
	}
	return all
}

func (f *toolRun) id() string {
	if id := string(f.in["id"].Text); id != "" {
		return id
	}
	return f.draw()
}

// done returns a tool's document as JSON. It refuses one that neither a cluster nor another tool would accept.
func (f *toolRun) done(d *Document) []byte {
	size := 0
	for i := range d.Entries {
		size += d.Entries[i].size()
	}
	if f.err == nil {
		f.err = refusal.RewordError(tooLarge(d.ID, len(d.Entries), size))
	}
	if f.err != nil {
		return nil
	}
	return d.AppendJSON(nil, true) // true: with the positions of the entries (__index)
}

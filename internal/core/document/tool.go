package document

import (
	"encoding/json"
	"strings"

	"dmalloc/message"
)

// Tool is a function of this package that people feed with files, and programs with JSON.
type Tool struct {
	Name  string
	Takes []string // what it is fed with, in this order: documents, changes, and an id. An id that ends with ? is drawn where it is missing
	Gives string   // hash, index, changes or document
	Does  string
	run   func(*fed) []byte
}

// Tools lists all of them.
func Tools() []Tool {
	return []Tool{
		{"hash", []string{"document"}, "hash", "prints the hash of a document",
			func(f *fed) []byte { return appendQuoted(nil, Hash(f.document("document"))) }},
		{"index", []string{"document"}, "index", "prints where each entry of a document stands",
			func(f *fed) []byte { return f.document("document").appendIndex(nil) }},
		{"diff", []string{"from", "to"}, "changes", "prints what makes the second document of the first",
			func(f *fed) []byte {
				from, to := f.two("from", "to")
				return AppendChanges(nil, Diff(from, markEdited(to, from)))
			}},
		{"annotate", []string{"document", "changes"}, "changes", "notes in changes what they meet in a document",
			func(f *fed) []byte { return AppendChanges(nil, Annotate(f.changes(), f.document("document"))) }},
		{"replay", []string{"document", "changes"}, "document", "does changes on a document",
			func(f *fed) []byte { return f.done(Replay(f.document("document"), f.changes())) }},
		{"commit", []string{"older", "newer", "id?"}, "document", "gives the second one the changes from the first",
			func(f *fed) []byte {
				older, newer := f.two("older", "newer")
				return f.done(Commit(older, markEdited(newer, older), f.id()))
			}},
		{"rebase", []string{"newer", "older", "id?"}, "document", "puts the changes of the first one on the second",
			func(f *fed) []byte {
				newer, older := f.two("newer", "older")
				return f.done(Rebase(newer, older, f.id()))
			}},
		{"synced", []string{"document", "id"}, "document", "drops changes that the cluster has acknowledged",
			func(f *fed) []byte { return f.done(MarkSynced(f.document("document"), f.id())) }},
	}
}

// Form is the tool as people call it, such as commit OLDER NEWER [ID].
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

// Input is JSON, or the text of an id, and what errors call it.
type Input struct {
	Called string
	Text   []byte
}

// Run feeds the tool. in is what it takes, by its names; draw draws an id. The answer is JSON.
func (t *Tool) Run(in map[string]Input, draw func() string) ([]byte, error) {
	f := &fed{in: in, draw: draw}
	b := t.run(f)
	return b, f.err
}

// fed is what a tool is fed with, and the first thing that is wrong with it.
type fed struct {
	in   map[string]Input
	draw func() string
	err  error
}

func (f *fed) fail(name string, err error) {
	if f.err == nil && err != nil {
		f.err = &message.Error{Code: message.InvalidArgument, Text: name, Err: err}
	}
}

// document reads a document, or an answer that has one.
func (f *fed) document(name string) *Document {
	b, err := valid(f.in[name].Text)
	if err == nil {
		var answer struct{ Document json.RawMessage }
		if _ = json.Unmarshal(b, &answer); answer.Document != nil {
			b = answer.Document
		}
		var d *Document
		if d, err = Parse(b); err == nil {
			err = tooLarge(d.ID, len(d.Entries), 0) // to sort more takes long
		}
		if err == nil {
			return d
		}
	}
	f.fail(f.in[name].Called, err)
	return &Document{}
}

func (f *fed) two(a, b string) (x, y *Document) {
	if x, y = f.document(a), f.document(b); x.Keyed != y.Keyed {
		f.fail("the documents", invalid("only one of them has the _type hash, and no change makes one type of the other"))
	}
	return x, y
}

// changes reads a list of changes, or an answer, an edit or a document that has one.
func (f *fed) changes() []Change {
	b, err := valid(f.in["changes"].Text)
	if err == nil {
		var answer struct {
			Changes json.RawMessage
			Ahead   json.RawMessage `json:"__changes"`
		}
		if _ = json.Unmarshal(b, &answer); answer.Changes != nil {
			b = answer.Changes
		} else if answer.Ahead != nil {
			b = answer.Ahead
		}
		var all []Change
		if all, err = ParseChanges(b); err == nil {
			return all
		}
	}
	f.fail(f.in["changes"].Called, err)
	return nil
}

func (f *fed) id() string {
	if id := string(f.in["id"].Text); id != "" {
		return id
	}
	return f.draw()
}

func (f *fed) done(d *Document) []byte { return d.AppendJSON(nil, true) }

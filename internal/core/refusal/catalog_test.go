package refusal

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dmalloc/message"
)

// source says where a package produces stored texts.
type source struct {
	dir       string
	calls     string // functions whose literal arguments are stored, wherever the package calls them
	functions string // functions in which every literal with a space is stored
	transient string // codes that the state machine does not store
}

var sources = []source{
	{"../company", "refuse wrong full", "nothingAt validateKeyItem", "Retry Leased Fenced Busy"},
	{"../cluster/directory", "refuse lacks tooFew", "unfinished tooLong", "Retry Stale Busy"},
	{"../../../message", "", "ParseItemsInto Item.invalidReason", ""},
	{"../snapshots/translog", "", "parsePublic wrongKey", ""},
	{"../documents/document", "", "MergeTo ParseEdit tooManyChanges Edit.bounds Change.check Entry.check Entry.checkID wrongID parseFrame tooLarge", ""},
	{"../programs/coherence", "", "Step join", "Fenced Busy"},
	{"../company/keyupdate", "", "Add Resolve", ""},
	{"../company/pagestore", "", "WriteAt", ""},
	{"../tables", "", "ParseKey parseWord parseType extends", ""},
}

// exemption is the comment on the line of a text that needs no pin.
const exemption = "REFUSAL5"

// exemptLines returns the numbers of the lines that end with the exemption.
func exemptLines(fset *token.FileSet, file *ast.File) map[int]bool {
	lines := map[int]bool{}
	for _, comment := range file.Comments {
		if strings.TrimSpace(comment.Text()) == exemption {
			lines[fset.Position(comment.Pos()).Line] = true
		}
	}
	return lines
}

// storedLiterals returns every literal that can become part of a stored refusal and is not exempt, with its position.
func storedLiterals(t *testing.T, sources []source) map[string]string {
	found := map[string]string{}
	fset := token.NewFileSet()
	for _, s := range sources {
		files, _ := filepath.Glob(s.dir + "/*.go")
		missing := strings.Fields(s.functions)
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			exempt := exemptLines(fset, file)
			for _, d := range file.Decls {
				if f, ok := d.(*ast.FuncDecl); ok {
					is := func(listed string) bool { return listed == f.Name.Name || listed == receiver(f)+"."+f.Name.Name }
					missing = slices.DeleteFunc(missing, is)
					s.collect(f, slices.ContainsFunc(strings.Fields(s.functions), is), func(text string, at token.Pos) {
						if position := fset.Position(at); !exempt[position.Line] {
							found[text] = position.String()
						}
					})
				}
			}
		}
		if len(missing) > 0 {
			t.Errorf("%s has no functions %v; update sources", s.dir, missing)
		}
	}
	return found
}

// collect calls add for each stored literal in f. If whole is set, f is one of s.functions.
func (s source) collect(f ast.Node, whole bool, add func(string, token.Pos)) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CompositeLit:
			if lastName(n.Type) == "loggedError" { // see tables.ParseType: only the second field is stored
				s.collect(n.Elts[1], true, add)
				return false
			}
		case *ast.CallExpr:
			if len(n.Args) > 0 && slices.Contains(strings.Fields(s.transient), lastName(n.Args[0])) {
				return false
			}
			if slices.Contains(strings.Fields(s.calls), lastName(n.Fun)) {
				for _, a := range n.Args {
					if text, ok := literal(a); ok && text != "%s" && text != "%v" {
						add(text, a.Pos())
					}
				}
			}
		case *ast.BasicLit, *ast.BinaryExpr:
			if text, ok := literal(n.(ast.Expr)); ok {
				if whole && strings.Contains(strings.TrimSpace(text), " ") {
					add(text, n.Pos())
				}
				return false
			}
		}
		return true
	})
}

// literal evaluates a string literal or a concatenation that starts with one. Other operands become %s.
func literal(e ast.Expr) (string, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		return text, err == nil && e.Kind == token.STRING
	case *ast.BinaryExpr:
		if left, ok := literal(e.X); ok && e.Op == token.ADD {
			if right, ok := literal(e.Y); ok {
				return left + right, true
			}
			return left + "%s", true
		}
	}
	return "", false
}

func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.StarExpr:
		return lastName(e.X)
	}
	return ""
}

func receiver(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	return lastName(f.Recv.List[0].Type)
}

const plainFile = "testdata/plain.txt"

// plainTexts returns the stored texts that are displayed as they are.
func plainTexts(t *testing.T) []string {
	b, err := os.ReadFile(plainFile)
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(b), func(r rune) bool { return r == '\n' })
}

// REFUSAL1.
func TestStoredTextsArePinned(t *testing.T) {
	stored, pinned := storedLiterals(t, sources), plainTexts(t)
	eachRule(func(_ message.Code, r rule) { pinned = append(pinned, r.literals...) })

	for _, text := range pinned {
		if stored[text] == "" {
			t.Errorf("the stored text %q was changed or removed; restore it, and reword it with a rule in the catalog", text)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(stored)) {
		if !slices.Contains(pinned, text) {
			t.Errorf("%s: %q is a new stored text; entries of format 9 or older must not produce it; if they cannot, end its line with // %s",
				stored[text], text, exemption)
		}
	}
}

// REFUSAL5.
func TestExemptTextsNeedNoPin(t *testing.T) {
	const code = `package p

func apply() {
	refuse(message.Missing, "an old text")
	refuse(message.Missing, "a new text") // REFUSAL5
}
`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "p.go"), []byte(code), 0o644); err != nil {
		t.Fatal(err)
	}
	got := slices.Sorted(maps.Keys(storedLiterals(t, []source{{dir: dir, calls: "refuse"}})))
	if want := []string{"an old text"}; !slices.Equal(got, want) {
		t.Errorf("the texts to pin are %q, want %q", got, want)
	}
}

// A rule under the wrong code would never match.
func TestRulesHaveTheCodeOfTheirRefusal(t *testing.T) {
	var code strings.Builder
	for _, s := range sources {
		files, _ := filepath.Glob(s.dir + "/*.go")
		for _, name := range files {
			if b, err := os.ReadFile(name); err == nil && !strings.HasSuffix(name, "_test.go") {
				code.Write(b)
			}
		}
	}
	for c, rules := range catalog {
		for _, r := range rules {
			before, _, _ := strings.Cut(code.String(), strings.TrimSuffix(strings.TrimSuffix(strconv.Quote(r.literals[0]), `"`), "%s"))
			call := before[strings.LastIndexByte(before, '(')+1:]
			want := "invalidargument"
			if call == "code, " { // decided at run time
				continue
			}
			if _, name, ok := strings.Cut(call, "message."); ok {
				want = strings.ToLower(strings.TrimSuffix(name, ", "))
			}
			if got := strings.ReplaceAll(message.Code(c).String(), "_", ""); got != want {
				t.Errorf("the rule for %q is under %s, but the refusal has the code %s", r.literals[0], got, want)
			}
		}
	}
}

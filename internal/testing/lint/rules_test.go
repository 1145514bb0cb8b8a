package lint

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const module = "dmalloc"

// group is a layer, and what its packages may import beside each other.
type group struct {
	name    string
	below   []string // the directories that it has, with all below them
	imports []string // the groups that its packages may import, beside their own
}

// groups are the layers, from the innermost out. A new package belongs into the directory of its kind:
// internal/core, internal/server or internal/lab; a public Go package below client.
var groups = []group{
	{"message", []string{"message"}, nil},
	{"core", []string{"block", "election", "dotgen", "docs", "internal/core"}, []string{"message"}},
	{"tools", []string{"internal/sys", "internal/testing", "internal/preload"}, nil},
	{"wire", []string{"certs", "internal/transport", "internal/preload/ctlsock"}, []string{"message", "core", "tools"}},
	{"client", []string{"client", "internal/client", "internal/command"}, []string{"message", "core", "tools", "wire"}},
	{"launcher", []string{"internal/launcher"}, []string{"message", "core", "tools", "wire", "client"}},
	{"server", []string{"internal/server"}, []string{"message", "core", "tools", "wire", "client"}},
	{"node", []string{"node"}, []string{"message", "core", "tools", "wire", "client", "server"}},
	{"daemon", []string{"internal/daemon"}, []string{"message", "core", "tools", "wire", "client", "launcher", "server", "node"}},
	{"testcluster", []string{"internal/testing/testcluster"}, []string{"message", "core", "tools", "wire", "client", "server", "node"}},
	{"lab", []string{"internal/lab"}, []string{"message", "core", "tools", "wire", "client", "server"}},
	{"shell", []string{"repl"}, []string{"message", "core", "tools", "client", "lab"}},
	{"shelltest", []string{"repl/internal/stub", "repl/internal/shelltest"}, []string{"message", "core", "wire", "client", "shell"}},
	{"command", []string{"cmd"}, []string{"message", "core", "tools", "wire", "client", "launcher", "server", "node", "daemon", "lab", "shell"}},
	{"matrix", []string{"internal/testing/matrix"}, []string{"message", "core", "tools", "client", "server", "node", "testcluster", "lab", "shell"}},
	{"integration", []string{"internal/integration"}, nil}, // it has only tests
	{"e2e", []string{"internal/e2e"}, nil}, // likewise
}

// pureGroups hold the pure core.
var pureGroups = []string{"message", "core"}

// public are the packages that programs in other modules import.
var public = []string{"client", "certs", "message"}

// heavy names the one package of each dependency, by the beginning of its import paths.
var heavy = []struct{ prefix, unit string }{
	{"github.com/lni/dragonboat", "internal/server/company/owner"},
	{"github.com/mattn/go-sqlite3", "internal/server/company/sqlview"},
	{"github.com/chzyer/readline", "repl"},
	{"github.com/olekukonko/tablewriter", "repl"},
	{"charm.land/bubbletea", "repl"},
	{"github.com/emicklei/dot", "dotgen"},
	{"gonum.org/v1/gonum", "internal/launcher"},
	{"github.com/prometheus", "internal/server/observe/metrics"},
	{"github.com/fxamacker/cbor", "internal/core/tables"},
	{"github.com/hashicorp/memberlist", "internal/server/cluster/member"},
	{"github.com/tetratelabs/wazero", "internal/server/programs/job"},
	{"github.com/anishathalye/porcupine", "internal/lab/history"},
	{"github.com/spf13/cobra", "cmd"},
	{"software.sslmate.com/src/go-pkcs12", "certs"},
	{"google.golang.org/grpc", "cmd/dmalloc-bench"},
	{"google.golang.org/protobuf", "cmd/dmalloc-bench"},
}

// impure are the imports, with all below them, that a pure package does without, and what it does instead.
var impure = []struct{ prefix, instead string }{
	{"os", "take the bytes as an argument and return those to keep"},
	{"net", "return the messages to send"},
	{"syscall", "leave the system to the packages around"},
	{"C", "leave the system to the packages around"},
	{"math/rand", "take random numbers as an argument"},
	{"crypto/rand", "take random numbers as an argument"},
	{"sync", "let one goroutine of the caller own the value"},
	{"context", "do not wait: return, and be called again"},
	{"log", "return an error, or a value that the caller prints"},
	{"database", "return rows"},
}

// locked are the pure packages that may have a lock, because what they do is too small to be handed to one goroutine.
var locked = []string{"internal/core/leases/cache", "internal/core/company/pagestore"}

// partlyPure is an import whose names are judged one by one.
type partlyPure struct {
	path    string
	allowed func(name string) bool
	instead string
}

// partly are the imports of which a pure package may use some names: types and constants.
var partly = []partlyPure{
	{"time", func(name string) bool {
		return !slices.Contains([]string{".", "Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Local", "LoadLocation"}, name)
	}, "take the time as an argument"},
}

// elsewhere are the names of rules that a page of docs/design has, and a doc.go repeats one of.
var elsewhere = []string{"LEASE", "RUN"}

// rule looks at all of the source and complains about what breaks it.
type rule struct {
	name  string
	check func(all []source) []string
}

func rules() []rule {
	return []rule{
		{"imports", imports},
		{"aliases", aliases},
		{"pure", pure},
		{"heavy", heavyImports},
		{"comment", comments},
		{"labels", labels},
		{"name", names},
		{"node", nodeHolders},
		{"tests", clusterTests},
		{"shell", func(all []source) []string { return featureImports(all, "repl") }},
		{"routes", func(all []source) []string { return featureImports(all, "internal/server/web") }},
	}
}

// groupOf returns the group that lists the closest directory at or above a package, or nil if there is none.
func groupOf(unit string) *group {
	for dir := unit; dir != "."; dir = path.Dir(dir) {
		if i := slices.IndexFunc(groups, func(g group) bool { return slices.Contains(g.below, dir) }); i >= 0 {
			return &groups[i]
		}
	}
	return nil
}

// within says whether an import path is the prefix or lies below it.
func within(imported, prefix string) bool {
	return imported == prefix || strings.HasPrefix(imported, prefix+"/")
}

func imports(all []source) (complaints []string) {
	unknown := map[string]bool{}
	for _, s := range all {
		from := groupOf(path.Dir(s.path))
		if from == nil {
			if !unknown[s.unit] {
				unknown[s.unit] = true
				complaints = append(complaints, fmt.Sprintf("%s: the package %s belongs to no group; move it below internal/core, internal/server, internal/lab or client", s.path, s.unit))
			}
			continue
		}
		if s.test {
			continue
		}
		for _, imported := range s.imports() {
			if !within(imported, module) {
				continue
			}
			to := groupOf(strings.TrimPrefix(imported, module+"/"))
			if to == nil || to != from && !slices.Contains(from.imports, to.name) {
				complaints = append(complaints, fmt.Sprintf("%s: imports %s, which is not further in; own a small interface here and let a package further out hand in what has it", s.path, imported))
			}
		}
	}
	return complaints
}

// aliases wants a name in the package itself for each type of an internal package that a public API mentions:
// other modules cannot import the package that has the type.
func aliases(all []source) (complaints []string) {
	type use struct{ path, unit, of string }
	var uses []use
	named := map[string]bool{} // package and the type that it has a name for
	for _, s := range all {
		if s.test || !slices.Contains(public, s.unit) || strings.Contains(s.path, "/internal/") {
			continue
		}
		hidden := map[string]string{} // the local name of an internal package: its path
		for _, spec := range s.file.Imports {
			if imported, _ := strconv.Unquote(spec.Path.Value); within(imported, module+"/internal") {
				local := path.Base(imported)
				if spec.Name != nil {
					local = spec.Name.Name
				}
				hidden[local] = imported
			}
		}
		for _, decl := range s.file.Decls {
			if isWiring(path.Dir(s.path), decl) {
				continue
			}
			for _, part := range exported(decl) {
				ast.Inspect(part, func(n ast.Node) bool {
					if sel, ok := n.(*ast.SelectorExpr); ok {
						if x, ok := sel.X.(*ast.Ident); ok && hidden[x.Name] != "" {
							uses = append(uses, use{s.path, s.unit, hidden[x.Name] + "." + sel.Sel.Name})
						}
					}
					return true
				})
			}
			if d, ok := decl.(*ast.GenDecl); ok {
				for _, spec := range d.Specs {
					if t, ok := spec.(*ast.TypeSpec); ok && t.Assign.IsValid() && t.Name.IsExported() {
						if sel, ok := t.Type.(*ast.SelectorExpr); ok {
							if x, ok := sel.X.(*ast.Ident); ok {
								named[s.unit+" "+hidden[x.Name]+"."+sel.Sel.Name] = true
							}
						}
					}
				}
			}
		}
	}
	for _, u := range uses {
		if !named[u.unit+" "+u.of] {
			complaints = append(complaints, fmt.Sprintf("%s: the API names %s, which other modules cannot import; give it a name in %s: type X = …", u.path, u.of, u.unit))
		}
	}
	return complaints
}

// layers are the types on which the features of the client are built. Only dmalloc's own code passes them around.
var layers = []string{"rpc.Client", "kv.Store", "memory.Client"}

// isWiring reports whether decl connects a feature package to the rest of dmalloc: it is a Config, or a function that takes a layer.
func isWiring(dir string, decl ast.Decl) bool {
	if path.Dir(dir) != "client" || dir == "client/copy" || dir == "client/mem" {
		return false
	}
	switch d := decl.(type) {
	case *ast.FuncDecl:
		return slices.ContainsFunc(d.Type.Params.List, func(f *ast.Field) bool { return isLayer(f.Type) })
	case *ast.GenDecl:
		return d.Tok == token.TYPE && len(d.Specs) == 1 && d.Specs[0].(*ast.TypeSpec).Name.Name == "Config"
	}
	return false
}

func isLayer(t ast.Expr) bool {
	return slices.Contains(layers, strings.TrimPrefix(types.ExprString(t), "*"))
}

// exported are the parts of a declaration that another package sees: signatures, and the exported fields and
// methods of exported types.
func exported(decl ast.Decl) (parts []ast.Node) {
	switch d := decl.(type) {
	case *ast.FuncDecl:
		if d.Name.IsExported() && (d.Recv == nil || receiver(d).IsExported()) {
			parts = append(parts, d.Type)
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			t, ok := spec.(*ast.TypeSpec)
			if !ok || !t.Name.IsExported() {
				continue
			}
			var members *ast.FieldList
			switch of := t.Type.(type) {
			case *ast.StructType:
				members = of.Fields
			case *ast.InterfaceType:
				members = of.Methods
			default:
				parts = append(parts, t.Type)
				continue
			}
			for _, m := range members.List {
				isVisible := len(m.Names) == 0 || slices.ContainsFunc(m.Names, (*ast.Ident).IsExported)
				if isVisible && !isLayer(m.Type) {
					parts = append(parts, m.Type)
				}
			}
		}
	}
	return parts
}

// receiver is the name of the type that a method belongs to.
func receiver(d *ast.FuncDecl) (name *ast.Ident) {
	ast.Inspect(d.Recv.List[0].Type, func(n ast.Node) bool {
		if x, ok := n.(*ast.Ident); ok && name == nil {
			name = x
		}
		return name == nil
	})
	return name
}

func pure(all []source) (complaints []string) {
	for _, s := range all {
		if g := groupOf(s.unit); s.test || g == nil || !slices.Contains(pureGroups, g.name) {
			continue
		}
		complain := func(what, instead string) {
			complaints = append(complaints, fmt.Sprintf("%s: %s, but %s is pure; %s", s.path, what, path.Dir(s.path), instead))
		}
		for _, spec := range s.file.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			if i := slices.IndexFunc(partly, func(p partlyPure) bool { return p.path == imported }); i >= 0 {
				p := partly[i]
				for _, name := range s.used(spec, imported) {
					if !p.allowed(name) {
						complain("uses "+imported+"."+name, p.instead)
					}
				}
				continue
			}
			for _, p := range impure {
				if within(imported, p.prefix) && !(p.prefix == "sync" && slices.Contains(locked, path.Dir(s.path))) {
					complain("imports "+imported, p.instead)
				}
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if _, ok := n.(*ast.GoStmt); ok {
				complain("has a go statement", "return what is to be done, and let the caller decide where it runs")
			}
			return true
		})
	}
	return complaints
}

// used lists the names of an imported package that the file mentions; "." stands for all of a dot import.
func (s *source) used(spec *ast.ImportSpec, imported string) (names []string) {
	local := path.Base(imported)
	if spec.Name != nil {
		local = spec.Name.Name
	}
	if local == "." {
		return []string{"."}
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok {
			// A name that the file itself declares has an object; a package has none.
			if x, ok := sel.X.(*ast.Ident); ok && x.Name == local && x.Obj == nil {
				names = append(names, sel.Sel.Name)
			}
		}
		return true
	})
	slices.Sort(names)
	return slices.Compact(names)
}

func heavyImports(all []source) (complaints []string) {
	for _, s := range all {
		if s.test {
			continue
		}
		for _, imported := range s.imports() {
			for _, h := range heavy {
				if within(imported, h.prefix) && !s.belongsTo(h.unit) {
					complaints = append(complaints, fmt.Sprintf("%s: imports %s, which only %s may import; get what you need from that package, through an interface that you declare here", s.path, imported, h.unit))
				}
			}
		}
	}
	return complaints
}

func comments(all []source) (complaints []string) {
	has, seen := map[string]bool{}, map[string]bool{}
	var directories []string
	for _, s := range all {
		if s.test {
			continue
		}
		dir := path.Dir(s.path)
		if !seen[dir] {
			seen[dir] = true
			directories = append(directories, dir)
		}
		text := s.file.Doc.Text()
		if path.Base(s.path) == commentFile(&s) && strings.TrimSpace(text) != "" && (s.file.Name.Name == "main" || strings.HasPrefix(text, "Package "+s.file.Name.Name+" ")) {
			has[dir] = true
		}
	}
	for _, dir := range directories {
		if !has[dir] {
			complaints = append(complaints, fmt.Sprintf("%s: no package comment in doc.go (main.go of a command); say there what the package is for, draw it, and name its invariants, beginning with \"Package NAME \"", dir))
		}
	}
	return complaints
}

// label is the name of an invariant where doc.go makes it, and what the invariant is.
var label = regexp.MustCompile(`(?m)^\s*([A-Z]+)([0-9]+)  \S`)

// labels wants each invariant of a doc.go to be named after its package, or its singular, so that one search leads to the
// invariant, its check and its test.
func labels(all []source) (complaints []string) {
	of := map[string]string{}
	for _, s := range all {
		if s.test || path.Base(s.path) != "doc.go" {
			continue
		}
		for _, m := range label.FindAllStringSubmatch(s.file.Doc.Text(), -1) {
			name := m[1] + m[2]
			if want := strings.ToUpper(s.file.Name.Name); m[1] != want && m[1]+"S" != want && !slices.Contains(elsewhere, m[1]) {
				complaints = append(complaints, fmt.Sprintf("%s: the invariant %s is not named after its package; call it %s%s", s.path, name, want, m[2]))
			}
			if of[name] != "" {
				complaints = append(complaints, fmt.Sprintf("%s: %s has an invariant %s, too", s.path, of[name], name))
			}
			of[name] = s.path
		}
	}
	return complaints
}

func commentFile(s *source) string {
	if s.file.Name.Name == "main" {
		return "main.go"
	}
	return "doc.go"
}

func names(all []source) (complaints []string) {
	for _, s := range all {
		name := strings.TrimSuffix(s.file.Name.Name, "_test")
		if name == "util" || name == "utils" || slices.Contains(strings.Split(s.path, "/"), "util") {
			complaints = append(complaints, fmt.Sprintf("%s: package %s says nothing; put each function where it is used, or into a package with a name of its own", s.path, name))
		}
	}
	return complaints
}

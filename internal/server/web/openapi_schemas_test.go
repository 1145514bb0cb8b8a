package web

import (
	"encoding/json"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

func TestSchemasAreNamed(t *testing.T) {
	s := newSchemaSet()
	encoded := string(message.JSON(s.describe(routes())))
	if len(s.problems) > 0 {
		t.Fatal(strings.Join(s.problems, "\n"))
	}
	used := map[string]bool{}
	for _, match := range regexp.MustCompile(jsonschema.RefPrefix+`([^"]*)`).FindAllStringSubmatch(encoded, -1) {
		if used[match[1]] = true; s.named[match[1]] == nil {
			t.Errorf("the schema %s is used but not defined", match[1])
		}
	}
	pascalCase := regexp.MustCompile(`^[A-Z][A-Za-z0-9]+$`)
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(s.named)), maps.Values(s.typeNames)) {
		if !used[name] || !pascalCase.MatchString(name) {
			t.Errorf("the schema name %s is unused, or is not in PascalCase", name)
		}
	}
	for key := range s.properties {
		name, property, _ := strings.Cut(key, ".")
		if properties, _ := s.named[name]["properties"].(object); properties[property] == nil {
			t.Errorf("%s does not exist; remove it from its feature's Properties", key)
		}
	}
	type body struct {
		Content map[string]struct {
			Schema struct {
				Ref string `json:"$ref"`
			}
		}
	}
	var described struct {
		Paths map[string]map[string]struct {
			RequestBody body
			Responses   map[string]body
		}
	}
	if err := json.Unmarshal([]byte(encoded), &described); err != nil {
		t.Fatal(err)
	}
	for path, operations := range described.Paths {
		for method, op := range operations {
			for _, body := range append(slices.Collect(maps.Values(op.Responses)), op.RequestBody) {
				if media, ok := body.Content["application/json"]; ok && media.Schema.Ref == "" {
					t.Errorf("%s %s has a JSON body without a named schema; return a struct, or set the route's Response or ResponseName", method, path)
				}
			}
		}
	}
}

func TestSchemaNamesAreStable(t *testing.T) {
	const file = "testdata/schema-names.txt"
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	s := newSchemaSet()
	s.describe(routes())
	pinned, names := strings.Fields(string(b)), slices.Sorted(maps.Keys(s.named))
	for _, name := range pinned {
		if !slices.Contains(names, name) {
			t.Fatalf("the schema %s was renamed or removed, which breaks programs that use generated clients", name)
		}
	}
	if os.Getenv("DMALLOC_REWRITE") != "" {
		if err := os.WriteFile(file, []byte(strings.Join(names, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if added := slices.DeleteFunc(names, func(name string) bool { return slices.Contains(pinned, name) }); len(added) > 0 {
		t.Errorf("%s lacks %v; run `DMALLOC_REWRITE=1 go test ./internal/server/web -run %s`", file, added, t.Name())
	}
}

func TestSchemasOfANewRoute(t *testing.T) {
	type widget struct{}
	s := newSchemaSet()
	s.describe([]Route{
		{Name: "addWidget", Body: []input.Field{{Name: "spec", Kind: input.Any, Required: true}, {Name: "size", Kind: input.Nested, Of: &input.Object{}}}, Response: widget{}},
		{Name: "addWidget", Body: []input.Field{}, Response: []any{}},
		{Name: "watchWidgets", ContentType: EventStream},
	})
	got := strings.Join(s.problems, "\n")
	for _, want := range []string{`add "web.widget": `, `add "AddWidgetRequest.spec": `, `field "size" has no schema name`, "the events of watchWidgets have no schemas",
		"two different schemas are named AddWidgetRequest", "interface {} cannot be derived"} {
		if !strings.Contains(got, want) {
			t.Errorf("no problem mentions %s:\n%s", want, got)
		}
	}
}

package page

import (
	"embed"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/server/web/client"
)

// All modules become one, so a name that two of them declare would stop the page.
func TestPageModules(t *testing.T) {
	checkModules(t, pageSource, modules)
	checkModules(t, client.Source, clientModules)
	if all, err := pageSource.ReadDir("."); err != nil || len(all) != len(modules)+2 {
		t.Errorf("%d files are embedded, %v; the page has %d modules, its HTML and its style", len(all), err, len(modules))
	}
}

func checkModules(t *testing.T, from embed.FS, modules []string) {
	t.Helper()
	declared := map[string]string{}
	for _, m := range modules {
		b := embedded(from, m+".js")
		for _, name := range regexp.MustCompile(`(?m)^(?:export )?(?:async )?(?:const|let|function|class) (\w+)`).FindAllSubmatch(b, -1) {
			if other := declared[string(name[1])]; other != "" {
				t.Errorf("%s.js and %s.js both declare %s", other, m, name[1])
			}
			declared[string(name[1])] = m
		}
		for _, imported := range regexp.MustCompile(`(?m)^import [^;]* from "\./(\w+)\.js";$`).FindAllSubmatch(b, -1) {
			before := strings.Index(strings.Join(modules, " ")+" ", string(imported[1])+" ")
			if before < 0 || before > strings.Index(strings.Join(modules, " ")+" ", m+" ") {
				t.Errorf("%s.js imports %s.js, which does not stand before it in modules", m, imported[1])
			}
		}
	}
	if left := regexp.MustCompile(`(?m)^(import|export|/\*\*|//).*`).Find(bundle(from, modules)); left != nil {
		t.Errorf("the bundle still has %s", left)
	}
}

// client.js refuses at the call what a node would refuse, so it repeats the node's limits.
func TestClientLimits(t *testing.T) {
	source := string(embedded(client.Source, "values.js"))
	for name, n := range map[string]int{"maxEntries": document.MaxEntries, "maxContentBytes": document.MaxContent, "maxIdBytes": document.MaxID, "maxDepth": document.MaxDepth} {
		if line := fmt.Sprintf("const %s = %d;", name, n); !strings.Contains(source, line) {
			t.Errorf("values.js lacks %s", line)
		}
	}
}

func TestPageNeverInterpretsText(t *testing.T) {
	for _, m := range modules {
		if found := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|DOMParser|\beval\(|new Function`).Find(source(m + ".js")); found != nil {
			t.Errorf("%s.js uses %s: users' text must stay text", m, found)
		}
	}
}

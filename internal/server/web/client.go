package web

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"regexp"

	"github.com/tdewolff/minify/v2/js"
)

//go:embed client/*.js client/list/*
var clientSource embed.FS

// clientModules are the parts of /client.js, each after those that it uses.
var clientModules = []string{"document", "values", "arguments", "copy", "keeper", "events", "link", "client"}

// clientFiles are what a page needs to use documents, and an example that does.
func clientFiles() map[string]*pageFile {
	read := func(name string) []byte { return embedded(clientSource, "client/"+name) }
	html := read("list/list.html")
	list := newPageFile("text/html; charset=utf-8", html)
	list.inline = sha256.Sum256(inline.FindSubmatch(html)[1])
	return map[string]*pageFile{
		"/client.js":      newPageFile("text/javascript; charset=utf-8", clientScript()),
		"/list":           list,
		"/list.css":       newPageFile("text/css; charset=utf-8", read("list/list.css")),
		"/list-worker.js": newPageFile("text/javascript; charset=utf-8", read("list/worker.js")),
	}
}

var (
	inline    = regexp.MustCompile(`(?s)<script type="module">(.*?)</script>`)
	functions = regexp.MustCompile(`(?ms)^(?:async )?function (\w+)\(.*?^}\n`)
)

// clientScript bundles the modules into one that exports open, drops the functions that nothing calls, and minifies the rest.
func clientScript() []byte {
	all := append(bundle(clientSource, "client", clientModules), "return open;\n"...)
	for before := 0; before != len(all); {
		before = len(all)
		text := all
		all = functions.ReplaceAllFunc(text, func(f []byte) []byte {
			name := functions.FindSubmatch(f)[1]
			uses := regexp.MustCompile(`\b` + string(name) + `\b`)
			if len(uses.FindAll(text, -1)) == len(uses.FindAll(f, -1)) {
				return nil
			}
			return f
		})
	}
	var small bytes.Buffer
	wrapped := fmt.Appendf(nil, "const open = (() => {\n%s})();", all) // the minifier shortens only local names
	if err := js.Minify(nil, &small, bytes.NewReader(wrapped), nil); err != nil {
		panic(fmt.Sprintf("minify client.js: %v", err)) // a programmer's mistake, which every test of the page meets
	}
	return append(small.Bytes(), ";\nexport { open };\n"...)
}

// listPolicy is pagePolicy for the example. It is one file that people can copy, so its script stands in it, and this very script may
// run. It goes on at another node if its own dies, so it may reach those, and nothing else.
func (c *call) listPolicy(f *pageFile) string {
	nodes := ""
	for _, o := range c.nodeOrigins().Origins {
		nodes += " " + o + "/v1/"
	}
	return "default-src 'none'; script-src 'self' 'sha256-" + base64.StdEncoding.EncodeToString(f.inline[:]) + "'; style-src 'self'; img-src data:; connect-src 'self'" + nodes +
		"; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
}

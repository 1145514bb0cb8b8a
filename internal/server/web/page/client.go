package page

import (
	"crypto/sha256"
	"encoding/base64"
	"regexp"

	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/client"
)

// clientModules are the parts of /client.js, each after those that it uses.
var clientModules = []string{"document", "values", "arguments", "copy", "keeper", "events", "link", "client"}

// clientFiles are what a page needs to use documents, and an example that does.
func clientFiles() map[string]*pageFile {
	read := func(name string) []byte { return embedded(client.Source, name) }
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

var inline = regexp.MustCompile(`(?s)<script type="module">(.*?)</script>`)

// clientScript bundles the modules into one that exports open.
func clientScript() []byte {
	return append(bundle(client.Source, clientModules), "export { open };\n"...)
}

// listPolicy is pagePolicy for the example. It is one file that people can copy, so its script stands in it, and this very script may
// run. It goes on at another node if its own dies, so it may reach those, and nothing else.
func listPolicy(c *web.Call, f *pageFile) string {
	nodes := ""
	for _, o := range c.NodeOrigins().Origins {
		nodes += " " + o + "/v1/"
	}
	return "default-src 'none'; script-src 'self' 'sha256-" + base64.StdEncoding.EncodeToString(f.inline[:]) + "'; style-src 'self'; img-src data:; connect-src 'self'" + nodes +
		"; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
}

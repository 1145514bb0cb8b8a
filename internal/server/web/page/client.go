package page

import (
	"crypto/sha256"
	"encoding/base64"
	"regexp"

	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/client"
)

// clientModules are the modules of /client.js, in dependency order.
var clientModules = []string{"document", "numbers", "values", "arguments", "copy", "keeper", "events", "budget", "link", "client"}

// clientFiles returns the browser library and its example, by path.
func clientFiles() map[string]*pageFile {
	read := func(name string) []byte { return embedded(client.Source, name) }
	html := read("list/list.html")
	list := newPageFile("text/html; charset=utf-8", html)
	list.inline = sha256.Sum256(inlineScript.FindSubmatch(html)[1])
	return map[string]*pageFile{
		"/client.js":      newPageFile("text/javascript; charset=utf-8", clientScript()),
		"/list":           list,
		"/list.css":       newPageFile("text/css; charset=utf-8", read("list/list.css")),
		"/list-worker.js": newPageFile("text/javascript; charset=utf-8", read("list/worker.js")),
	}
}

// inlineScript captures the source of a page's inline script.
var inlineScript = regexp.MustCompile(`(?s)<script type="module">(.*?)</script>`)

// clientScript bundles the modules into one that exports open.
func clientScript() []byte {
	return append(bundle(client.Source, clientModules), "export { open };\n"...)
}

// listPolicy returns the Content-Security-Policy of the example /list. The example is a single file for people to copy, so its
// script is inline, and the policy allows that script by its hash. The example fails over to other nodes, so it may connect to
// them, and to nothing else.
func listPolicy(c *web.Call, f *pageFile) string {
	nodes := ""
	for _, o := range c.NodeOrigins().Origins {
		nodes += " " + o + "/v1/"
	}
	scriptHash := base64.StdEncoding.EncodeToString(f.inline[:])
	return "default-src 'none'; script-src 'self' 'sha256-" + scriptHash + "'; style-src 'self'; img-src data:; " +
		"connect-src 'self'" + nodes + "; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
}

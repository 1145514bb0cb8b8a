package web

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
)

// pagePolicy lets the page load its own files and nothing else, and send nothing to others: of other addresses it may only ask
// whether a node lives there, for the case that its own node dies. Nobody can put it into a frame and have a visitor click there.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self' http://*:*/healthz https://*:*/healthz; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

//go:embed page/index.html page/page.css page/*.js
var pageSource embed.FS

// modules are the page's scripts, each after those that it uses.
var modules = []string{"state", "dom", "layout", "figure", "companies", "stream", "breaker", "data", "timeline", "save", "page"}

// pageFile is a file of the page as it is served.
type pageFile struct {
	kind          string
	plain, zipped []byte
	tag           string
	inline        [sha256.Size]byte // of the script that stands in it, if there is one
}

// pageFiles are the files of the page by their path. They are the same for every cluster and tell nothing of it, so they need no
// token (WEB7).
var pageFiles = sync.OnceValue(func() map[string]*pageFile {
	files := clientFiles()
	files["/"] = newPageFile("text/html; charset=utf-8", source("index.html"))
	files["/page/page.css"] = newPageFile("text/css; charset=utf-8", source("page.css"))
	script := append(bundle(clientSource, "client", []string{"events"}), bundle(pageSource, "page", modules)...) // one event parser for both
	files["/page/page.js"] = newPageFile("text/javascript; charset=utf-8", script)
	return files
})

func pageRoutes() []route {
	return []route{
		{method: "GET", path: "/", name: "page", scope: scopePublic, about: "get the dashboard, a web page for watching the cluster and injecting faults", status: http.StatusOK, contentType: "text/html; charset=utf-8", unlimited: true, handler: handleRaw((*call).serveFile)},
		{method: "GET", path: "/page/page.css", name: "pageStyle", scope: scopePublic, about: "get the dashboard's style sheet", status: http.StatusOK, contentType: "text/css; charset=utf-8", unlimited: true, handler: handleRaw((*call).serveFile)},
		{method: "GET", path: "/page/page.js", name: "pageScript", scope: scopePublic, about: "get the dashboard's script", status: http.StatusOK, contentType: "text/javascript; charset=utf-8", unlimited: true, handler: handleRaw((*call).serveFile)},
		{method: "GET", path: "/client.js", name: "client", scope: scopeShared, about: "get the JavaScript client for documents, which also works offline", status: http.StatusOK, contentType: "text/javascript; charset=utf-8", unlimited: true, handler: handleRaw((*call).serveFile)},
		{method: "GET", path: "/list", name: "list", scope: scopePublic, about: "get the shared list, an example application of /client.js", status: http.StatusOK, contentType: "text/html; charset=utf-8", unlimited: true, handler: handleRaw((*call).serveFile)},
		{method: "GET", path: "/list.css", name: "listStyle", scope: scopePublic, about: "get the example's style sheet", status: http.StatusOK, contentType: "text/css; charset=utf-8", unlimited: true, handler: handleRaw((*call).serveFile)},
		{method: "GET", path: "/list-worker.js", name: "listWorker", scope: scopePublic, about: "get the service worker that lets the example load offline", status: http.StatusOK, contentType: "text/javascript; charset=utf-8", unlimited: true, handler: handleRaw((*call).serveFile)},
	}
}

func source(name string) []byte { return embedded(pageSource, "page/"+name) }

func embedded(from embed.FS, name string) []byte {
	b, err := from.ReadFile(name)
	if err != nil {
		panic(fmt.Sprintf("read an embedded file of the web page: %v", err)) // a programmer's mistake, which every test meets
	}
	return b
}

func newPageFile(kind string, b []byte) *pageFile {
	sum := sha256.Sum256(b)
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	_, _ = z.Write(b) // into memory
	_ = z.Close()
	return &pageFile{kind: kind, plain: b, zipped: zipped.Bytes(), tag: `"` + hex.EncodeToString(sum[:16]) + `"`}
}

var (
	comments = regexp.MustCompile(`(?m)^\s*(//.*|/\*\*(?s:.*?)\*/)\n`)
	imports  = regexp.MustCompile(`(?m)^import [^;]*;\n`)
	exports  = regexp.MustCompile(`(?m)^export `)
)

// bundle is all modules as one, without the comments that stand in lines of their own: one request fetches it, and the page can
// write itself into a single file. Names are unique over all modules, which the linter checks.
func bundle(from embed.FS, folder string, modules []string) []byte {
	var all bytes.Buffer
	for _, m := range modules {
		b := embedded(from, folder+"/"+m+".js")
		b = comments.ReplaceAll(b, nil)
		b = imports.ReplaceAll(b, nil)
		all.Write(exports.ReplaceAll(b, nil))
	}
	return all.Bytes()
}

func (c *call) serveFile() error {
	f := pageFiles()[c.route.path]
	h := c.w.Header()
	h.Set("Cache-Control", "no-cache") // kept, and asked for again: a newer version comes at once
	h.Set("Content-Security-Policy", pagePolicy)
	if f.inline != ([sha256.Size]byte{}) {
		h.Set("Content-Security-Policy", c.listPolicy(f))
	}
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Add("Vary", "Accept-Encoding")
	if ok, err := c.readAllowed(resource{kind: "file", tags: []string{f.tag}}); !ok {
		return err
	}
	b := f.plain
	if strings.Contains(c.r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		b = f.zipped
	}
	return writeBody(c.w, http.StatusOK, f.kind, b)
}

package page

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

	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/client"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: pageRoutes(),
	}
}

// pagePolicy is the dashboard's Content-Security-Policy. The page may load only its own files. At other addresses it may request only
// /healthz, to find a live node if its own fails. It cannot be framed, which prevents clickjacking.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; " +
	"connect-src 'self' http://*:*/healthz https://*:*/healthz; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

//go:embed index.html page.css *.js
var pageSource embed.FS

// modules are the dashboard's scripts, in dependency order.
var modules = []string{
	"state", "dom", "layout", "figure", "companies", "stream", "breaker", "data",
	"timeline", "replay", "stepper", "raft", "save", "carry", "page",
}

// pageFile is a file of the page as it is served.
type pageFile struct {
	contentType string
	plain       []byte
	zipped      []byte // plain, compressed with gzip
	etag        string
	inline      [sha256.Size]byte // the hash of its inline script, if it has one
}

// pageFiles returns the static files by path. They are the same for every cluster and reveal nothing about it, so they need no token
// (WEB7).
var pageFiles = sync.OnceValue(func() map[string]*pageFile {
	files := clientFiles()
	files["/"] = newPageFile("text/html; charset=utf-8", source("index.html"))
	files["/page/page.css"] = newPageFile("text/css; charset=utf-8", source("page.css"))
	// The dashboard parses server-sent events with the library's module "events".
	script := append(bundle(client.Source, []string{"events"}), bundle(pageSource, modules)...)
	files["/page/page.js"] = newPageFile("text/javascript; charset=utf-8", script)
	return files
})

func pageRoutes() []web.Route {
	return []web.Route{
		{
			Method:      "GET",
			Path:        "/",
			Name:        "page",
			About:       "get the dashboard, a web page for watching the cluster and injecting faults",
			Scope:       web.ScopePublic,
			Status:      http.StatusOK,
			ContentType: "text/html; charset=utf-8",
			Unlimited:   true,
			Handler:     web.HandleRaw(serveFile),
		},
		{
			Method:      "GET",
			Path:        "/page/page.css",
			Name:        "pageStyle",
			About:       "get the dashboard's style sheet",
			Scope:       web.ScopePublic,
			Status:      http.StatusOK,
			ContentType: "text/css; charset=utf-8",
			Unlimited:   true,
			Handler:     web.HandleRaw(serveFile),
		},
		{
			Method:      "GET",
			Path:        "/page/page.js",
			Name:        "pageScript",
			About:       "get the dashboard's script",
			Scope:       web.ScopePublic,
			Status:      http.StatusOK,
			ContentType: "text/javascript; charset=utf-8",
			Unlimited:   true,
			Handler:     web.HandleRaw(serveFile),
		},
		{
			Method:      "GET",
			Path:        "/client.js",
			Name:        "client",
			About:       "get the JavaScript client for documents, which also works offline",
			Scope:       web.ScopeShared,
			Status:      http.StatusOK,
			ContentType: "text/javascript; charset=utf-8",
			Unlimited:   true,
			Handler:     web.HandleRaw(serveFile),
		},
		{
			Method:      "GET",
			Path:        "/list",
			Name:        "list",
			About:       "get the shared list, an example application of /client.js",
			Scope:       web.ScopePublic,
			Status:      http.StatusOK,
			ContentType: "text/html; charset=utf-8",
			Unlimited:   true,
			Handler:     web.HandleRaw(serveFile),
		},
		{
			Method:      "GET",
			Path:        "/list.css",
			Name:        "listStyle",
			About:       "get the example's style sheet",
			Scope:       web.ScopePublic,
			Status:      http.StatusOK,
			ContentType: "text/css; charset=utf-8",
			Unlimited:   true,
			Handler:     web.HandleRaw(serveFile),
		},
		{
			Method:      "GET",
			Path:        "/list-worker.js",
			Name:        "listWorker",
			About:       "get the service worker that lets the example load offline",
			Scope:       web.ScopePublic,
			Status:      http.StatusOK,
			ContentType: "text/javascript; charset=utf-8",
			Unlimited:   true,
			Handler:     web.HandleRaw(serveFile),
		},
	}
}

func source(name string) []byte { return embedded(pageSource, name) }

func embedded(from embed.FS, name string) []byte {
	b, err := from.ReadFile(name)
	if err != nil {
		panic(fmt.Sprintf("read an embedded file of the web page: %v", err)) // a programming error, which any test would hit
	}
	return b
}

func newPageFile(contentType string, b []byte) *pageFile {
	sum := sha256.Sum256(b)
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	_, _ = z.Write(b) // into memory
	_ = z.Close()
	return &pageFile{
		contentType: contentType,
		plain:       b,
		zipped:      zipped.Bytes(),
		etag:        `"` + hex.EncodeToString(sum[:16]) + `"`,
	}
}

var (
	comments = regexp.MustCompile(`(?m)^\s*(//.*|/\*\*(?s:.*?)\*/)\n`)
	imports  = regexp.MustCompile(`(?m)^import [^;]*;\n`)
	exports  = regexp.MustCompile(`(?m)^export `)
)

// bundle concatenates modules and strips their full-line comments, so that one request fetches them, and the page can save itself as a
// single file. The linter checks that names are unique across modules.
func bundle(from embed.FS, modules []string) []byte {
	var all bytes.Buffer
	for _, m := range modules {
		b := embedded(from, m+".js")
		b = comments.ReplaceAll(b, nil)
		b = imports.ReplaceAll(b, nil)
		all.Write(exports.ReplaceAll(b, nil))
	}
	return all.Bytes()
}

// serveFile sends the static file at the route's path.
func serveFile(c *web.Call) error {
	f := pageFiles()[c.Route.Path]
	h := c.W.Header()
	h.Set("Cache-Control", "no-cache") // cached but revalidated, so that an upgrade takes effect immediately
	h.Set("Content-Security-Policy", pagePolicy)
	if f.inline != ([sha256.Size]byte{}) { // only the example /list has an inline script
		h.Set("Content-Security-Policy", listPolicy(c, f))
	}
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Add("Vary", "Accept-Encoding")

	if ok, err := c.ReadAllowed(web.Resource{Kind: "file", Tags: []string{f.etag}}); !ok {
		return err
	}

	b := f.plain
	if strings.Contains(c.R.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		b = f.zipped
	}
	return web.WriteBody(c.W, http.StatusOK, f.contentType, b)
}

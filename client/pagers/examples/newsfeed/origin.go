package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
)

const pageSize = 5

type story struct {
	ID    int    `json:"id"`
	Title string `json:"title"`
}

// page is a response of the news API. Next is the cursor of the following page, or empty.
type page struct {
	Stories []story `json:"stories"`
	Next    string  `json:"next"`
}

// origin simulates a web service that is independent of dmalloc. A cursor is the ID of a page's newest story, so only the
// page "latest" ever changes.
type origin struct {
	mu     sync.Mutex
	titles []string
}

func newOrigin() http.Handler {
	o := new(origin)
	for i := range 12 {
		o.titles = append(o.titles, fmt.Sprint("Story ", i+1))
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /stories/{cursor}", o.list)
	mux.HandleFunc("POST /stories", o.publish)
	return mux
}

// list serves the page that begins at a cursor, newest story first.
func (o *origin) list(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	titles := o.titles
	o.mu.Unlock()

	id, _ := strconv.Atoi(r.PathValue("cursor"))
	if r.PathValue("cursor") == "latest" {
		id = len(titles)
	}
	if id < 1 || id > len(titles) {
		http.NotFound(w, r)
		return
	}

	var p page
	for ; id > 0 && len(p.Stories) < pageSize; id-- {
		p.Stories = append(p.Stories, story{ID: id, Title: titles[id-1]})
	}
	if id > 0 {
		p.Next = strconv.Itoa(id)
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(p) // it fails only if the client has gone
}

// publish adds a story, whose title is the request's body.
func (o *origin) publish(w http.ResponseWriter, r *http.Request) {
	title, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 200))
	if err != nil {
		http.Error(w, "a title has at most 200 bytes", http.StatusBadRequest)
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.titles = append(o.titles, string(title))
	w.WriteHeader(http.StatusCreated)
}

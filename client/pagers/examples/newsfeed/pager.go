package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// options are the namespace's options.
type options struct {
	URL string `json:"url"`
}

// feed is the pager. It has no Write handler, so all writes are rejected.
type feed struct {
	*client.Pager
	watched sync.Map // the IDs of the pages to refresh
}

func newFeed(heap *client.Heap, namespace string) *feed {
	f := new(feed)
	f.Pager = heap.NewPager(namespace, client.PagerConfig{Load: f.load, Unwatch: f.unwatch, Active: f.refresh})
	return f
}

// load answers a read, or the first watcher of a page, with the API's current version.
func (f *feed) load(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
	if c.Kind == client.PagerWatch {
		f.watched.Store(c.Document, true)
	}
	return fetch(ctx, c.Options, c.Document)
}

// unwatch leaves the page in the cache, so that its next watcher has something to show at once.
func (f *feed) unwatch(_ context.Context, c *client.PagerCall) (*client.Document, error) {
	f.watched.Delete(c.Document)
	return nil, nil
}

// refresh pushes the watched pages once a second. It need not compare them: a push that changes nothing causes no event.
func (f *feed) refresh(ctx context.Context, settings json.RawMessage) {
	tick := time.Tick(time.Second)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		for id := range f.watched.Range {
			if err := f.refreshPage(ctx, settings, id.(string)); err != nil && ctx.Err() == nil {
				log.Printf("cannot refresh %q: %v", id, err)
			}
		}
	}
}

// refreshPage pushes the API's current version of a page. If the page is gone, it pushes nil, which removes it from the cache.
func (f *feed) refreshPage(ctx context.Context, settings json.RawMessage, id string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	d, err := fetch(ctx, settings, id)
	if err == nil || errors.Is(err, client.ErrNoDocument) {
		_, err = f.Push(ctx, id, d)
	}
	return err
}

// fetch turns a page of the news API into a document.
func fetch(ctx context.Context, settings json.RawMessage, id string) (*client.Document, error) {
	var o options
	if err := json.Unmarshal(settings, &o); err != nil {
		return nil, err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, o.URL+"/stories/"+url.PathEscape(id), nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	switch response.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound:
		return nil, client.ErrNoDocument
	default:
		return nil, fmt.Errorf("the news API returned %s", response.Status)
	}

	var p page
	if err := json.NewDecoder(response.Body).Decode(&p); err != nil {
		return nil, err
	}
	d := &client.Document{Next: p.Next}
	for _, s := range p.Stories {
		body := message.JSON(map[string]string{"title": s.Title})
		d.Entries = append(d.Entries, client.DocumentEntry{ID: strconv.Itoa(s.ID), Body: body})
	}
	return d, nil
}

package testcluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"dmalloc/message"
	"dmalloc/node"
)

// NewLive starts three nodes, and creates "cursors", a namespace of live documents. The context ends after a minute.
func NewLive(t testing.TB) (*Cluster, context.Context) {
	t.Helper()
	c := New(t, 3)
	return c.withLive()
}

// WaitRows polls until node n itself answers an SQL query with the given rows, as fmt prints them. A follower may lag.
func (c *Cluster) WaitRows(n *node.Node, query, want string) {
	c.T.Helper()
	var got string
	matched := poll(func() bool {
		m := message.New(message.SQL)
		m.Data = []byte(query)
		replies := make(chan *message.Message, 1)
		n.Handle(m, func(a *message.Message) { replies <- a })
		a := <-replies
		if err := a.Err(); err != nil {
			c.T.Fatalf("%s: %v", query, err)
		}

		var rows message.Rows
		decoder := json.NewDecoder(bytes.NewReader(a.Data))
		decoder.UseNumber()
		if err := decoder.Decode(&rows); err != nil {
			c.T.Fatalf("%s: %v", query, err)
		}
		got = fmt.Sprint(rows.Rows)
		return got == want
	})
	if !matched {
		c.T.Fatalf("%s returns %s, want %s", query, got, want)
	}
}

// NewSmallLive starts one node with one small company and the live namespace "cursors".
func NewSmallLive(t testing.TB, options ...Option) (*Cluster, context.Context) {
	t.Helper()
	small := func(s *message.Settings) {
		s.Companies = 1
		s.Memory = 16 << 20
	}
	c := New(t, 1, append(options, small)...)
	return c.withLive()
}

// withLive creates the live namespace "cursors", and returns c with a context that ends after timeout.
func (c *Cluster) withLive() (*Cluster, context.Context) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), timeout)
	c.T.Cleanup(cancel)
	Must[message.Table](c.T)(c.Heap().MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
	// Wait until all nodes know the namespace. A leader that does not would log its edits instead of merging them in memory.
	for _, n := range c.Nodes {
		c.Wait("the namespace at every node", func() bool {
			return cachedDirectory(n).Table("cursors") != nil
		})
	}
	return c, ctx
}

// cachedDirectory returns a node's own copy of the directory. Both the field and its type are unexported.
func cachedDirectory(n *node.Node) *message.Directory {
	field := FieldValue(n, "directory")
	cache := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface()
	return cache.(interface{ Load() *message.Directory }).Load()
}

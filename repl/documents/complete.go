package documents

import (
	"context"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// This file has the tab completion. c.Prefix is the part of the word that has been typed. c.Cached fetches a list from the
// cluster, and keeps it for a short time under the given key.

func listNamespaceNames(ctx context.Context, h api.Heap) ([]string, error) {
	d, err := h.Directory(ctx)
	if err != nil {
		return nil, err
	}
	return format.Map(d.Namespaces(), func(t message.Table) string { return t.Name }), nil
}

// completeDocument offers namespaces until the slash has been typed, and then documents.
func completeDocument(c repl.Completion) []string {
	ns, _, hasSlash := strings.Cut(c.Prefix, "/")
	if hasSlash && message.IsName(ns) {
		return asWords(documentsFrom(c, c.Prefix))
	}
	return format.Map(c.Cached("NAMESPACE", listNamespaceNames), func(n string) string { return n + "/" })
}

// completeTarget offers the documents in the namespace of the command's document, and -.
func completeTarget(c repl.Completion) []string {
	ns, _, _ := strings.Cut(c.Command.Args[1].Text, "/")
	prefix := ns + "/" + strings.TrimPrefix(c.Prefix, ns+"/")
	return asWords(slices.Concat(documentsFrom(c, prefix), []string{"-"}))
}

// completeEntry offers the entry IDs of the command's document.
func completeEntry(c repl.Completion) []string {
	name := c.Command.Args[1].Text
	return asWords(c.Cached("ENTRY "+name, func(ctx context.Context, h api.Heap) ([]string, error) {
		d, _, err := h.Document(ctx, name)
		if err != nil {
			return nil, err
		}
		return shortIDs(d), nil
	}))
}

// documentsFrom lists the documents of a namespace, starting at the name NAMESPACE/ID.
func documentsFrom(c repl.Completion, name string) []string {
	return c.Cached("DOCUMENT "+name, func(ctx context.Context, h api.Heap) ([]string, error) {
		ns, id, _ := strings.Cut(name, "/")
		rows, _, err := h.Documents(ctx, ns, id, repl.MaxCompletions)
		return format.Map(rows, func(r client.DocumentRow) string { return ns + "/" + r.ID }), err
	})
}

// asWords quotes names for the command line, and ends each with a space.
func asWords(names []string) []string {
	return format.Map(names, func(n string) string { return repl.QuoteWord(n) + " " })
}

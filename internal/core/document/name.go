package document

import (
	"strings"

	"dmalloc/message"
)

// SplitName reads the name of a document, NAMESPACE/ID.
func SplitName(name string) (ns, id string, err error) {
	ns, id, _ = strings.Cut(name, "/")
	switch {
	case !message.IsName(ns) || id == "" || strings.Contains(id, "/"):
		err = invalid("%s is no name of a document; it is NAMESPACE/ID, such as todo/groceries, and the id has no /", message.Quote(name))
	case id == "." || id == "..":
		err = invalid("%s cannot be the id of a document, because browsers take it out of a URL; choose another one", message.Quote(id))
	case len(id) > MaxID:
		err = invalid("the id of the document has %d bytes, and at most %d are possible", len(id), MaxID)
	default:
		err = wrongID("the document's id", id)
	}
	return ns, id, err
}

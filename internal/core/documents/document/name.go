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
		err = invalid("invalid document name %s: expected NAMESPACE/ID, such as todo/groceries, with no / in the id", message.Quote(name))
	case id == "." || id == "..":
		err = invalid("invalid document id %s: browsers remove it from URLs; choose another id", message.Quote(id))
	case len(id) > MaxID:
		err = invalid("the document id is %d bytes long, but the limit is %d", len(id), MaxID)
	default:
		err = invalidID("the document id", id)
	}
	return ns, id, err
}

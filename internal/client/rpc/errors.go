package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"dmalloc/message"
)

// ErrSilent means that a node did not respond in time.
var ErrSilent = errors.New("no response")

// AllowMoreTime is the advice that ends the text of a timeout.
const AllowMoreTime = "allow more time with `set timeout` in the shell, `?timeout=` over HTTP, or the context's deadline in Go"

// Expired returns the error for a caller whose context ended while nothing suggested a failure of the cluster. while says what
// was happening, and known what is known about the outcome.
func Expired(ctx context.Context, while, known string) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return message.Errorf(message.Canceled, "canceled; %s", known)
	}
	return message.Errorf(message.Timeout, "timed out while %s; %s; %s", while, known, AllowMoreTime)
}

type definite struct{ error }

func (d definite) Unwrap() error { return d.error }

// Definite marks an Unavailable error after which certainly nothing was changed.
func Definite(err error) error { return definite{err} }

// IsDefinite reports whether err itself, not an error that it wraps, comes from [Definite].
func IsDefinite(err error) bool {
	_, ok := err.(definite)
	return ok
}

// NodeList formats node IDs for an error text, as in "0,1,2".
func NodeList(nodes []message.NodeID) string {
	words := make([]string, len(nodes))
	for i, n := range nodes {
		words[i] = n.String()
	}
	return strings.Join(words, ",")
}

// Nodes names nodes in a sentence: "node 1", "nodes 1 and 2" or "nodes 0, 1 and 2".
func Nodes(nodes []message.NodeID) string {
	last := len(nodes) - 1
	switch last {
	case -1:
		return "no nodes"
	case 0:
		return "node " + nodes[0].String()
	}
	return "nodes " + strings.ReplaceAll(NodeList(nodes[:last]), ",", ", ") + " and " + nodes[last].String()
}

// CheckNodes is the advice about nodes that do not respond for an unknown reason.
func CheckNodes(nodes []message.NodeID) string {
	return Nodes(nodes) + " may be stopped, cut off or overloaded; run `status`"
}

// NoMajority explains why a company has no majority.
func NoMajority(owners, silent []message.NodeID) string {
	switch {
	case len(owners) == 1:
		return "its only owner is unreachable (" + Nodes(silent) + ")"
	case len(silent) == 1:
		return fmt.Sprintf("1 of its %d owners is unreachable (%s)", len(owners), Nodes(silent))
	}
	return fmt.Sprintf("%d of its %d owners are unreachable (%s)", min(len(silent), len(owners)), len(owners), Nodes(silent))
}

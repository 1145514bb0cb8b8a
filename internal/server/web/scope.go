package web

import (
	"context"
	"crypto/subtle"
	"net/http"
	"slices"
	"strings"

	"dmalloc/message"
)

// scope is a route's rule for which tokens may use it. An unset scope fails a test, and is treated as ScopeFull.
//
// The scopes of a token are something else: strings such as documents:NS or documents:NS:read, which limit the token to editing
// or reading the documents of the namespace NS.
type scope uint8

const (
	scopeUnset  scope = iota
	ScopeFull         // a token without scopes that has at least the route's Role
	ScopeEdit         // also a token with documents:NS, where NS is {ns} in the path
	ScopeRead         // also a token with documents:NS or documents:NS:read
	ScopeAny          // any token: the route reveals no data, or its handler calls RequireReadScope
	ScopeShared       // no token is needed, and pages of allowed origins may load it
	ScopePublic       // no token is needed
)

// crossOrigin reports whether pages of allowed origins may use a route: those for documents, and what such a page needs.
func (rt *Route) crossOrigin() bool {
	return rt != nil && slices.Contains([]scope{ScopeEdit, ScopeRead, ScopeAny, ScopeShared}, rt.Scope)
}

// needsToken reports whether a request needs a token, on a node that has tokens. A request without a route (nil) does.
func (rt *Route) needsToken() bool {
	return rt == nil || (rt.Scope != ScopePublic && rt.Scope != ScopeShared)
}

// The syntax of a scope, in a token file and after the token's digest in Config.Tokens.
const (
	documentScope = "documents:"
	readScope     = ":read"
)

// parseScope validates a scope from a token file.
func parseScope(s string) error {
	ns, ok := strings.CutPrefix(strings.TrimSuffix(s, readScope), documentScope)
	if !ok || !message.IsName(ns) {
		return message.Errorf(message.InvalidArgument,
			"invalid scope %s: expected documents:NAMESPACE, documents:NAMESPACE:read, or a role such as role:read-only; a token on its own has full access",
			message.Quote(s))
	}
	return nil
}

// credential is a token's SHA-256 digest, and its role or scopes. With neither, it has full access.
type credential struct {
	digest []byte
	access message.Access // Admin for a token with scopes, which limit it instead
	scopes []string
	name   string          // for the log
	valid  context.Context // ends when the token is revoked; nil for anonymous
}

// anonymous is the credential of a request that needs no token. It has every role, because either the route is public, or the
// node has no tokens.
var anonymous = &credential{access: message.Admin}

// missingScope returns the scope that the token lacks to read or edit a namespace, or "" if it has access.
func (h *credential) missingScope(ns string, edit bool) string {
	need := documentScope + ns
	switch {
	case len(h.scopes) == 0 || slices.Contains(h.scopes, need):
		return ""
	case edit:
		return need
	case slices.Contains(h.scopes, need+readScope):
		return ""
	}
	return need + readScope
}

// checkRoute refuses a token whose scopes do not cover the route.
func (h *credential) checkRoute(rt *Route, vars []string) error {
	if len(h.scopes) == 0 || !rt.needsToken() || rt.Scope == ScopeAny {
		return nil
	}
	if rt.Scope != ScopeEdit && rt.Scope != ScopeRead {
		return h.refusal(rt.label() + " requires a token without scopes")
	}
	return h.checkNamespace(rt.label(), rt.pathValue("{ns}", vars), rt.Scope == ScopeEdit)
}

// checkNamespace refuses a token that may not read a namespace, or edit it if edit is set. what names the operation in the error.
func (h *credential) checkNamespace(what, ns string, edit bool) error {
	if need := h.missingScope(ns, edit); need != "" {
		return h.refusal(what + " requires the scope " + message.Quote(need))
	}
	return nil
}

func (h *credential) refusal(need string) error {
	return message.Errorf(message.Forbidden,
		"this token is limited to %s, but %s; nothing was changed; scopes are set in the node's token file",
		strings.Join(h.scopes, " "), need)
}

// RequireReadScope refuses the request unless its token may read a namespace. It is for namespaces that the body names.
func (c *Call) RequireReadScope(ns string) error {
	const edit = false
	return c.credential.checkNamespace("reading "+message.Quote(ns), ns, edit)
}

// pathValue returns the value of a placeholder, such as {ns}. vars has the values of all of the route's placeholders, in order.
func (rt *Route) pathValue(segment string, vars []string) string {
	n := 0
	for _, s := range rt.segments {
		if s == segment {
			return vars[n]
		}
		if rt.isPlaceholder(s) {
			n++
		}
	}
	return ""
}

// authenticate returns the credential for the request's token, and refuses a request that lacks a required token (WEB7). It compares
// all tokens in constant time, to avoid a timing side channel.
func (s *Server) authenticate(a *response, r *http.Request, rt *Route) (*credential, error) {
	tokens := *s.tokens.Load()
	if len(tokens) == 0 || !rt.needsToken() {
		return anonymous, nil
	}

	headers := r.Header.Values("Authorization")
	if len(headers) == 1 {
		scheme, token, _ := strings.Cut(headers[0], " ")
		presented := digest(strings.Trim(token, " "))
		at := -1 // the index of the matching token
		for i := range tokens {
			equal := subtle.ConstantTimeCompare(presented, tokens[i].digest)
			at = subtle.ConstantTimeSelect(equal, i, at)
		}
		if strings.EqualFold(scheme, "Bearer") && at >= 0 {
			return &tokens[at], nil
		}
	}

	a.Header().Set("WWW-Authenticate", "Bearer")
	problem := "this node needs a token"
	if len(headers) > 0 {
		problem = "the request's credentials were not accepted"
	}
	return nil, &StatusError{
		Status: http.StatusUnauthorized,
		Code:   unauthorized,
		Text:   problem + ": send the header Authorization: Bearer TOKEN, with a token from the node's token file",
	}
}

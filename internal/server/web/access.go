package web

import (
	"cmp"

	"dmalloc/certs"
	"dmalloc/message"
)

// access returns the role that the route needs. A route that needs a token but names no role needs admin (WEB13).
func (rt *Route) access() message.Access {
	if !rt.needsToken() {
		return message.ReadOnly
	}
	return cmp.Or(rt.Role, message.Admin)
}

// authorize refuses a request that the caller's scopes or role do not permit.
func (c *Call) authorize() error {
	if err := c.credential.checkRoute(c.Route, c.Vars); err != nil {
		return err
	}
	if need := c.Route.access(); need > message.ReadOnly { // every caller has at least the role read-only
		return c.RequireRole(need, c.Route.label())
	}
	return nil
}

// RequireRole refuses the request unless its token has at least the role need, and so does its client certificate, if there is
// one. what names the operation in the error.
func (c *Call) RequireRole(need message.Access, what string) error {
	if err := c.credential.access.Permit(need, "token", what); err != nil {
		return err
	}
	if c.R.TLS == nil || len(c.R.TLS.PeerCertificates) == 0 {
		return nil
	}
	return certs.AccessOf(c.R.TLS.PeerCertificates[0]).Permit(need, "certificate", what)
}

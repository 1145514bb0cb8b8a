package web

import (
	"cmp"

	"dmalloc/certs"
	"dmalloc/message"
)

// access returns the role that the route needs.
func (rt *route) access() message.Access {
	if !rt.needsToken() {
		return message.ReadOnly
	}
	return cmp.Or(rt.role, message.Admin)
}

// authorize refuses a request that the caller's scopes or role do not permit.
func (c *call) authorize() error {
	if err := c.credential.checkRoute(c.route, c.vars); err != nil {
		return err
	}
	if need := c.route.access(); need > message.ReadOnly {
		return c.requireRole(need, c.route.label())
	}
	return nil
}

// requireRole refuses a caller unless both its token and its certificate have a role.
func (c *call) requireRole(need message.Access, what string) error {
	if err := c.credential.access.Permit(need, "token", what); err != nil {
		return err
	}
	if c.r.TLS == nil || len(c.r.TLS.PeerCertificates) == 0 {
		return nil
	}
	return certs.AccessOf(c.r.TLS.PeerCertificates[0]).Permit(need, "certificate", what)
}

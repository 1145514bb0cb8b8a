package certs

import (
	"crypto/x509"
	"strconv"
	"strings"

	"dmalloc/message"
)

// Role is the identity of a process in a cluster: a node, the launcher or a client. Its files are named ROLE.crt and ROLE.key.
type Role string

const (
	Client   Role = "client"   // shells, programs that use the Go client, HTTP clients
	Launcher Role = "launcher" // the process that starts and signals the nodes
)

const (
	nodePrefix = "node-"
	uriPrefix  = "dmalloc://clusterless/"
)

// Node returns the role of node n.
func Node(n message.NodeID) Role { return Role(nodePrefix + n.String()) }

// node returns the node ID, if r is a node's role.
func (r Role) node() (message.NodeID, bool) {
	digits, ok := strings.CutPrefix(string(r), nodePrefix)
	if !ok {
		return message.NoNode, false
	}
	n, err := strconv.ParseUint(digits, 10, 32)
	// Each node has exactly one role name, so a spelling such as node-01 is rejected.
	if err != nil || n >= uint64(message.MaxNodes) || strconv.FormatUint(n, 10) != digits {
		return message.NoNode, false
	}
	return message.NodeID(n), true
}

func (r Role) valid() bool {
	_, node := r.node()
	return node || r == Client || r == Launcher
}

// serves reports whether the role accepts connections.
func (r Role) serves() bool { return r != Client }

// String returns the role in readable form, such as "node 3".
func (r Role) String() string {
	if n, ok := r.node(); ok {
		return "node " + n.String()
	}
	return string(r)
}

func (r Role) certificate() string { return string(r) + ".crt" }
func (r Role) key() string         { return string(r) + ".key" }

// uri returns the URI that identifies the role in its certificate.
func (r Role) uri() string {
	if n, ok := r.node(); ok {
		return uriPrefix + "node/" + n.String()
	}
	return uriPrefix + string(r)
}

// RoleOf returns the role of a certificate. It does not verify the signature. The error is Forbidden if the certificate has no
// dmalloc role (CERTS5). A client with limited access is a Client too: see AccessOf.
func RoleOf(c *x509.Certificate) (Role, error) {
	if len(c.URIs) != 1 {
		return "", message.Errorf(message.Forbidden, "the certificate of %q has %d URIs, but needs exactly one that identifies its role, such as %s",
			c.Subject.CommonName, len(c.URIs), Node(0).uri())
	}
	if AccessOf(c) != message.Admin { // only the URI of a client can name a limited access level
		return Client, nil
	}

	// Turn the URI into the name of a role: ".../node/3" becomes "node-3", and ".../client" becomes "client".
	text := c.URIs[0].String()
	rest, ok := strings.CutPrefix(text, uriPrefix)
	if digits, node := strings.CutPrefix(rest, "node/"); ok && node {
		rest = nodePrefix + digits
	}

	// Comparing with the canonical URI rejects other spellings of the same role.
	if r := Role(rest); ok && r.valid() && r.uri() == text {
		return r, nil
	}
	return "", message.Errorf(message.Forbidden, "the certificate of %q has the URI %q, which is not a dmalloc role; a node's URI looks like %s",
		c.Subject.CommonName, text, Node(0).uri())
}

// NodeIDOf returns the node that a certificate belongs to, or NoNode for a client or the launcher. Nodes use it to identify the peers
// that connect to them.
func NodeIDOf(c *x509.Certificate) (message.NodeID, error) {
	r, err := RoleOf(c)
	if err != nil {
		return message.NoNode, err
	}
	if n, ok := r.node(); ok {
		return n, nil
	}
	return message.NoNode, nil
}

// IsLauncher reports whether a certificate is the launcher's.
func IsLauncher(c *x509.Certificate) bool {
	r, err := RoleOf(c)
	return err == nil && r == Launcher
}

// LauncherIDOf returns a function that identifies the peer of a connection to the launcher, as NodeIDOf does between nodes. The
// function maps the launcher's certificate to the given ID, and every other role to NoNode, which stands for a client.
func LauncherIDOf(launcher message.NodeID) func(*x509.Certificate) (message.NodeID, error) {
	return func(c *x509.Certificate) (message.NodeID, error) {
		r, err := RoleOf(c)
		if err != nil || r != Launcher {
			return message.NoNode, err
		}
		return launcher, nil
	}
}

func (r Role) check() error {
	if r.valid() {
		return nil
	}
	return message.Errorf(message.InvalidArgument, "invalid role %q: expected %s, %s, or node-0 to node-%d", string(r), Client, Launcher, message.MaxNodes-1)
}

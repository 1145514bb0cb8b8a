package client

import (
	"context"
	"net"
	"slices"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
)

// Options configure how a client connects. The zero value is plain TCP, for nodes that have no certificates.
type Options struct {
	Certs *certs.Config // the certificate of this side, and the authority that it trusts; nil: no TLS
	// Launcher marks this side as the process that starts the nodes. Only the launcher sets it. With certificates it has no effect,
	// because the launcher's certificate already identifies it.
	Launcher bool
	Confirm  bool // a majority confirms each read: Config.Confirm
	Spread   bool // new data goes to all companies: Config.Spread
	// Chronicle is Config.Chronicle for Connect. Only the launcher sets it: DialWith asks the launcher by itself.
	Chronicle func(ctx context.Context, after uint64, wait time.Duration) ([]LauncherEvent, error)
	// Token is a token without scopes, for a cluster that has a token file and no certificates. The cluster's own Unix user
	// needs none to dial a node on the same machine. If the token has a role, the connection is limited to it. The default is
	// the token that dmalloc generates for the user on a system such as macOS, if there is one.
	Token string
	// Dial opens a connection to HOST:PORT, for example through a tunnel or on a simulated network. nil means TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Uptime is the clock that decides how long a lock is still held. It must advance while the machine is suspended. nil means the
	// machine's uptime; a test under testing/synctest passes one that follows its virtual clock.
	Uptime func() time.Duration

	learned   []auth.Key    // the keys that a node of the same Unix user has given this client; see Conn.Options
	seeds     []string      // the addresses that were given to Dial
	roundTrip time.Duration // to the farthest node, as Dial estimated it
}

// keys returns the keys with which the client answers a node's authentication challenge.
func (o Options) keys() []auth.Key {
	token := o.Token
	if token == "" && o.Certs == nil && o.Dial == nil {
		token = auth.UserToken() // exists only where the kernel does not identify Unix users
	}
	if token == "" || slices.Contains(o.learned, auth.KeyOf(token)) {
		return o.learned
	}
	return append([]auth.Key{auth.KeyOf(token)}, o.learned...)
}

// Options returns options for further connections to the same cluster. If the Conn was dialed to a node on this machine, they
// include the credentials that this node has provided for the nodes on other hosts.
func (c *Conn) Options() Options { return c.options }

// TLS returns the settings for connections to nodes and between them; nil without certificates.
func (o Options) TLS() *transport.TLS {
	if o.Certs == nil {
		return nil
	}
	return &transport.TLS{
		Server:   o.Certs.Server(),
		Client:   o.Certs.Client,
		Whose:    certs.NodeIDOf,   // which node a certificate belongs to
		Launches: certs.IsLauncher, // whether it is the launcher's
		Access:   certs.AccessOf,   // what its holder may do
	}
}

// LauncherTLS returns the settings for connections to the launcher. On those connections, the launcher's certificate stands for
// the ID LauncherID.
func (o Options) LauncherTLS() *transport.TLS {
	t := o.TLS()
	if t != nil {
		t.Whose = certs.LauncherIDOf(LauncherID)
	}
	return t
}

package transport

import (
	"net"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// This file keeps other Unix users out of a cluster that has neither tokens nor certificates (TRANSPORT11). Both ends of a
// connection ask the kernel who owns the other end, once, during the handshake. The dialer has to ask too, because any user can
// listen on the port of a node that is down.

// ownerOnly is set in the class byte of a listener's hello if it admits only its own Unix user and root. A dialer that does not
// know the flag ignores it.
const ownerOnly class = 0x40

// admitOwner is authenticate for a Guard without tokens.
func (t *Transport) admitOwner(nc net.Conn) (credentials, error) {
	user := auth.LocalCaller(nc)
	if why := auth.CheckOwner(user); why != nil {
		refuse(nc, refusalFrame(t.cfg.Self, message.Errorf(message.Forbidden, "%v", why)))
		return credentials{}, why
	}
	return credentials{access: message.Admin, user: user}, nil
}

// checkListenerUser refuses a listener that has sent no challenge, and runs as a Unix user whom this side must not trust.
func (t *Transport) checkListenerUser(nc net.Conn, got hello) error {
	if guard := t.cfg.Guard; guard != nil {
		return guard.CheckListener(nc)
	}

	// A client cannot know beforehand whose cluster it dials. The first node tells it, and it holds the others to that.
	clusterUser := message.Caller(t.clusterUser.Load())
	if clusterUser == message.AnyCaller {
		if got.class&ownerOnly != 0 {
			t.clusterUser.CompareAndSwap(uint64(message.AnyCaller), uint64(auth.LocalCaller(nc)))
		}
		return nil
	}
	// A listener on another machine is not refused: that is a node with --insecure, or a tunnel.
	if user := auth.LocalCaller(nc); user != clusterUser && auth.CheckOwner(user) == auth.ErrOtherUser {
		return auth.ErrOtherListener
	}
	return nil
}

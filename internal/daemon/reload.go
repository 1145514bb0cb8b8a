package daemon

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"

	"dmalloc/certs"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/transport/auth"
	"dmalloc/node"
)

// reloadOnSignal reads the certificates and the token file again at each signal, until ctx ends. If a file is invalid, the node
// keeps what it has.
func (s *standalone) reloadOnSignal(ctx context.Context, n *node.Node, own *certs.Config, mapd *ctlsock.Activator) {
	for inFile := s.Node.Tokens; ; {
		select {
		case <-ctx.Done():
			return
		case <-s.Reload:
		}
		if own != nil {
			if err := own.Reload(); err != nil {
				s.Log.Error("cannot reload the certificates; the previous ones stay in use", "error", err)
			} else {
				s.Log.Info("certificates reloaded", "expires", own.Expires())
			}
		}
		if s.ReadTokens == nil {
			if s.guard != nil {
				s.Log.Warn("cannot reload the tokens, because they came from a peer; restart the node, or give it --token-file")
			}
			continue
		}
		tokens, err := s.ReadTokens()
		all := withInherited(tokens, inFile, s.guard.Tokens())
		if err == nil && own == nil && len(s.guard.Keys()) > 0 && len(auth.NewGuard(all).Keys()) == 0 {
			err = errors.New("the file has no token with full access, which the nodes need to reach each other")
		}
		if err == nil {
			err = n.SetTokens(tokens)
		}
		if err != nil {
			s.Log.Error("cannot reload the tokens; the previous ones stay in use", "error", err)
			continue
		}
		inFile = tokens
		s.guard.Replace(all)
		mapd.Update(func(c *ctlsock.Config) { c.Tokens = s.guard.Tokens() })
		s.Log.Info("tokens reloaded", "tokens", len(tokens))
	}
}

// withInherited returns the tokens of a file, followed by those in use that the file has never governed. A node that joined got
// those from a peer, and may need them to reach other hosts.
func withInherited(file, previous, inUse [][]byte) [][]byte {
	governed := map[auth.Key]bool{}
	for _, t := range slices.Concat(file, previous) {
		governed[auth.Key(t[:sha256.Size])] = true
	}
	return slices.Concat(file, slices.DeleteFunc(inUse, func(t []byte) bool { return governed[auth.Key(t[:sha256.Size])] }))
}

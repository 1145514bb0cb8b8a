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
// keeps what it has. own is the node's certificate, or nil. mapd is the control socket that starts the paging daemon, which
// needs the tokens too.
func (s *standalone) reloadOnSignal(ctx context.Context, n *node.Node, own *certs.Config, mapd *ctlsock.Activator) {
	fileTokens := s.Node.Tokens
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.Reload:
		}

		if own != nil {
			s.reloadCertificates(own)
		}

		if s.ReadTokens == nil { // the node has no token file
			if s.guard != nil {
				s.Log.Warn("cannot reload the tokens, because they came from a peer; restart the node, or give it --token-file")
			}
			continue
		}
		tokens, err := s.reloadTokens(n, own, mapd, fileTokens)
		if err != nil {
			s.Log.Error("cannot reload the tokens; the previous ones stay in use", "error", err)
			continue
		}
		fileTokens = tokens
		s.Log.Info("tokens reloaded", "tokens", len(tokens))
	}
}

// reloadCertificates reads the node's certificates again, and logs the outcome.
func (s *standalone) reloadCertificates(own *certs.Config) {
	if err := own.Reload(); err != nil {
		s.Log.Error("cannot reload the certificates; the previous ones stay in use", "error", err)
		return
	}
	s.Log.Info("certificates reloaded", "expires", own.Expires())
}

// reloadTokens reads the token file, applies its tokens and returns them. previous holds the tokens that the file had before.
func (s *standalone) reloadTokens(
	n *node.Node,
	own *certs.Config,
	mapd *ctlsock.Activator,
	previous [][]byte,
) ([][]byte, error) {
	tokens, err := s.ReadTokens()
	all := withInherited(tokens, previous, s.guard.Tokens())
	if err != nil {
		return nil, err
	}

	nodesUseTokens := own == nil && len(s.guard.Keys()) > 0 // Keys has only the tokens with full access
	if nodesUseTokens && len(auth.NewGuard(all).Keys()) == 0 {
		return nil, errors.New("the file has no token with full access, which the nodes need to reach each other")
	}

	// The node gets only the file's tokens. The guard of the message port, and mapd, also keep the inherited ones.
	if err := n.SetTokens(tokens); err != nil {
		return nil, err
	}
	s.guard.Replace(all)
	mapd.Update(func(c *ctlsock.Config) { c.Tokens = s.guard.Tokens() })
	return tokens, nil
}

// withInherited returns the tokens of a file, followed by the tokens in use that are neither in the file nor in its previous
// version. A node that joined got those from a peer, and may need them to reach other hosts. Each entry begins with the SHA-256
// digest that identifies its token.
func withInherited(file, previous, inUse [][]byte) [][]byte {
	fromFile := map[auth.Key]bool{}
	for _, t := range slices.Concat(file, previous) {
		fromFile[auth.Key(t[:sha256.Size])] = true
	}
	inherited := slices.DeleteFunc(inUse, func(t []byte) bool { return fromFile[auth.Key(t[:sha256.Size])] })
	return slices.Concat(file, inherited)
}

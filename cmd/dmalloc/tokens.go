package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/cluster"
	"dmalloc/internal/server/web"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// tokenVariable holds the caller's token. It is not a flag, because every user can see a command line.
const tokenVariable = "DMALLOC_TOKEN"

func environmentToken() string { return strings.TrimSpace(os.Getenv(tokenVariable)) }

// needsToken reports whether a connection was refused for a missing or unsuitable token.
func needsToken(err error) bool {
	_, ok := errors.AsType[auth.Refusal](err)
	return ok
}

// readTokens reads the file of --token-file. full is its first token without scopes, or "" if it has none.
func readTokens(path string) (tokens [][]byte, full string, err error) {
	if tokens, err = web.ReadTokens(path); err == nil {
		full, err = web.UnscopedToken(path)
	}
	if err != nil {
		return nil, "", exit{exitUsage, err}
	}
	return tokens, full, nil
}

// ensureFullToken adds a random token if all tokens have scopes, so that hosts can still authenticate each other.
func ensureFullToken(cfg *cluster.Config) {
	if cfg.Token == "" {
		cfg.Token = rand.Text()
		key := auth.KeyOf(cfg.Token)
		cfg.Tokens = append(cfg.Tokens, key[:])
	}
}

// followGuard protects a joining node as the node at address is protected. An open node would be a way around the
// cluster's tokens, and a guarded node in an open cluster would refuse its own peers.
func (f *joinFlags) followGuard(ctx context.Context, address string, own client.Options) error {
	if own.Certs != nil {
		return nil
	}
	var keys []auth.Key
	if own.Token != "" {
		keys = append(keys, auth.KeyOf(own.Token))
	}
	t, err := transport.New(transport.Config{Self: message.NoNode, Keys: keys})
	if err != nil {
		return err
	}
	defer t.Close()
	peer, err := t.Identify(ctx, address)
	if err != nil {
		return err
	}
	if !peer.Guarded {
		if f.tokens != nil {
			tell("dmalloc: warning: the cluster has no tokens, so --token-file protects only this node's HTTP port; start the cluster with --token-file to protect the message ports")
		}
		return nil
	}
	if peer.Guard == nil && f.token == "" {
		return message.Errorf(message.InvalidArgument, "the cluster at %s requires a token, because it runs as another Unix user or on another machine; pass a copy of its token file with --token-file (the file must contain a token without scopes)", address)
	}
	f.guard = auth.NewGuard(slices.Concat(f.tokens, peer.Guard.Tokens()))
	if f.tokens == nil {
		f.tokens = peer.Guard.Tokens()
	}
	return nil
}

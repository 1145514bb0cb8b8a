package main

import (
	"crypto/rand"
	"errors"
	"os"
	"strings"

	"dmalloc/internal/cluster"
	"dmalloc/internal/server/web"
	"dmalloc/internal/transport/auth"
)

// tokenVariable holds the caller's token. It is not a flag, because every user can see a command line.
const tokenVariable = "DMALLOC_TOKEN"

func environmentToken() string { return strings.TrimSpace(os.Getenv(tokenVariable)) }

// needsToken reports whether a connection was refused for a missing or unsuitable token.
func needsToken(err error) bool {
	_, ok := errors.AsType[auth.Refusal](err)
	return ok
}

// readTokens reads the file of --token-file. full is its first token with full access, or "" if it has none.
func readTokens(path string) (tokens [][]byte, full string, err error) {
	if tokens, err = web.ReadTokens(path); err == nil {
		full, err = web.UnscopedToken(path)
	}
	if err != nil {
		return nil, "", exit{exitUsage, err}
	}
	return tokens, full, nil
}

// ensureFullToken adds a random token if all tokens have a limited role or scopes, so that hosts can still authenticate each other.
func ensureFullToken(cfg *cluster.Config) {
	if cfg.Token == "" {
		cfg.Token = rand.Text()
		key := auth.KeyOf(cfg.Token)
		cfg.Tokens = append(cfg.Tokens, key[:])
	}
}

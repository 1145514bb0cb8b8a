package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"dmalloc/internal/launcher"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/secretfile"
	"dmalloc/internal/transport/auth"
)

// A token here is a secret that a caller presents to a node. The cluster's token file lists the valid ones. A token may be limited to
// a role, such as read-only, or to scopes, such as one namespace of documents. A token without such limits has full access.

// tokenVariable holds the caller's token. It is not a flag, because every user can see a command line.
const tokenVariable = "DMALLOC_TOKEN"

func environmentToken() string { return strings.TrimSpace(os.Getenv(tokenVariable)) }

// credentialVariables are the environment variables that hold dmalloc's credentials, or say where they are.
var credentialVariables = []string{tokenVariable, "DMALLOC_TOKEN_FILE", "DMALLOC_CERTS"}

// withoutCredentials removes credentialVariables from an environment.
func withoutCredentials(env []string) []string {
	return slices.DeleteFunc(env, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(credentialVariables, name)
	})
}

// needsToken reports whether a connection was refused for a missing or unsuitable token, or for its Unix user.
func needsToken(err error) bool {
	_, ok := errors.AsType[auth.Refusal](err)
	return ok
}

// refusedUser reports whether a cluster without tokens has refused a connection for its Unix user.
func refusedUser(err error) bool {
	return errors.Is(err, auth.ErrOtherUser) || errors.Is(err, auth.ErrUnknownUser)
}

// autoToken is the value of --token-file that stands for the user's generated token.
const autoToken = "auto"

// tokenFileFor returns the token file of a cluster with these flags, or "" if it has none. Where the kernel does not identify Unix
// users, a cluster without credentials gets the user's generated token, because it could otherwise admit only everybody or nobody.
func tokenFileFor(given, certs string, insecure bool) (string, error) {
	if given == autoToken {
		path, err := auth.CreateUserToken()
		if err != nil {
			return "", usage("--token-file %s: cannot store the token: %v; set HOME to a writable directory, or name a token file", autoToken, err)
		}
		return path, nil
	}
	if given != "" || certs != "" || insecure || auth.IdentifiesUsers() {
		return given, nil
	}
	path, err := auth.CreateUserToken()
	if err != nil {
		return "", usage("this system does not identify the Unix user of a connection, so the cluster needs a token, but storing one failed: %v; pass --token-file, --certs or --insecure", err)
	}
	return path, nil
}

// useTokenFile gives a new cluster the tokens of tokenFileFor, and returns the file's path.
func useTokenFile(cfg *launcher.Config, given string) (string, error) {
	path, err := tokenFileFor(given, cfg.Certs, cfg.Insecure)
	if path == "" {
		return "", err
	}
	cfg.Tokens, cfg.Token, err = readTokens(path)
	if err != nil {
		return "", err
	}
	ensureFullToken(cfg)
	return path, nil
}

// generatedTokenNotice tells the user about a token file that tokenFileFor has chosen.
func generatedTokenNotice(path string) string {
	text := fmt.Sprintf("HTTP clients need the token in %s; for Python, set %s to it", path, tokenVariable)
	if !auth.IdentifiesUsers() {
		text = "this system does not identify the Unix user of a connection, so " + text
	}
	return text
}

// readTokens reads the file of --token-file. tokens is what a node needs to check the tokens of its callers. full is the file's first
// token with full access, or "" if it has none.
func readTokens(path string) (tokens [][]byte, full string, err error) {
	tokens, err = web.ReadTokens(path)
	if err == nil {
		full, err = web.UnscopedToken(path)
	}
	if err != nil {
		return nil, "", exit{exitUsage, err}
	}
	return tokens, full, nil
}

// exposedTokens returns a warning for each of these files with a token that other users can access. Unlike for --token-file, this
// is not an error, because it would keep existing installations from starting.
func exposedTokens(paths []string) (warnings []string) {
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && !secretfile.Private(info) {
			warnings = append(warnings, fmt.Sprintf("%s contains a token, but is accessible to other users (mode %04o); "+
				"give it to the node's user with mode 600, or to root and the node's group with mode 640, and replace the token", path, info.Mode().Perm()))
		}
	}
	return warnings
}

// ensureFullToken adds a random token if all tokens have a limited role or scopes, so that hosts can still authenticate each other.
// cfg.Token is the token with full access, and cfg.Tokens has the keys, derived from tokens, with which nodes check their
// callers.
func ensureFullToken(cfg *launcher.Config) {
	if cfg.Token == "" {
		cfg.Token = rand.Text()
		key := auth.KeyOf(cfg.Token)
		cfg.Tokens = append(cfg.Tokens, key[:])
	}
}

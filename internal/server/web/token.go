package web

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	saved "dmalloc/internal/core/text"
	"dmalloc/message"
)

const (
	openPath     = "/healthz" // needs no token: who asks whether a process lives has none
	maxTokens    = 1000
	maxTokenFile = 1 << 20 // bytes
	unauthorized = "unauthorized"
)

// ReadTokens reads a file of tokens, one a line, each with its scopes if it has any. Of each it gives the SHA-256, and behind
// that the scopes: what a Server compares with is no secret. Others must not be able to read the file.
func ReadTokens(path string) ([][]byte, error) {
	b, err := readTokenFile(path)
	if err != nil {
		return nil, err
	}
	return parseTokens(path, b)
}

// UnscopedToken returns the first token of a file that may do everything, or "" if all have scopes.
func UnscopedToken(path string) (string, error) {
	b, err := readTokenFile(path)
	for line := range bytes.Lines(b) {
		if words := bytes.Fields(line); len(words) == 1 {
			return string(words[0]), nil
		}
	}
	return "", err
}

func readTokenFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, message.Errorf(message.InvalidArgument, "the token file %s is missing: write one token on each line, and chmod 600", path)
	}
	if err != nil {
		return nil, message.Errorf(message.Forbidden, "the token file cannot be read: %v", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, message.Errorf(message.InvalidArgument, "the token file %s is not a regular file (%v)", path, err)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return nil, message.Errorf(message.Forbidden, "the token file %s can be read by others (mode %04o): chmod 600 %s, and write new tokens if somebody may have read it", path, mode, path)
	}
	b, err := io.ReadAll(saved.NewReader(io.LimitReader(f, maxTokenFile+1)))
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "the token file cannot be read: %v", err)
	}
	return b, nil
}

// parseTokens reads lines of a token and its scopes, with blanks or commas between them. A token is visible ASCII, as a header
// can carry it; empty lines are passed over.
func parseTokens(path string, b []byte) (tokens [][]byte, err error) {
	if len(b) > maxTokenFile {
		return nil, message.Errorf(message.InvalidArgument, "the token file %s is longer than %d bytes", path, maxTokenFile)
	}
	n, lines := 0, map[string]int{}
	for line := range bytes.SplitSeq(b, []byte("\n")) {
		n++
		token, rest, _ := strings.Cut(strings.ReplaceAll(string(bytes.Trim(line, " \t\r")), "\t", " "), " ")
		if token == "" {
			continue
		}
		if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return nil, message.Errorf(message.InvalidArgument, "%s:%d: a token must be visible ASCII", path, n)
		}
		scopes := strings.FieldsFunc(rest, func(r rune) bool { return r == ' ' || r == ',' })
		for _, s := range scopes {
			if err := parseScope(s); err != nil {
				return nil, fmt.Errorf("%s:%d: %w", path, n, err)
			}
		}
		if len(scopes) == 0 && rest != "" {
			return nil, message.Errorf(message.InvalidArgument, "%s:%d: behind the token stands a comma and no scope; write documents:NAMESPACE, or the token alone if it may do everything", path, n)
		}
		if len(tokens) == maxTokens {
			return nil, message.Errorf(message.InvalidArgument, "%s:%d: more than %d tokens", path, n, maxTokens)
		}
		one := append(digest(token), strings.Join(scopes, " ")...)
		if before := lines[token]; before != 0 && !bytes.Equal(one, tokens[before-1]) {
			return nil, message.Errorf(message.InvalidArgument, "%s:%d: this token has other scopes further up; write all of them on one line", path, n)
		}
		tokens = append(tokens, one)
		lines[token] = len(tokens)
	}
	if len(tokens) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "the token file %s contains no token: write one on each line", path)
	}
	return tokens, nil
}

func digest(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return sum[:]
}

// holders takes apart what parseTokens has put together.
func holders(tokens [][]byte) ([]holder, error) {
	out := make([]holder, len(tokens))
	for i, t := range tokens {
		if len(t) < sha256.Size {
			return nil, message.Errorf(message.InvalidArgument, "a token in Config.Tokens has a digest of %d bytes; SHA-256 has %d", len(t), sha256.Size)
		}
		out[i] = holder{digest: t[:sha256.Size], scopes: strings.Fields(string(t[sha256.Size:]))}
		for _, s := range out[i].scopes {
			if err := parseScope(s); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

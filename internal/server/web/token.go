package web

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"dmalloc/internal/core/text"
	"dmalloc/internal/sys/secretfile"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

const (
	openPath     = "/healthz" // needs no token, because liveness probes have none
	maxTokens    = 1000
	maxTokenFile = 1 << 20 // bytes
	unauthorized = "unauthorized"
)

// ReadTokens reads a token file, which other users must not be able to read. For each token it returns the SHA-256 digest,
// followed by the token's role or scopes. The digests are secrets, too: see package auth.
func ReadTokens(path string) ([][]byte, error) {
	b, err := readTokenFile(path)
	if err != nil {
		return nil, err
	}
	return parseTokens(path, b)
}

// UnscopedToken returns the first token of a file that may do everything, or "" if all have a limited role or scopes.
func UnscopedToken(path string) (string, error) {
	b, err := readTokenFile(path) // after an error, b has no token, and the error is returned below
	for _, line := range splitLines(b) {
		token, scopes, err := parseTokenLine(line)
		unscoped := token != "" && len(scopes) == 0
		if err != nil || unscoped {
			return token, err
		}
	}
	return "", err
}

// readTokenFile returns the text of a token file as UTF-8, after checking the file's type, permissions and size.
func readTokenFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, message.Errorf(message.InvalidArgument, "token file %s does not exist; create it with one token per line and mode 600", path)
	}
	if err != nil {
		return nil, message.Errorf(message.Forbidden, "cannot open the token file: %v", err)
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot read the token file: %v", err)
	}
	if !info.Mode().IsRegular() {
		return nil, message.Errorf(message.InvalidArgument, "token file %s is not a regular file", path)
	}
	if mode := info.Mode().Perm(); !secretfile.Private(info) {
		return nil, message.Errorf(message.Forbidden,
			"token file %s is accessible to other users (mode %04o); run chmod 600 %s, and replace the tokens if anyone may have read them",
			path, mode, path)
	}

	b, err := io.ReadAll(io.LimitReader(f, maxTokenFile+1))
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "cannot read the token file: %v", err)
	}
	if len(b) > maxTokenFile { // checked before decoding: a truncated line could lose its scopes
		return nil, message.Errorf(message.InvalidArgument,
			"token file %s is larger than %d bytes; remove unused tokens and comments", path, maxTokenFile)
	}
	if b, err = text.Decode(b); err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot read token file %s: %v", path, err)
	}
	return b, nil
}

// splitLines accepts LF, CRLF and CR as line endings.
func splitLines(b []byte) []string {
	return strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(b)), "\n")
}

// parseTokens parses the text of a token file into the form that ReadTokens returns.
func parseTokens(path string, b []byte) (tokens [][]byte, err error) {
	seen := map[string][]byte{}
	for i, line := range splitLines(b) {
		token, scopes, err := parseTokenLine(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
		if token == "" {
			continue
		}
		if len(tokens) == maxTokens {
			return nil, message.Errorf(message.InvalidArgument, "%s:%d: more than %d tokens", path, i+1, maxTokens)
		}

		entry := append(digest(token), strings.Join(scopes, " ")...) // scopes may also be a single role
		if earlier := seen[token]; earlier != nil && !bytes.Equal(entry, earlier) {
			return nil, message.Errorf(message.InvalidArgument,
				"%s:%d: this token appears on an earlier line with different scopes or a different role; keep one line, with all its scopes",
				path, i+1)
		}
		tokens = append(tokens, entry)
		seen[token] = entry
	}
	if len(tokens) == 0 {
		return nil, message.Errorf(message.InvalidArgument,
			"token file %s contains no tokens; add one per line (lines that begin with # are comments)", path)
	}
	return tokens, nil
}

var (
	// commentStart matches a # that begins a word. Inside a word it is part of the token: cutting the line there would
	// shorten the token and drop its scopes.
	commentStart = regexp.MustCompile(`(^|[ \t])#`)
	// scopeLike matches the beginning of a scope, and its likely misspellings.
	scopeLike = regexp.MustCompile(`(?i)(^|[^a-z0-9])doc[a-z]*:\S|[cu]ments?:\S`)
	// roleLike matches a role that limits a token.
	roleLike = regexp.MustCompile(`(?i)roles?[:=]read`)
)

// parseTokenLine parses a token, its role or scopes, and a comment. The token is "" if the line has none. Because a word on its own
// grants full access, every line that was probably meant as something else is refused. Errors never quote the token.
func parseTokenLine(line string) (token string, scopes []string, err error) {
	refuse := func(why string) (string, []string, error) {
		return "", nil, message.Errorf(message.InvalidArgument, "%s", why)
	}

	line = strings.TrimPrefix(line, "\ufeff") // concatenated files have byte-order marks in the middle
	comment := ""
	if at := commentStart.FindStringIndex(line); at != nil {
		line, comment = line[:at[0]], line[at[1]:]
	}
	line = strings.Trim(strings.ReplaceAll(line, "\t", " "), " ")
	token, rest, _ := strings.Cut(line, " ")
	scopes = strings.FieldsFunc(rest, func(r rune) bool { return r == ' ' || r == ',' })

	// scopes has all words after the token, so it may also contain a role.
	switch {
	case token == "":
		return "", nil, nil
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return refuse("a token must consist of visible ASCII characters")
	case looksLikeComment(token):
		return refuse("this line looks like a comment, but comments begin with #; a token needs a letter or digit, and cannot begin with // or ;")
	case scopeLike.MatchString(token):
		return refuse("the first word looks like a scope, not a token; write the token, a space and its scopes on one line")
	case roleLike.MatchString(token):
		return refuse("the first word looks like a role, not a token; write the token, a space and its role on one line")
	case len(scopes) == 0 && roleLike.MatchString(comment):
		return refuse("the token's role is in a comment, so the token would have full access; remove the #, remove the comment, or begin the line with # to disable the token")
	case slices.ContainsFunc(scopes, isRole):
		return parseRole(token, scopes)
	case len(scopes) == 0 && rest != "":
		return refuse("the token is followed by a comma but no scope; add documents:NAMESPACE, or remove the comma to grant full access")
	case len(scopes) == 0 && scopeLike.MatchString(comment):
		return refuse("the token's only scope is in a comment, so the token would have full access; remove the #, remove the comment, or begin the line with # to disable the token")
	}

	for _, s := range scopes {
		if err := parseScope(s); err != nil {
			return "", nil, err
		}
	}
	return token, scopes, nil
}

// looksLikeComment reports whether a non-empty word begins a comment in another syntax, or is only punctuation, such as -----.
func looksLikeComment(word string) bool {
	if strings.HasPrefix(word, "//") || word[0] == ';' {
		return true
	}
	return !strings.ContainsFunc(word, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) })
}

func isRole(word string) bool { return strings.HasPrefix(word, auth.RolePrefix) }

// parseRole checks the words after a token, of which one is a role. The role admin is the same as none.
func parseRole(token string, words []string) (string, []string, error) {
	role := words[slices.IndexFunc(words, isRole)]
	access, err := message.ParseAccess(strings.TrimPrefix(role, auth.RolePrefix))
	switch {
	case err != nil:
		return "", nil, err
	case len(words) > 1:
		return "", nil, message.Errorf(message.InvalidArgument,
			"a token can have either one role or scopes; remove the other words, or begin a comment with #")
	case access == message.Admin:
		return token, nil, nil
	}
	return token, words, nil
}

func digest(token string) []byte {
	key := auth.KeyOf(token)
	return key[:]
}

// parseCredentials decodes the result of parseTokens.
func parseCredentials(tokens [][]byte) ([]credential, error) {
	out := make([]credential, len(tokens))
	for i, t := range tokens {
		if len(t) < sha256.Size {
			return nil, message.Errorf(message.InvalidArgument,
				"a token in Config.Tokens has a %d-byte digest, but a SHA-256 digest is %d bytes", len(t), sha256.Size)
		}
		out[i] = credential{digest: t[:sha256.Size], access: auth.RoleIn(t)}
		// After the digest, an entry has either a role below admin, or scopes, or nothing.
		if out[i].access == message.Admin {
			out[i].scopes = strings.Fields(string(t[sha256.Size:]))
		}
		for _, s := range out[i].scopes {
			if err := parseScope(s); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// SetTokens replaces Config.Tokens, and ends the streams of those that are no longer in the list. Calls must not overlap.
func (s *Server) SetTokens(tokens [][]byte) error {
	all, err := parseCredentials(tokens)
	if err != nil {
		return err
	}
	// grants has a name and a context for each token, in the order of tokens. Replace ends the contexts of the removed tokens,
	// which closes their streams.
	s.grants.Replace(tokens)
	for i, g := range s.grants.Grants() {
		all[i].name = g.Name
		all[i].valid = g.Valid
	}
	s.tokens.Store(&all)
	return nil
}

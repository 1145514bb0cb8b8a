package auth

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Where the kernel does not identify Unix users, a file that only the user can read takes its place. The file has one random
// token, in the format of --token-file. All clusters of the user share it, so that standalone nodes admit each other, and a
// client finds the token without knowing where its cluster was started.

// userTokenPath returns the location of the user's token file.
func userTokenPath() (string, error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "dmalloc", "token"), err
}

// CreateUserToken returns the path of the user's token file, which it creates if necessary. Concurrent processes get the same
// token, and none sees a partial file.
func CreateUserToken() (path string, err error) {
	path, err = userTokenPath()
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	draft, err := os.CreateTemp(filepath.Dir(path), ".token-") // with mode 600
	if err != nil {
		return "", err
	}
	defer os.Remove(draft.Name())
	_, err = draft.WriteString(rand.Text() + "\n")
	if err := errors.Join(err, draft.Sync(), draft.Close()); err != nil {
		return "", err
	}

	// Unlike a rename, a link never replaces a token that another process is already using.
	if err := os.Link(draft.Name(), path); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return path, nil
}

// UserToken returns the token that CreateUserToken has stored, or "" if there is none or the kernel identifies users.
func UserToken() string {
	path, err := userTokenPath()
	if err != nil {
		return ""
	}
	text, err := os.ReadFile(path)
	if err != nil || IdentifiesUsers() { // if a token is missed, the cluster's refusal says what to do
		return ""
	}
	return strings.TrimSpace(string(text))
}

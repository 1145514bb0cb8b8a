package auth

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// Standalone nodes that start at once must all get the same token.
func TestUserTokenIsCreatedOnce(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")

	tokens := make([]string, 8)
	var nodes sync.WaitGroup
	for i := range tokens {
		nodes.Go(func() {
			path, err := CreateUserToken()
			if err != nil {
				t.Error(err)
			}
			text, _ := os.ReadFile(path) // the comparison below fails without it
			tokens[i] = string(text)
		})
	}
	nodes.Wait()
	for _, token := range tokens {
		if len(token) < 20 || token != tokens[0] {
			t.Fatalf("the tokens are %q", tokens)
		}
	}

	path, _ := userTokenPath()
	files, _ := os.ReadDir(filepath.Dir(path))
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 || len(files) != 1 {
		t.Errorf("want one file with mode 600, got %v (%v)", files, err)
	}
	if used := UserToken() != ""; used == IdentifiesUsers() {
		t.Errorf("a client uses the token: %t; the kernel identifies users: %t", used, IdentifiesUsers())
	}
}

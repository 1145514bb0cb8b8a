package flags

import (
	"path/filepath"
	"testing"
)

func TestPath(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	for text, want := range map[string]string{"~/d": filepath.Join(home, "d"), "~": home, "d": "d", "a~b": "a~b", "~d": "~d", "./~/d": "./~/d", "": "", "-": "-"} {
		var p Path
		if err := p.Set(text); err != nil || string(p) != want {
			t.Errorf("%q is %q, %v; want %q", text, p, err, want)
		}
	}
	t.Setenv("HOME", "")
	if err := new(Path).Set("~/d"); err == nil {
		t.Error("~ was taken without a home directory")
	}
}

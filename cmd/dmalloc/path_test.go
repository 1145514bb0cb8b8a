package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPath(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	for text, want := range map[string]string{"~/d": filepath.Join(home, "d"), "~": home, "d": "d", "a~b": "a~b", "~d": "~d", "./~/d": "./~/d", "": "", "-": "-"} {
		var p path
		if err := p.Set(text); err != nil || string(p) != want {
			t.Errorf("%q is %q, %v; want %q", text, p, err, want)
		}
	}
	t.Setenv("HOME", "")
	if err := new(path).Set("~/d"); err == nil {
		t.Error("~ was taken without a home directory")
	}
}

// --graph takes a file, with or without the kind of picture.
func TestGraphFlag(t *testing.T) {
	var d graphFiles
	for _, text := range []string{"heap.dot", "cluster=c.dot", "elections=~/e.dot", "other=x.dot", "./cluster=x.dot"} {
		if err := d.Set(text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
	home, _ := os.UserHomeDir()
	want := graphFiles{{"allocations", "heap.dot"}, {"cluster", "c.dot"}, {"elections", filepath.Join(home, "e.dot")}, {"allocations", "other=x.dot"}, {"allocations", "./cluster=x.dot"}}
	if !slices.Equal(d, want) {
		t.Errorf("read %v", d)
	}
	if d.Set("cluster=") == nil || d.Set("") == nil {
		t.Error("a picture without a file was taken")
	}
	if d.Set("cluster=heap.dot") == nil {
		t.Error("two graphs were given one file")
	}
	for _, guess := range []string{"cluster", "election", "on"} {
		if d.Set(guess) == nil {
			t.Errorf("%s was taken as a file name", guess)
		}
	}
	for text, want := range map[string]string{"clustr=x.dot": "cluster=x.dot", "Election=x.dot": "elections=x.dot"} {
		if err := d.Set(text); err == nil || !strings.Contains(err.Error(), "did you mean "+want+"?") || !strings.Contains(err.Error(), "./"+text) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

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

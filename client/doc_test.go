package client_test

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"dmalloc/client"
)

// The package comment lists every method of a Heap that programs use, and links to each embedded feature client.
func TestDocListsMethods(t *testing.T) {
	text, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	words := strings.Fields(string(text))
	have := map[string]bool{}
	for _, w := range words {
		have[w] = true
	}
	for field := range reflect.TypeFor[client.Heap]().Fields() {
		if link := "[" + field.Type.String() + "]"; field.Anonymous && field.Name != "ForCommands" && !have[link] {
			t.Errorf("doc.go does not link to %s", link)
		}
	}
	forCommands := reflect.TypeFor[client.ForCommands]()
	for m := range reflect.TypeFor[*client.Heap]().Methods() {
		if _, ok := forCommands.MethodByName(m.Name); !ok && !have[m.Name] {
			t.Errorf("doc.go does not list %s", m.Name)
		}
	}
}

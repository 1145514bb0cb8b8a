package lint

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"testing"
)

// sourcePath matches the path of an internal package, or of a Go file from the root of the repository.
var sourcePath = regexp.MustCompile(`(?:^|[\s(` + "`" + `])(internal(?:/[a-z0-9_]+)+(?:\.go)?|(?:client|node|repl|message|cmd)(?:/[a-z0-9_]+)+\.go)(?:$|[\s,;:)` + "`" + `]|\.(?:\s|$))`)

// Moving code must not leave comments that point at nothing. The tests of package manual check the paths in the docs.
func TestPathsInCommentsExist(t *testing.T) {
	root := os.DirFS("../../..")
	texts := map[string]string{}
	all, err := read(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		for _, c := range s.file.Comments {
			texts[s.path] += c.Text()
		}
	}
	checked := 0
	for file, text := range texts {
		for _, m := range sourcePath.FindAllStringSubmatch(text, -1) {
			checked++
			_, fromRoot := fs.Stat(root, m[1])
			if _, nearby := fs.Stat(root, path.Join(path.Dir(file), m[1])); fromRoot != nil && nearby != nil {
				t.Errorf("%s mentions %s, which does not exist", file, m[1])
			}
		}
	}
	if checked == 0 {
		t.Error("no path was found; check sourcePath")
	}
}

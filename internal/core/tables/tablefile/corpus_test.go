package tablefile

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	corpusDir     = "testdata/corpus"
	corpusResults = "testdata/corpus.txt" // its first lines describe the format
)

// pinnedImport is one import of a file of the corpus, and its result.
type pinnedImport struct {
	line    int // in corpusResults
	file    string
	options Options
	table   *Schema // nil for a new table
	want    string
}

// TestCorpus pins what the files that common programs write become. The results are a promise to users, so there is no flag that
// updates them: a refusal may become an import, but an import must keep its types and values.
func TestCorpus(t *testing.T) {
	intoNew, intoExisting := map[string]bool{}, map[string]bool{}
	for _, p := range readPinnedImports(t) {
		if p.table == nil {
			intoNew[p.file] = true
		} else {
			intoExisting[p.file] = true
		}
		if got := p.run(t); got != p.want {
			t.Errorf("%s:%d: %s gives\n%swant\n%s", corpusResults, p.line, p.file, got, p.want)
		}
	}

	files, err := os.ReadDir(corpusDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if !intoNew[f.Name()] || !intoExisting[f.Name()] {
			t.Errorf("%s needs results for %s, both for a new and for an existing table", corpusResults, f.Name())
		}
	}
}

// run returns the result of the import in the format of corpusResults.
func (p pinnedImport) run(t *testing.T) string {
	content, err := os.ReadFile(filepath.Join(corpusDir, p.file))
	if err != nil {
		t.Fatal(err)
	}
	x, err := load(t, string(content), p.table, p.options)
	if err != nil {
		return fmt.Sprintf("\trefused: %v\n", err)
	}

	var result strings.Builder
	if p.table == nil {
		fmt.Fprintf(&result, "\t%s %s\n", x.schema.Key, x.schema.Type.JSON())
	}
	for row := range strings.Lines(write(t, JSONLines, x.schema, x.rows)) {
		result.WriteString("\t" + row)
	}
	return result.String()
}

func readPinnedImports(t *testing.T) (all []pinnedImport) {
	text, err := os.ReadFile(corpusResults)
	if err != nil {
		t.Fatal(err)
	}

	var next pinnedImport
	for i, line := range strings.Split(string(text), "\n") {
		next.line = i + 1
		word, rest, _ := strings.Cut(line, " ")
		switch {
		case word == "" || word == "#":
		case strings.HasPrefix(word, "\t") && len(all) > 0:
			all[len(all)-1].want += line + "\n"
		case word == "file":
			next = pinnedImport{file: rest}
		case word == "options":
			next.options = Options{}
			if err := json.Unmarshal([]byte(rest), &next.options); err != nil {
				t.Fatalf("%s:%d: invalid options: %v", corpusResults, next.line, err)
			}
		case word == "new":
			next.table = nil
			all = append(all, next)
		case word == "existing":
			keyType, valueType, _ := strings.Cut(rest, " ")
			next.table = new(schema(t, keyType, valueType))
			all = append(all, next)
		default:
			t.Fatalf("%s:%d: got %q, want file, options, new or existing", corpusResults, next.line, word)
		}
	}
	return all
}

package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A Block is a fenced block of a page.
type Block struct {
	Page  string // the path from the root of the repository
	Line  int    // the line number of Lines[0]
	Kind  string // the word after the fence
	Lines []string

	// These come from the HTML comments above the fence.
	Setup    []string // shell commands to run first
	Up       []string // the arguments of `dmalloc up`
	Untested string   // the reason why no test runs the block
}

// String returns the block's position, for messages.
func (b Block) String() string { return fmt.Sprintf("%s:%d", b.Page, b.Line) }

// Text returns the lines between the fences.
func (b Block) Text() string { return strings.Join(b.Lines, "\n") + "\n" }

// ShellLines returns the commands of an sh block, with continuation lines joined and comment lines removed.
func (b Block) ShellLines() []string {
	joinContinued := strings.NewReplacer("\\\n", " ", "&&\n", "&& ")
	lines := strings.Split(joinContinued.Replace(b.Text()), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "#") })
}

// Prompt matches the shell's prompt at the start of a line, or that of one of the lessons' Python programs.
var Prompt = regexp.MustCompile(`^(dmalloc n\d+[^>]*|[AB]>>)> ?`)

var directivePattern = regexp.MustCompile(`^<!-- (setup|up|untested): (.+) -->$`)

// Blocks returns the blocks of all pages. root is the relative path of the repository's root.
func Blocks(t *testing.T, root string) (all []Block) {
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/*/*.md"} {
		files, err := filepath.Glob(root + "/" + pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			page := strings.TrimPrefix(file, root+"/")
			all = append(all, Parse(page, string(text))...)
		}
	}
	return all
}

// Parse returns the blocks in the text of one page.
func Parse(page, text string) (all []Block) {
	var b Block // collects the directives, and then the lines of the block that follows them
	for i, line := range strings.Split(text, "\n") {
		kind, fence := strings.CutPrefix(strings.TrimLeft(line, " "), "```")
		directive := directivePattern.FindStringSubmatch(line)
		open := b.Line != 0

		switch {
		case fence && open:
			all = append(all, b)
			b = Block{}
		case fence:
			b.Page = page
			b.Line = i + 2 // lines are numbered from 1, and the block begins after the fence
			b.Kind = kind
			if b.Up == nil {
				b.Up = []string{"-n", "5"} // the default cluster
			}
		case open:
			b.Lines = append(b.Lines, line)
		case directive == nil:
			b = Block{} // directives apply only to a fence that follows them directly
		case directive[1] == "setup":
			b.Setup = append(b.Setup, directive[2])
		case directive[1] == "up":
			b.Up = strings.Fields(directive[2])
		default:
			b.Untested = directive[2]
		}
	}
	return all
}

// OfKind returns the blocks of one kind that are not exempt. It fails the test if there are none.
func OfKind(t *testing.T, root, kind string) []Block {
	some := slices.DeleteFunc(Blocks(t, root), func(b Block) bool { return b.Kind != kind || b.Untested != "" })
	if len(some) == 0 {
		t.Fatalf("no page has a block of the kind %s", kind)
	}
	return some
}

// ByPage groups blocks by their page.
func ByPage(blocks []Block) map[string][]Block {
	groups := map[string][]Block{}
	for _, b := range blocks {
		groups[b.Page] = append(groups[b.Page], b)
	}
	return groups
}

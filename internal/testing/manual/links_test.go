package manual_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dmalloc/internal/testing/manual"
	"dmalloc/message"
)

// What the README and the pages link to exists, and so does each file and package that they name.
func TestLinks(t *testing.T) {
	t.Parallel()
	blocks := regexp.MustCompile("(?ms)^```.*?^```")
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	path := regexp.MustCompile("`([a-z]+/[^`\\s]*)`")
	pages := []string{"../../../README.md", "../../../CONTRIBUTING.md"}
	err := filepath.WalkDir("../../../docs", func(file string, _ fs.DirEntry, err error) error {
		if filepath.Ext(file) == ".md" {
			pages = append(pages, file)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages {
		text := string(read(t, page))
		prose := blocks.ReplaceAllString(text, "")
		for _, m := range link.FindAllStringSubmatch(prose, -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(file, "://") {
				continue
			}
			to := page
			if file != "" {
				to = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s links to %s, which is not there", page, m[1])
			} else if anchor != "" && !hasAnchor(string(read(t, to)), anchor) {
				t.Errorf("%s links to %s, which has no such heading", page, m[1])
			}
		}
		for _, m := range path.FindAllStringSubmatch(prose, -1) {
			top, _, _ := strings.Cut(m[1], "/")
			if _, err := os.Stat("../../../" + top); err != nil {
				continue // no path of this project
			}
			if found, err := filepath.Glob("../../../" + m[1]); err != nil || len(found) == 0 {
				t.Errorf("%s names %s, which is not there", page, m[1])
			}
		}
	}
}

// The index leads to every page of the manual. The guides and the reference name no tests, and leave data formats to
// the changelog.
func TestManualStructure(t *testing.T) {
	t.Parallel()
	index := string(read(t, "../../../docs/README.md"))
	testName, format := regexp.MustCompile(`\bTest[A-Z]\w+`), regexp.MustCompile(`[Ff]ormat\s\d`)
	for _, dir := range []string{"", "reference/"} {
		files, err := filepath.Glob("../../../docs/" + dir + "*.md")
		if err != nil || len(files) == 0 {
			t.Fatalf("docs/%s has no pages (%v)", dir, err)
		}
		for _, file := range files {
			page, text := dir+filepath.Base(file), string(read(t, file))
			if page != "README.md" && !strings.Contains(index, "]("+page+")") {
				t.Errorf("docs/README.md does not link to %s", page)
			}
			if found := testName.FindString(text); found != "" {
				t.Errorf("docs/%s mentions %q; tests belong in docs/design", page, found)
			}
			if found := format.FindString(text); found != "" && page != "changelog.md" {
				t.Errorf("docs/%s mentions %q; data formats belong in docs/changelog.md", page, found)
			}
		}
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// hasAnchor says whether a page has a heading of that name, as GitHub makes names of headings.
func hasAnchor(page, anchor string) bool {
	noSlug := regexp.MustCompile(`[^\p{L}\p{N} _-]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(page, -1) {
		if strings.ReplaceAll(noSlug.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// The tree on the architecture page has every package, and only directories that exist.
func TestArchitectureListsEveryPackage(t *testing.T) {
	t.Parallel()
	const page = "docs/design/architecture.md"
	_, section, _ := strings.Cut(string(read(t, "../../../"+page)), "\n## Packages\n")
	blocks := manual.Parse(page, section)
	if len(blocks) == 0 {
		t.Fatalf("%s has no tree under the heading Packages", page)
	}
	listed := treeDirectories(t, blocks[0].Lines)
	for _, dir := range listed {
		if _, err := os.Stat("../../../" + dir); err != nil {
			t.Errorf("the tree in %s lists %s, which does not exist", page, dir)
		}
	}
	for _, file := range goFiles(t) {
		dir, name := filepath.Split(file)
		if (name == "doc.go" || name == "main.go") && !slices.Contains(listed, dir) {
			t.Errorf("the tree in %s lacks %s; add it under its subject", page, dir)
		}
	}
}

// treeDirectories returns the paths in a tree, each with a final slash. A line either describes a directory, indented by two
// spaces for each level, or begins with a dot and lists packages in the last such directory.
func treeDirectories(t *testing.T, lines []string) (dirs []string) {
	var parents []string
	for _, line := range lines {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch depth := strings.Index(line, first) / 2; {
		case first == "·":
			for _, name := range strings.Fields(rest) {
				dirs = append(dirs, strings.Join(parents, "")+name+"/")
			}
		case strings.HasSuffix(first, "/") && depth <= len(parents):
			parents = append(parents[:depth], first)
			dirs = append(dirs, strings.Join(parents, ""))
		default:
			t.Fatalf("the line %q of the tree is neither a directory below its parent nor a list of packages", line)
		}
	}
	return dirs
}

// goFiles returns the project's Go files outside testdata, relative to its root.
func goFiles(t *testing.T) (files []string) {
	err := fs.WalkDir(os.DirFS("../../.."), ".", func(file string, _ fs.DirEntry, err error) error {
		if filepath.Base(file) == "testdata" {
			return fs.SkipDir
		}
		if filepath.Ext(file) == ".go" {
			files = append(files, file)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// The page on Dragonboat describes the pinned version, and the tests that it names exist.
func TestDragonboatPage(t *testing.T) {
	t.Parallel()
	const page = "docs/design/dragonboat.md"
	text := string(read(t, "../../../"+page))
	pinned := regexp.MustCompile(`github.com/lni/dragonboat/\S+ \S+`).FindString(string(read(t, "../../../go.mod")))
	if pinned == "" || !strings.Contains(text, "`"+pinned+"`") {
		t.Errorf("go.mod pins %q; check the assumptions in %s, and then update its version", pinned, page)
	}
	var source strings.Builder
	for _, file := range goFiles(t) {
		source.Write(read(t, "../../../"+file))
	}
	for _, name := range regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(text, -1) {
		if !strings.Contains(source.String(), "\nfunc "+name+"(") {
			t.Errorf("%s names %s, which does not exist", page, name)
		}
	}
}

// The protocol's specification has every operation and code, with its number.
func TestProtocolNumbers(t *testing.T) {
	t.Parallel()
	text := string(read(t, "../../../message/doc.go"))
	_, operations, _ := strings.Cut(text, "// # 13. ")
	_, codes, _ := strings.Cut(text, "// # 8. ")
	codes, _, _ = strings.Cut(codes, "// # 9. ")
	numbers := func(text string) map[string]string {
		of := map[string]string{}
		for _, m := range regexp.MustCompile(`\b(\d+) +([A-Z][A-Za-z_]+)\b`).FindAllStringSubmatch(text, -1) {
			of[strings.ToLower(m[2])] = m[1]
		}
		return of
	}
	have := numbers(operations)
	for o := message.Op(0); o.Valid(); o++ {
		if n := have[strings.ToLower(o.String())]; n != strconv.Itoa(int(o)) {
			t.Errorf("section 13 has %q for %s, which is %d", n, o, o)
		}
	}
	have = numbers(codes)
	for _, c := range message.Codes() {
		name := strings.ReplaceAll(c.String(), "_", "")
		if c == message.Done {
			name = "done"
		}
		if n := have[name]; n != strconv.Itoa(int(c)) {
			t.Errorf("section 8 has %q for %s, which is %d", n, c, c)
		}
	}
}

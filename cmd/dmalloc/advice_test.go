package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dmalloc/repl"
)

// notCommands are the other lowercase words that begin a span in backticks: values, and programs that are not ours.
var notCommands = strings.Fields("appendfsync brew bytes chmod cluster curl dmalloc-bench errors file-read file-read-discard go host idle-etcd keep-miss keep-scan last leased-redis live majority picture " +
	"readonly custom register-reads-quorum remote room ssh sudo systemctl text timeout ulimit writes-raw-groups writes-raw-one")

var (
	backticked  = regexp.MustCompile("`([^`\n]+)`")
	commandWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
	optionWord  = regexp.MustCompile(`^--[a-z][a-z-]*`)
)

// Advice such as "add nodes with `grow`" must name commands, subcommands and options that exist.
func TestMessagesNameRealCommands(t *testing.T) {
	shell := shellForms()
	for _, wrong := range []string{"grow", "snap ls --long", "node delete 3", "dmalloc grow", "dmalloc up --grow", "dmalloc snap restore"} {
		if checkAdvice(shell, wrong) == nil {
			t.Errorf("the check accepts `%s`", wrong)
		}
	}
	files, spans := token.NewFileSet(), 0
	err := filepath.WalkDir("../..", func(path string, e fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/testdata/") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		seen := map[string]bool{}
		ast.Inspect(file, func(n ast.Node) bool {
			text := stringOf(n)
			if strings.Count(text, "`")%2 != 0 { // a part of a concatenation
				return true
			}
			for _, match := range backticked.FindAllStringSubmatch(text, -1) {
				if err := checkAdvice(shell, match[1]); err != nil && !seen[match[0]] {
					t.Errorf("%s: %s: %v", files.Position(n.Pos()), match[0], err)
				}
				seen[match[0]] = true
				spans++
			}
			return true
		})
		return nil
	})
	if err != nil || spans < 200 {
		t.Errorf("found %d spans in backticks: %v", spans, err)
	}
}

// stringOf returns the text of a string literal or a concatenation, with %s for each part that is not a literal.
func stringOf(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil && n.Kind == token.STRING {
			return text
		}
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return stringOf(n.X) + stringOf(n.Y)
		}
	}
	return "%s"
}

// shellForms reads the forms of each shell command from the manual, as lists of words without the command's name.
func shellForms() map[string][][]string {
	all := map[string][][]string{}
	for _, section := range strings.Split(repl.Markdown(), "### ")[1:] {
		name, _, _ := strings.Cut(section, "\n")
		for line := range strings.Lines(strings.Split(strings.Replace(section, "```text\n", "```\n", 1), "```\n")[1]) {
			form, _, _ := strings.Cut(line, "  ")
			all[name] = append(all[name], strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(form))[1:])
		}
		if _, rest, found := strings.Cut(section, "* Aliases: "); found {
			line, _, _ := strings.Cut(rest, "\n")
			for _, alias := range backticked.FindAllStringSubmatch(line, -1) {
				all[alias[1]] = all[name]
			}
		}
	}
	return all
}

func checkAdvice(shell map[string][][]string, span string) error {
	words := strings.Fields(span)
	switch {
	case len(words) == 0 || !commandWord.MatchString(words[0]) || slices.Contains(notCommands, words[0]):
		return nil
	case words[0] == "dmalloc":
		return checkProgramAdvice(words[1:])
	case checkProgramAdvice(words) == nil && (len(words) == 1 || !commandWord.MatchString(words[1])): // `up --acks`
		return nil
	}
	forms := shell[words[0]]
	if forms == nil {
		return fmt.Errorf("there is no command %s; if it is not meant as one, add it to notCommands", words[0])
	}
	if len(words) > 1 && commandWord.MatchString(words[1]) && !slices.ContainsFunc(forms, func(form []string) bool {
		return len(form) > 0 && (form[0] != strings.ToLower(form[0]) && form[0] != "NOTE..." || slices.Contains(strings.Split(form[0], "|"), words[1]))
	}) {
		return fmt.Errorf("%s has no subcommand %s", words[0], words[1])
	}
	for _, w := range words {
		if option := optionWord.FindString(w); option != "" && !slices.Contains(slices.Concat(forms...), option) {
			return fmt.Errorf("%s has no option %s", words[0], option)
		}
	}
	return nil
}

// checkProgramAdvice checks the arguments of the program dmalloc.
func checkProgramAdvice(words []string) error {
	cmd, rest, err := root().Find(words)
	if err != nil {
		return err
	}
	if cmd.HasSubCommands() && len(rest) > 0 && commandWord.MatchString(rest[0]) && !strings.Contains(cmd.Use, rest[0]) {
		return fmt.Errorf("%s has no subcommand %s", cmd.CommandPath(), rest[0])
	}
	for _, w := range rest {
		if w == "--" || w == "-c" { // the rest is for another program, or for the shell
			break
		}
		if option := optionWord.FindString(w); option != "" && option != "--help" && cmd.Flag(option[2:]) == nil {
			return fmt.Errorf("%s has no option %s", cmd.CommandPath(), option)
		}
	}
	return nil
}

package documents

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// A tool is a function of package document that works on files, without a cluster: it compares, transforms or hashes documents.
// Tool.Takes has the names of its inputs, and Tool.Gives the name of its output, which is JSON.

// MaxDocumentText limits an input file of a tool, which may contain two documents and a change for every entry.
const MaxDocumentText = 16 << 20

// runDocumentTool is `doc tool`.
func runDocumentTool(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	words := make([]string, len(c.Args)-1)
	for i := range words {
		words[i] = c.Args[i+1].Text
	}
	read := func(name string) ([]byte, error) {
		return userfile.Read(name, "a document file", MaxDocumentText)
	}
	return documentTool(c.Ctx, words, read)
}

// toolForms lists the tools and their arguments.
func toolForms() string {
	var all []string
	for _, t := range document.Tools() {
		all = append(all, t.Form())
	}
	return strings.Join(all, ", ")
}

// documentTool runs the tool that the first word names.
func documentTool(ctx context.Context, words []string, read func(name string) ([]byte, error)) (repl.Result, error) {
	t, err := findTool(words[0])
	if err != nil {
		return repl.Result{}, err
	}
	b, err := runTool(ctx, t, words[1:], read)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{Fields: []repl.Field{{t.Gives, json.RawMessage(b)}}, Text: toolText(t, b)}, nil
}

func findTool(name string) (*document.Tool, error) {
	all := document.Tools()
	i := slices.IndexFunc(all, func(t document.Tool) bool { return t.Name == name })
	if i < 0 {
		names := make([]string, len(all))
		for i := range all {
			names[i] = all[i].Name
		}
		return nil, message.Errorf(message.InvalidArgument,
			"unknown document tool %s; valid tools: %s", message.Quote(name), strings.Join(names, ", "))
	}
	return &all[i], nil
}

// runTool reads the arguments of a tool, which are files and an ID, and runs it.
func runTool(ctx context.Context, t *document.Tool, words []string, read func(name string) ([]byte, error)) ([]byte, error) {
	in := map[string]document.Input{}
	for i, name := range t.Takes {
		// Every input is a file, except one that is named "id", or "id?" if it may be omitted.
		suffix, isID := strings.CutPrefix(name, "id")
		optional := isID && suffix == "?"
		missing := i >= len(words)
		switch {
		case missing && optional: // the tool generates an ID
		case missing:
			return nil, message.Errorf(message.InvalidArgument, "%s is missing; usage: doc tool %s", strings.ToUpper(name), t.Form())
		case isID:
			in["id"] = document.Input{Text: []byte(words[i])}
		default:
			b, err := read(words[i])
			if err != nil {
				return nil, err
			}
			in[name] = document.Input{Label: format.Escape(words[i], false), Text: b}
		}
	}
	if len(words) > len(t.Takes) {
		return nil, message.Errorf(message.InvalidArgument,
			"unexpected argument %s; usage: doc tool %s", message.Quote(words[len(t.Takes)]), t.Form())
	}

	newID := func() string { return strings.ToLower(rand.Text()[:16]) }
	return t.RunUntil(in, newID, ctx.Err) // gives up once ctx.Err returns an error
}

// toolText formats a tool's output with one line for each entry or change. Except for a hash, it remains valid JSON.
func toolText(t *document.Tool, b []byte) string {
	if t.Gives == "hash" {
		return string(bytes.Trim(b, `"`)) + "\n"
	}
	return string(jsonLines(format.EscapeJSON(b))) + "\n"
}

// jsonLines breaks compact, valid JSON into lines. Each member of the outermost value gets a line. If that value is an object, so
// does each element of its lists.
func jsonLines(b []byte) []byte {
	const toClosing = 2 // in ASCII, ] and } come two places after [ and {

	var out bytes.Buffer
	var open []byte // the enclosing brackets
	// breaksLines reports whether the current place is directly in the outermost value, or in a list of an outermost object.
	breaksLines := func() bool { return len(open) == 1 || string(open) == "{[" }
	newLine := func() { out.WriteString("\n" + strings.Repeat("  ", len(open))) }

	for i := 0; i < len(b); i++ {
		switch c := b[i]; c {
		case '"':
			// Copy the whole string, in which brackets and commas have no meaning.
			from := i
			for i++; b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
			out.Write(b[from : i+1])
		case '{', '[':
			out.WriteByte(c)
			open = append(open, c)
			if breaksLines() && b[i+1] != c+toClosing { // an empty list or object stays on one line
				newLine()
			}
		case '}', ']':
			multiline := breaksLines() && b[i-1] != c-toClosing
			open = open[:len(open)-1]
			if multiline {
				newLine()
			}
			out.WriteByte(c)
		case ',':
			out.WriteByte(c)
			if breaksLines() {
				newLine()
			}
		default:
			out.WriteByte(c)
		}
	}
	return out.Bytes()
}

// Tool is `doc tool` without a shell. words are the tool's name and arguments, and read reads a file. With asJSON, it prints the
// result or the error as the shell's line of JSON.
func Tool(w io.Writer, words []string, read func(name string) ([]byte, error), asJSON bool) error {
	begun := time.Now()
	r, err := documentTool(context.Background(), words, read)
	if err == nil && asJSON {
		return repl.WriteJSON(w, "doc", r, time.Since(begun))
	}
	if e, ok := errors.AsType[*message.Error](err); ok && asJSON {
		_ = repl.WriteErrorJSON(w, "doc", e, time.Since(begun)) // the original error matters more
	}
	if err == nil {
		_, err = io.WriteString(w, r.Text)
	}
	return err
}

package tables

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// putKey is `kv put`. It stores a JSON value or the contents of a file, and prints the key with its new version.
func putKey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	value := c.Args[len(c.Args)-1]
	ifVersion, err := version(c)
	if err != nil {
		return repl.Result{}, err
	}
	ttl, err := ttlOption(c, message.ParsePutTTL)
	if err != nil {
		return repl.Result{}, err
	}

	t := s.QuickTable(c, name) // nil if it does not exist, or the node is slow to answer
	key, err := putKeyArgument(c, t)
	if err != nil {
		return repl.Result{}, err
	}
	file, note, err := valueSource(value, holdsStrings(t))
	if err != nil {
		return repl.Result{}, err
	}

	var row client.TableRow
	ctx, cancel := c.RequestContext()
	defer cancel()
	switch {
	case file != "":
		row, err = putFile(s, c, name, key, file, ifVersion, ttl)
	case ttl == 0:
		row, err = s.Heap.TablePut(ctx, name, key, []byte(value.JSON()), ifVersion)
	default:
		row, err = heap(s).TablePutTTL(ctx, name, key, []byte(value.JSON()), ifVersion, ttl)
	}
	if errors.Is(err, client.ErrNoTable) && message.IsName(name) { // suggest creating it only if the name is valid
		hasKey, isFile := key != "", file != ""
		return repl.Result{}, noTableError(name, hasKey, isFile)
	}
	if err != nil {
		return repl.Result{}, inKey(err, name, key) // names the key in a conflict
	}

	line := name + "/" + row.Key
	if row.Version != 0 { // in a transaction, the key has no version until the commit
		line += " @" + message.IndexText(row.Version)
	}
	return repl.Result{
		Text:    format.Escape(line, false) + "\n",
		Note:    note,
		Fields:  rowFields(name, row),
		Columns: []string{"table", "key", "version", "size"},
		Rows:    [][]string{{name, row.Key, format.Plain(row.Version), format.Plain(row.Size)}},
	}, nil
}

// putKeyArgument returns the key of a `kv put`, or "" if the table derives its keys from the values. t is nil if the table is unknown.
func putKeyArgument(c *repl.Call, t *message.Table) (string, error) {
	hasKey := len(c.Args) > 3 // put TABLE KEY VALUE
	hasContentKeys := t != nil && t.Key == "content"
	switch {
	case hasKey && hasContentKeys:
		// Such a table takes no key. But the two arguments may be one invalid JSON value, which the parser has split like a key
		// and a value. The mistake in the JSON is then the more useful error.
		first := c.Args[2].Raw // as typed, with any quotes
		if first[0] == '{' || first[0] == '[' {
			whole := first + " " + c.Args[len(c.Args)-1].Raw
			if err := text.CheckJSON([]byte(whole)); err != nil {
				return "", err
			}
		}
		return "", c.Usage("table %s derives each key from its value, so `kv put` takes only the value", c.Args[1].Text)
	case hasKey:
		return c.Args[2].Text, nil
	case t != nil && !hasContentKeys: // the table needs a key, so the only argument is taken for it
		return "", c.Usage("kv put requires a value")
	}
	return "", nil // if the table is unknown, the cluster reports what is wrong
}

// noTableError suggests a table that would have accepted a put.
func noTableError(name string, hasKey, isFile bool) error {
	keys, values := "content", "any"
	if hasKey {
		keys = "text"
	}
	if isFile {
		values = "bytes"
	}
	return message.Errorf(message.Missing,
		"table %s does not exist; run `kv table %s %s %s` to create it, or `kv tables` to list the tables",
		message.Quote(name), name, keys, values)
}

// holdsStrings reports whether a table's values may be arbitrary JSON strings. It assumes so of an unknown table.
func holdsStrings(t *message.Table) bool {
	if t == nil || len(t.Types) == 0 {
		return true
	}
	kind := strings.Trim(string(t.Types[len(t.Types)-1]), `"?`) // the newest type, without its quotes and its mark as optional
	return kind == "text" || kind == "any"
}

// valueSource decides whether the value of a put is a file name or JSON. It returns the file's name, or "" for JSON. A word in
// double quotes could be either. If the user may have meant the other, note says which was chosen. stringsFit says that the
// table accepts JSON strings as values.
func valueSource(w repl.Word, stringsFit bool) (file, note string, err error) {
	// The word has three spellings: w.Raw as it was typed, w.Path() as a file name, and w.JSON() as a value.
	name := w.Path()
	info, statErr := os.Stat(name)
	exists := statErr == nil && !info.IsDir()
	isJSON := json.Valid([]byte(w.JSON()))
	isString := w.Quoted && w.Raw[0] == '"'
	isPath := strings.HasPrefix(name, "./") || strings.HasPrefix(name, "../") || strings.HasSuffix(name, ".json")

	// A string that the table accepts is stored as it is, unless its quotes were needed for the name of an existing file.
	if isString && isJSON && stringsFit {
		needsQuotes := strings.ContainsAny(name, repl.Spaces+";")
		switch {
		case exists && needsQuotes:
			return name, fmt.Sprintf("note: stored the contents of the file %s; to store its name as a string, write '%s'",
				w.Raw, w.Raw), nil
		case exists:
			note = fmt.Sprintf("note: stored the string %s; to store the contents of that file, omit the quotes", w.Raw)
		case isPath:
			note = fmt.Sprintf("note: stored the string %s, because no such file exists", w.Raw)
		}
		return "", note, nil
	}

	// An existing file is chosen over anything that is not JSON, and over a quoted word that does not begin like JSON.
	if exists {
		quotedName := w.Quoted && !strings.ContainsAny(name[:1], `{["`)
		if !isJSON || quotedName {
			return name, "", nil
		}
	}

	// No existing file was chosen. Decide what the user has most likely meant, so that any error is about that.
	quotedPath := isString && isPath
	switch {
	case isJSON && !quotedPath: // JSON, unless it is a string that looks like a path
		return "", "", nil
	case strings.ContainsAny(repl.FirstRune(w.JSON()), "{["):
		return "", "", nil // the table reports the mistake in the JSON
	case isPath || statErr == nil || strings.HasPrefix(name, "/"):
		return name, "", nil // it was meant as a file, and opening it reports what is wrong
	case isString: // an invalid JSON string, which the table reports
		return "", "", nil
	}
	return "", "", message.Errorf(message.InvalidArgument,
		"%s is neither valid JSON nor an existing file; a JSON string needs double quotes, as in \"hello\"",
		message.Quote(name))
}

// putFile stores the contents of a file.
func putFile(s *repl.Shell, c *repl.Call, table, key, file string, ifVersion uint64, ttl time.Duration) (client.TableRow, error) {
	f, err := userfile.Open(file)
	if err != nil {
		return client.TableRow{}, err
	}
	defer f.Close()

	var row client.TableRow
	if ttl == 0 {
		row, err = heap(s).TableLoad(c.Ctx, table, key, f, ifVersion)
	} else {
		row, err = heap(s).TableLoadTTL(c.Ctx, table, key, f, ifVersion, ttl)
	}
	return row, userfile.InFile(file, err)
}

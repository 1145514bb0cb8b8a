package repl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// putKey is `kv put`.
func (s *Shell) putKey(c *call) (result, error) {
	name, key, value := c.args[1].text, "", c.args[len(c.args)-1]
	when, err := c.version()
	if err != nil {
		return result{}, err
	}
	var ttl time.Duration
	if w, ok := c.option("--ttl"); ok {
		if ttl, err = message.ParseTTL(w.text); err != nil {
			return result{}, err
		}
	}
	t := s.tableNow(c, name)
	switch hasKey := len(c.args) > 3; {
	case t == nil && !hasKey: // the cluster reports what is wrong
	case t != nil && t.Key == "content" && hasKey:
		if first := c.args[2].raw; first[0] == '{' || first[0] == '[' { // invalid JSON was split like a key and a value
			if err := text.CheckJSON([]byte(first + " " + value.raw)); err != nil {
				return result{}, err
			}
		}
		return result{}, c.usage("table %s derives each key from its value, so `kv put` takes only the value", name)
	case hasKey:
		key = c.args[2].text
	case t.Key != "content":
		return result{}, c.usage("kv put requires a value")
	}
	file, note, err := valueSource(value, holdsStrings(t))
	if err != nil {
		return result{}, err
	}
	var row client.TableRow
	ctx, cancel := c.once()
	defer cancel()
	switch {
	case file != "":
		row, err = s.putFile(c, name, key, file, when, ttl)
	case ttl == 0:
		row, err = s.heap.TablePut(ctx, name, key, []byte(value.json()), when)
	default:
		row, err = s.tablesHeap().TablePutTTL(ctx, name, key, []byte(value.json()), when, ttl)
	}
	if errors.Is(err, client.ErrNoTable) && message.IsName(name) {
		return result{}, noTableError(name, key != "", file != "")
	}
	if err != nil {
		return result{}, inKey(err, name, key)
	}
	line := name + "/" + row.Key
	if row.Version != 0 {
		line += " @" + message.IndexText(row.Version)
	}
	return result{text: format.Escape(line, false) + "\n", note: note, fields: rowFields(name, row), columns: []string{"table", "key", "version", "size"},
		rows: [][]string{{name, row.Key, format.Plain(row.Version), format.Plain(row.Size)}}}, nil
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
	return message.Errorf(message.Missing, "table %s does not exist; run `kv table %s %s %s` to create it, or `kv tables` to list the tables", message.Quote(name), name, keys, values)
}

// holdsStrings reports whether a table's values may be arbitrary JSON strings. It assumes so of an unknown table.
func holdsStrings(t *message.Table) bool {
	if t == nil || len(t.Types) == 0 {
		return true
	}
	kind := strings.Trim(string(t.Types[len(t.Types)-1]), `"?`)
	return kind == "text" || kind == "any"
}

// valueSource decides whether the value of a put is a file or JSON; file is "" for JSON. A word in double quotes could be
// either, so note tells the user which was chosen wherever the other may have been meant.
func valueSource(w word, stringsFit bool) (file, note string, err error) {
	name := w.path()
	info, missing := os.Stat(name)
	exists := missing == nil && !info.IsDir()
	isJSON, isString := json.Valid([]byte(w.json())), w.quoted && w.raw[0] == '"'
	isPath := strings.HasPrefix(name, "./") || strings.HasPrefix(name, "../") || strings.HasSuffix(name, ".json")
	switch {
	case isString && isJSON && stringsFit:
		needsQuotes := strings.ContainsAny(name, blanks+";")
		switch {
		case exists && needsQuotes:
			return name, fmt.Sprintf("note: stored the contents of the file %s; to store its name as a string, write '%s'", w.raw, w.raw), nil
		case exists:
			note = fmt.Sprintf("note: stored the string %s; to store the contents of that file, omit the quotes", w.raw)
		case isPath:
			note = fmt.Sprintf("note: stored the string %s, because no such file exists", w.raw)
		}
		return "", note, nil
	case exists && (!isJSON || w.quoted && !strings.ContainsAny(name[:1], `{["`)):
		return name, "", nil
	case isJSON && !(isString && isPath), strings.ContainsAny(firstRune(w.json()), "{["): // the table reports mistakes in JSON
		return "", "", nil
	case isPath || missing == nil || strings.HasPrefix(name, "/"):
		return name, "", nil // opening it reports the cause
	case isString:
		return "", "", nil
	}
	return "", "", message.Errorf(message.InvalidArgument, "%s is neither valid JSON nor an existing file; a JSON string needs double quotes, as in \"hello\"", message.Quote(name))
}

// putFile stores the contents of a file.
func (s *Shell) putFile(c *call, table, key, file string, when uint64, ttl time.Duration) (client.TableRow, error) {
	f, err := userfile.Open(file)
	if err != nil {
		return client.TableRow{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return client.TableRow{}, userfile.Error("read", file, err)
	}
	ctx, cancel := context.WithTimeout(c.ctx, time.Duration(1+info.Size()/message.MaxValue)*s.timeout)
	defer cancel()
	var row client.TableRow
	if ttl == 0 {
		row, err = s.tablesHeap().TableLoad(ctx, table, key, f, when)
	} else {
		row, err = s.tablesHeap().TableLoadTTL(ctx, table, key, f, when, ttl)
	}
	return row, userfile.InFile(file, err)
}

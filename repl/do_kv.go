package repl

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl/group"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func kvForms() []subcommand {
	return []subcommand{
		{"tables", "list the tables", noChange, (*Shell).listTables},
		{"put TABLE KEY [--if VERSION] [--ttl TTL] JSON", "set a key to a JSON value", provable, (*Shell).putKey},
		{"get TABLE KEY", "print the value of a key", noChange, (*Shell).getKey},
		{"put TABLE KEY [--if VERSION] [--ttl TTL] FILE", "set a key to a file's contents", provable, (*Shell).putKey},
		{"put TABLE JSON", "store a value or file under its hash", provable, (*Shell).putKey},
		{"table LABEL KEYS TYPE", "create a table, or update its value type", unprovable, (*Shell).makeTable},
		{"get TABLE KEY FILE", "save the value of a key to a file", noChange, (*Shell).getKey},
		{"ls TABLE [FROM] [COUNT] [--prefix PREFIX] [--values]", "list keys in order, 100 by default", noChange, (*Shell).listKeys},
		{"count TABLE [--prefix PREFIX]", "count the keys", noChange, (*Shell).countKeys},
		{"rm TABLE KEY [--if VERSION]", "delete a key", provable, (*Shell).removeKey},
		{"rm TABLE --prefix PREFIX [--yes]", "delete the keys that begin with PREFIX", provable, (*Shell).removeKey},
		{"watch TABLE [KEY] [--prefix PREFIX] [--for DURATION]", "print keys and their changes", noChange, (*Shell).watchKeys},
		{"unwatch [TABLE]", "stop watching keys", noChange, (*Shell).unwatchKeys},
		{"export TABLE FILE [--format csv|jsonl] [--snapshot SNAPSHOT]", "write a table to a CSV or JSON Lines file", noChange, (*Shell).exportTable},
		{"import TABLE FILE [--create] [--key COLUMNS] [--decimal point|comma] [--encoding ENCODING]", "set keys from a CSV or JSON Lines file", unprovable, (*Shell).importTable},
		{"inspect TABLE KEY", "show a key's type, version, size and owners", noChange, (*Shell).inspectKey},
		{"drop TABLE [--yes]", "delete a table and all its keys", unprovable, (*Shell).dropTable},
		{"gc TABLE", "delete the leftovers of failed uploads", unprovable, (*Shell).tidyTable},
	}
}

func kvVerb() verb {
	return verb{name: "kv", run: (*Shell).labeledSubcommand, batch: (*Shell).batchKey, whole: true, long: true,
		does: "store and read values in key-value tables",
		more: "Tables are replicated like the heap and are included in snapshots. Every value must match its table's type. `kv put` prints the key's new version; pass that version to --if to make a later change conditional on it. With --ttl the key expires; a later put without --ttl clears the deadline. " +
			"A value can be up to 1,000,000 bytes long, but a table with content keys and bytes values accepts files of up to 31,249,000,000 bytes.\n" +
			"`kv watch` prints the current keys, and then each put, removal and expiry. It runs in the background until `kv unwatch`, or in the foreground with --for, which scripts must use.\n" +
			"`kv export` writes the table as of one instant. `kv import` checks the whole file before it writes, replaces the keys that the file has, and keeps the others. For both, the FILE - is a pipe.\n" +
			"A value in double quotes is normally stored as a JSON string. If it names an existing file, the file is stored instead in two cases: when the name contains spaces, and when the table's values cannot be strings. '\"text\"' is always a string. 'name' in single quotes is a file if that file exists.",
		examples: []string{`kv table accounts text {"owner":"text","balance":"int"}`, `kv put accounts alice {"owner":"Alice","balance":100}`, `kv put accounts bob --if 0 {"owner":"Bob","balance":5}`,
			`kv put accounts guest {"owner":"Guest","balance":0} --ttl 30m`, "kv get accounts alice", "kv ls accounts", "kv ls accounts b 10", "kv ls accounts --prefix a --values", "kv count accounts", "kv watch accounts --prefix a --for 200ms", "kv unwatch", "kv export accounts accounts.csv", "kv import accounts accounts.csv", "kv inspect accounts alice", "kv rm accounts bob", "kv rm accounts --prefix gu --yes", "kv table photos content bytes", "kv tables", "kv gc photos", "kv drop photos --yes"}}.with(kvForms())
}

func (s *Shell) makeTable(c *call) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	typed := c.args[3].json()
	if !strings.ContainsAny(firstRune(typed), `{["`) && !json.Valid([]byte(typed)) { // a plain type such as int needs no quotes
		typed = string(format.JSON(typed))
	}
	if err := text.CheckJSON([]byte(typed)); err != nil {
		return result{}, fmt.Errorf("invalid type: %w", err)
	}
	t, err := s.tablesHeap().MakeTable(ctx, message.Table{Name: c.args[1].text, Key: c.args[2].text, Types: []json.RawMessage{json.RawMessage(typed)}})
	if err != nil {
		return result{}, err
	}
	last, version := t.Types[len(t.Types)-1], ""
	if len(t.Types) > 1 {
		version = fmt.Sprintf(" (type version %d)", len(t.Types))
	}
	return result{text: fmt.Sprintf("table %s is ready, with key type %s and value type %s%s\n", t.Name, t.Key, last, version),
		fields: []field{{"table", t}}, columns: []string{"table", "keys", "type"}, rows: [][]string{{t.Name, t.Key, string(last)}}}, nil
}

// keyWord is the key that a word means. Of a key by content its first digits are enough.
func (s *Shell) keyWord(ctx context.Context, c *call) (string, error) {
	name, key := c.args[1].text, c.args[2].text
	if t := s.tableNow(c, name); t == nil || t.Key != "content" || len(key) >= 64 || key == "" {
		return key, nil
	}
	rows, _, err := s.heap.TableScan(ctx, name, client.TableQuery{From: key, Limit: 2})
	switch {
	case err != nil:
		return "", err
	case len(rows) == 0 || !strings.HasPrefix(rows[0].Key, strings.ToLower(key)):
		return "", message.Errorf(message.Missing, "no key in table %s starts with %s; run `kv ls %s` to list the keys", name, message.Quote(key), name)
	case len(rows) == 2 && strings.HasPrefix(rows[1].Key, strings.ToLower(key)):
		return "", message.Errorf(message.InvalidArgument, "several keys in table %s start with %s; type more digits", name, message.Quote(key))
	}
	return rows[0].Key, nil
}

// version returns the value of --if, or AnyVersion without it.
func (c *call) version() (uint64, error) {
	w, ok := c.option("--if")
	if !ok {
		return client.AnyVersion, nil
	}
	when, err := message.ParseIndex(strings.TrimPrefix(w.text, "@"))
	if err != nil {
		return 0, c.usage("invalid version %s: expected a version as `kv put` prints it, such as 812 or 1:17", message.Quote(w.text))
	}
	return when, nil
}

// inKey says which key a conflict is about.
func inKey(err error, name, key string) error {
	if message.CodeOf(err) == message.Conflict {
		return fmt.Errorf("%s/%s: %w", name, key, err)
	}
	return err
}

func rowFields(name string, row client.TableRow) []field {
	fields := []field{{"table", name}, {"key", row.Key}, {"version", row.Version}, {"type", row.Type}, {"size", row.Size}}
	if row.LeftMS != 0 {
		fields = append(fields, field{"ms_left", row.LeftMS})
	}
	return fields
}

// expiresIn says when a key expires, after prefix. It returns "" for a key that does not.
func expiresIn(prefix string, row client.TableRow) string {
	left := time.Duration(row.LeftMS) * time.Millisecond
	switch {
	case left == 0:
		return ""
	case left >= 72*time.Hour:
		return fmt.Sprintf("%sexpires in %d days", prefix, left.Round(24*time.Hour)/(24*time.Hour))
	case left >= 10*time.Second:
		left = left.Round(time.Second)
	}
	return prefix + "expires in " + format.Duration(left)
}

func (s *Shell) getKey(c *call) (result, error) {
	name := c.args[1].text
	ctx, cancel := c.once()
	defer cancel()
	key, err := s.keyWord(ctx, c)
	if err != nil {
		return result{}, err
	}
	if len(c.args) > 3 {
		return s.saveKey(c, name, key)
	}
	row, err := s.heap.TableGet(ctx, name, key)
	if err != nil {
		return result{}, err
	}
	r := result{fields: append(rowFields(name, row), field{"value", row.Value}), columns: []string{"key", "value", "version"},
		rows: [][]string{{row.Key, string(row.Value), format.Plain(row.Version)}}, note: expiresIn("", row)}
	switch {
	case s.output != "table":
	case row.Bytes == nil:
		r.text = format.Escape(string(row.Value), false) + "\n"
	case format.Printable(string(row.Bytes), true):
		r.text = strings.TrimSuffix(string(row.Bytes), "\n") + "\n"
	default:
		h := hexdump.NewOffsets(s.con)
		_, _ = h.Write(row.Bytes)
		r.printed = true
		return r, h.End()
	}
	return r, nil
}

// saveKey is `kv get TABLE KEY FILE`.
func (s *Shell) saveKey(c *call, name, key string) (result, error) {
	file, err := c.fileWord(3)
	if err != nil {
		return result{}, err
	}
	var row client.TableRow
	err = userfile.Replace(file, func(w io.Writer) error {
		row, err = s.heap.TableSave(c.ctx, name, key, w)
		return err
	})
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("read %s/%s into %s\n", name, format.Escape(key, false), format.Escape(file, false)), note: expiresIn("", row),
		fields: append(rowFields(name, row), field{"file", file})}, nil
}

func (s *Shell) removeKey(c *call) (result, error) {
	if c.flag("--prefix") {
		return s.removePrefix(c)
	}
	name := c.args[1].text
	when, err := c.version()
	if err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	key, err := s.keyWord(ctx, c)
	if err != nil {
		return result{}, err
	}
	if err := s.tablesHeap().TableRemove(ctx, name, key, when); err != nil {
		return result{}, inKey(err, name, key)
	}
	return result{text: fmt.Sprintf("removed %s/%s\n", name, format.Escape(key, false)), fields: []field{{"table", name}, {"key", key}}}, nil
}

func (s *Shell) inspectKey(c *call) (result, error) {
	name := c.args[1].text
	ctx, cancel := c.once()
	defer cancel()
	key, err := s.keyWord(ctx, c)
	if err != nil {
		return result{}, err
	}
	row, err := s.heap.TableSave(ctx, name, key, io.Discard)
	if err != nil {
		return result{}, err
	}
	at, err := s.tablesHeap().TablePlace(ctx, name, key)
	if err != nil {
		return result{}, err
	}
	d, err := s.heap.Directory(ctx)
	if err != nil {
		return result{}, err
	}
	t, owners := d.Table(name), []message.NodeID{}
	if x := d.Company(at); x != nil {
		owners = x.OwnerNodes()
	}
	if t == nil || row.Type == 0 || int(row.Type) > len(t.Types) {
		return result{}, message.Errorf(message.Missing, "table %s was changed concurrently; try again", name)
	}
	ids := make([]string, len(owners))
	for i, n := range owners {
		ids[i] = n.String()
	}
	return result{text: fmt.Sprintf("table %s %s, key %s, type %d %s; version %s, %s, company %s, owners %s%s\n", name, t.ID, t.Key, row.Type, t.Types[row.Type-1], message.IndexText(row.Version), message.SizeText(row.Size), at, strings.Join(ids, ","), expiresIn("; ", row)),
		fields: append(rowFields(name, row), field{"company", at}, field{"owners", owners})}, nil
}

func (s *Shell) listTables(c *call) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	all, err := s.tablesHeap().Tables(ctx)
	if err != nil {
		return result{}, err
	}
	r := result{fields: []field{{"tables", message.Placed(all)}}, columns: []string{"table", "keys", "type"}, empty: "no tables; create one with `kv table LABEL KEYS TYPE`"}
	for _, t := range all {
		r.rows = append(r.rows, []string{t.Name, t.Key, string(t.Types[len(t.Types)-1])})
	}
	s.addPlacement(c, &r, all)
	return r, nil
}

func (s *Shell) dropTable(c *call) (result, error) {
	name := c.args[1].text
	if err := s.confirm(c, "This deletes table "+name+" and all its keys."); err != nil {
		return result{}, err
	}
	if err := s.tablesHeap().DropTable(c.ctx, name); err != nil {
		return result{}, err
	}
	return result{text: "removed table " + name + "\n", fields: []field{{"table", name}}}, nil
}

func (s *Shell) tidyTable(c *call) (result, error) {
	n, err := s.tablesHeap().TableTidy(c.ctx, c.args[1].text)
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("removed %s\n", format.Count(n, "chunk")), fields: []field{{"table", c.args[1].text}, {"pieces", n}}}, nil
}

// batchKey returns the request of a `kv get` or a `kv put` that involves no file.
func (s *Shell) batchKey(c *command) (op group.Op, ok bool) {
	switch name := c.fullName(); {
	case name == "kv get" && len(c.args) == 3:
		return group.Op{Table: c.args[1].text, Key: c.args[2].text}, c.args[1].text != ""
	case name == "kv put" && len(c.args) == 4:
		for _, stringsFit := range []bool{false, true} { // whatever the table's type, the value is not a file
			if file, _, err := valueSource(c.args[3], stringsFit); file != "" || err != nil {
				return op, false
			}
		}
		return group.Op{Kind: group.Store, Table: c.args[1].text, Key: c.args[2].text, Data: []byte(c.args[3].json())}, c.args[1].text != ""
	}
	return op, false
}

// tableNames lists the tables for completion.
func tableNames(d *message.Directory) []string {
	return format.Map(d.Tables, func(t message.Table) string { return t.Name })
}

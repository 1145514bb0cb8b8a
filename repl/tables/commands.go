package tables

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/text"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/group"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/keyed"
	"dmalloc/repl/internal/userfile"
)

// kvForms returns the subcommands of `kv`. Each has its form, its help text, its effect and its function. The effect tells
// `receipt` whether the subcommand makes a change, and whether the cluster can prove that change.
func kvForms() []repl.Subcommand {
	return []repl.Subcommand{
		{"tables", "list the tables", repl.NoChange, repl.Partial(listTables)},
		{"put TABLE KEY [--if VERSION] [--ttl TTL] JSON", "set a key to a JSON value", repl.Provable, putKey},
		{"get TABLE KEY", "print the value of a key", repl.NoChange, getKey},
		{"put TABLE KEY [--if VERSION] [--ttl TTL] FILE", "set a key to a file's contents", repl.Provable, putKey},
		{"put TABLE JSON", "store a value or file under its hash", repl.Provable, putKey},
		{"table LABEL KEYS TYPE", "create a table, or update its value type", repl.Unprovable, makeTable},
		{"get TABLE KEY FILE", "save the value of a key to a file", repl.NoChange, getKey},
		{
			"ls TABLE [FROM] [COUNT] [--end END] [--prefix PREFIX] [--values]",
			"list keys in order, 100 by default",
			repl.NoChange,
			repl.Partial(listKeys),
		},
		{"ls", "list the tables", repl.NoChange, repl.Partial(listKeys)},
		{"count TABLE [--prefix PREFIX]", "count the keys", repl.NoChange, repl.Partial(countKeys)},
		{"rm TABLE KEY [--if VERSION]", "delete a key", repl.Provable, removeKey},
		{"rm TABLE --prefix PREFIX [--yes]", "delete the keys that begin with PREFIX", repl.Provable, removeKey},
		{"incr TABLE KEY [DELTA] [--ttl TTL]", "add 1 or DELTA to an integer, and print the sum", repl.Provable, incrementKey},
		{"expire TABLE KEY TTL [--if VERSION]", "give a key a new TTL", repl.Provable, expireKey},
		{"persist TABLE KEY [--if VERSION]", "remove the TTL of a key", repl.Provable, expireKey},
		{"watch TABLE [KEY] [--prefix PREFIX] [--for DURATION]", "print keys and their changes", repl.NoChange, watchKeys},
		{"unwatch [TABLE]", "stop watching keys", repl.NoChange, unwatchKeys},
		{
			"export TABLE FILE [--format csv|jsonl] [--snapshot SNAPSHOT]",
			"write a table to a CSV or JSON Lines file",
			repl.NoChange,
			keyed.ExportTable,
		},
		{
			"import TABLE FILE [--create] [--key COLUMNS] [--expires COLUMN] [--encoding ENCODING] [CSV...]",
			"set keys from a CSV or JSON Lines file",
			repl.Unprovable,
			keyed.ImportTable,
		},
		{"inspect TABLE KEY", "show a key's type, version, size and owners", repl.NoChange, inspectKey},
		{"drop TABLE [--yes]", "delete a table and all its keys", repl.Unprovable, dropTable},
		{"gc TABLE", "delete the leftovers of failed uploads", repl.Unprovable, collectGarbage},
	}
}

func kvVerb() repl.Verb {
	return repl.Verb{
		Name:           "kv",
		Run:            (*repl.Shell).RunLabeledSubcommand,
		Batch:          batchKey,
		NoAbbreviation: true,
		Long:           true,
		Does:           "store and read values in key-value tables",
		More: "Tables are replicated like the heap and are included in snapshots. Every value must match its table's " +
			"type. `kv put` prints the key's new version; pass that version to --if to make a later change conditional " +
			"on it. With --ttl the key expires; a later put without --ttl clears the deadline, and one with --ttl keep " +
			"keeps it. " +
			"A value can be up to 1,000,000 bytes long, but a table with content keys and bytes values accepts files " +
			"of up to 31,249,000,000 bytes.\n" +
			"`kv incr` is atomic. It counts a missing key as 0, and applies --ttl only to a new key. `kv expire` and " +
			"`kv persist` keep the key's value and version.\n" +
			"`kv watch` prints the current keys, and then each put, removal and expiry. It runs in the background " +
			"until `kv unwatch`, or in the foreground with --for, which scripts must use.\n" +
			"`kv export` writes the table as of one instant. `kv import` checks the whole file before it writes, " +
			"replaces the keys that the file has, and keeps the others. For both, the FILE - is a pipe.\n" +
			"A value in double quotes is normally stored as a JSON string. If it names an existing file, the file is " +
			"stored instead in two cases: when the name contains spaces, and when the table's values cannot be " +
			"strings. '\"text\"' is always a string. 'name' in single quotes is a file if that file exists.",
		Examples: []string{
			`kv table accounts text {"owner":"text","balance":"int"}`,
			`kv put accounts alice {"owner":"Alice","balance":100}`,
			`kv put accounts bob --if 0 {"owner":"Bob","balance":5}`,
			`kv put accounts guest {"owner":"Guest","balance":0} --ttl 30m`,
			"kv get accounts alice",
			"kv ls accounts",
			"kv ls accounts b 10",
			"kv ls accounts a --end c",
			"kv expire accounts guest 1h",
			"kv persist accounts guest",
			"kv table visits text int",
			"kv incr visits alice --ttl 1m",
			"kv ls accounts --prefix a --values",
			"kv count accounts",
			"kv watch accounts --prefix a --for 200ms",
			"kv unwatch",
			"kv export accounts accounts.csv",
			"kv import accounts accounts.csv",
			"kv inspect accounts alice",
			"kv rm accounts bob",
			"kv rm accounts --prefix gu --yes",
			"kv table photos content bytes",
			"kv tables",
			"kv gc photos",
			"kv drop photos --yes",
		},
	}.With(kvForms())
}

// makeTable is `kv table`.
func makeTable(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()

	// A plain type such as int may be given without the quotes that JSON needs.
	valueType := c.Args[3].JSON()
	startsLikeJSON := strings.ContainsAny(repl.FirstRune(valueType), `{["`)
	if !startsLikeJSON && !json.Valid([]byte(valueType)) {
		valueType = string(format.JSON(valueType))
	}
	if err := text.CheckJSON([]byte(valueType)); err != nil {
		return repl.Result{}, fmt.Errorf("invalid type: %w", err)
	}

	t, err := heap(s).MakeTable(ctx, message.Table{
		Name:  c.Args[1].Text,
		Key:   c.Args[2].Text,
		Types: []json.RawMessage{json.RawMessage(valueType)},
	})
	if err != nil {
		return repl.Result{}, err
	}

	last := t.Types[len(t.Types)-1]
	version := ""
	if len(t.Types) > 1 {
		version = fmt.Sprintf(" (type version %d)", len(t.Types))
	}
	return repl.Result{
		Text:    fmt.Sprintf("table %s is ready, with key type %s and value type %s%s\n", t.Name, t.Key, last, version),
		Fields:  []repl.Field{{"table", t}},
		Columns: []string{"table", "keys", "type"},
		Rows:    [][]string{{t.Name, t.Key, string(last)}},
	}, nil
}

// contentKeyLength is the length of a whole content key, which is a SHA-256 hash in hexadecimal.
const contentKeyLength = 64

// resolveKey returns the key that the third argument names. A content key may be abbreviated.
func resolveKey(ctx context.Context, s *repl.Shell, c *repl.Call) (string, error) {
	name := c.Args[1].Text
	key := c.Args[2].Text
	t := s.QuickTable(c, name)
	hasContentKeys := t != nil && t.Key == "content"
	abbreviated := key != "" && len(key) < contentKeyLength
	if !hasContentKeys || !abbreviated {
		return key, nil
	}

	// Keys are listed in order, so the first two at or after the prefix show whether it is unique.
	rows, _, err := s.Heap.TableScan(ctx, name, client.TableQuery{From: key, Limit: 2})
	switch {
	case err != nil:
		return "", err
	case len(rows) == 0 || !strings.HasPrefix(rows[0].Key, strings.ToLower(key)):
		return "", message.Errorf(message.Missing,
			"no key in table %s starts with %s; run `kv ls %s` to list the keys", name, message.Quote(key), name)
	case len(rows) == 2 && strings.HasPrefix(rows[1].Key, strings.ToLower(key)):
		return "", message.Errorf(message.InvalidArgument,
			"several keys in table %s start with %s; type more digits", name, message.Quote(key))
	}
	return rows[0].Key, nil
}

// version returns the value of --if, or AnyVersion without it.
func version(c *repl.Call) (uint64, error) {
	w, ok := c.Option("--if")
	if !ok {
		return client.AnyVersion, nil
	}
	ifVersion, err := message.ParseIndex(strings.TrimPrefix(w.Text, "@")) // `kv put` prints it after an @
	if err != nil {
		return 0, c.Usage("invalid version %s: expected a version as `kv put` prints it, such as 812 or 1:17", message.Quote(w.Text))
	}
	return ifVersion, nil
}

// inKey adds the names of the table and the key to a conflict error. It returns other errors unchanged.
func inKey(err error, name, key string) error {
	if message.CodeOf(err) == message.Conflict {
		return fmt.Errorf("%s/%s: %w", name, key, err)
	}
	return err
}

// rowFields returns the JSON fields that describe a key, without its value. "type" is the number of the table's type that the
// value was written with. LeftMS is the time until the key expires, or 0 if it does not.
func rowFields(name string, row client.TableRow) []repl.Field {
	fields := []repl.Field{{"table", name}, {"key", row.Key}, {"version", row.Version}, {"type", row.Type}, {"size", row.Size}}
	if row.LeftMS != 0 {
		fields = append(fields, repl.Field{"ms_left", row.LeftMS})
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

// getKey is `kv get`.
func getKey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	ctx, cancel := c.RequestContext()
	defer cancel()
	key, err := resolveKey(ctx, s, c)
	if err != nil {
		return repl.Result{}, err
	}
	if len(c.Args) > 3 { // get TABLE KEY FILE
		return saveKey(s, c, name, key)
	}

	row, err := s.Heap.TableGet(ctx, name, key)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  append(rowFields(name, row), repl.Field{"value", row.Value}),
		Columns: []string{"key", "value", "version"},
		Rows:    [][]string{{row.Key, string(row.Value), format.Plain(row.Version)}},
		Note:    expiresIn("", row),
	}
	switch {
	case s.Output != "table": // the fields and rows are the whole output
	case row.Bytes == nil: // the value's type is not bytes, so show its JSON
		r.Text = format.Escape(string(row.Value), false) + "\n"
	case format.Printable(string(row.Bytes), true):
		r.Text = strings.TrimSuffix(string(row.Bytes), "\n") + "\n"
	default: // binary data: print the dump directly, and tell the shell that the output is done
		h := hexdump.NewOffsets(s.Console).Fit(s.Console.Width())
		_, _ = h.Write(row.Bytes) // End returns the error
		r.Printed = true
		return r, h.End()
	}
	return r, nil
}

// saveKey is `kv get TABLE KEY FILE`.
func saveKey(s *repl.Shell, c *repl.Call, name, key string) (repl.Result, error) {
	file, err := c.FileArg(3)
	if err != nil {
		return repl.Result{}, err
	}

	var row client.TableRow
	err = s.SaveFile(file, userfile.Options{}, func(w io.Writer) error {
		row, err = s.Heap.TableSave(c.Ctx, name, key, w)
		return err
	})
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf("read %s/%s into %s\n", name, format.Escape(key, false), repl.OutputName(file)),
		Note:   expiresIn("", row),
		Fields: append(rowFields(name, row), repl.Field{"file", file}),
	}, nil
}

// removeKey is `kv rm`.
func removeKey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Flag("--prefix") {
		return removePrefix(s, c)
	}
	name := c.Args[1].Text
	ifVersion, err := version(c)
	if err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	key, err := resolveKey(ctx, s, c)
	if err != nil {
		return repl.Result{}, err
	}
	if err := heap(s).TableRemove(ctx, name, key, ifVersion); err != nil {
		return repl.Result{}, inKey(err, name, key)
	}
	return repl.Result{
		Text:   fmt.Sprintf("removed %s/%s\n", name, format.Escape(key, false)),
		Fields: []repl.Field{{"table", name}, {"key", key}},
	}, nil
}

// inspectKey is `kv inspect`.
func inspectKey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	ctx, cancel := c.RequestContext()
	defer cancel()
	key, err := resolveKey(ctx, s, c)
	if err != nil {
		return repl.Result{}, err
	}

	row, err := s.Heap.TableSave(ctx, name, key, io.Discard) // unlike TableGet, this also works for a large file
	if err != nil {
		return repl.Result{}, err
	}
	company, err := heap(s).TablePlace(ctx, name, key)
	if err != nil {
		return repl.Result{}, err
	}
	d, err := s.Heap.Directory(ctx)
	if err != nil {
		return repl.Result{}, err
	}

	t := d.Table(name)
	owners := []message.NodeID{}
	if x := d.Company(company); x != nil {
		owners = x.OwnerNodes()
	}
	if t == nil || row.Type == 0 || int(row.Type) > len(t.Types) { // the directory was fetched after the row
		return repl.Result{}, message.Errorf(message.Missing, "table %s was changed concurrently; try again", name)
	}

	ids := make([]string, len(owners))
	for i, n := range owners {
		ids[i] = n.String()
	}
	valueType := t.Types[row.Type-1] // type versions count from 1
	return repl.Result{
		Text: fmt.Sprintf("table %s %s, key %s, type %d %s; version %s, %s, company %s, owners %s%s\n",
			name, t.ID, t.Key, row.Type, valueType,
			message.IndexText(row.Version), message.SizeText(row.Size), company, strings.Join(ids, ","), expiresIn("; ", row)),
		Fields: append(rowFields(name, row), repl.Field{"company", company}, repl.Field{"owners", owners}),
	}, nil
}

// listTables is `kv tables`.
func listTables(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	all, err := heap(s).Tables(ctx)
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Fields:  []repl.Field{{"tables", message.Placed(all)}}, // each table with the companies that store it
		Columns: []string{"table", "keys", "type"},
		Empty:   "no tables; create one with `kv table LABEL KEYS TYPE`",
	}
	for _, t := range all {
		r.Rows = append(r.Rows, []string{t.Name, t.Key, string(t.Types[len(t.Types)-1])})
	}
	keyed.AddPlacement(s, c, &r, all) // adds columns for the placement, if it is unusual
	return r, nil
}

// dropTable is `kv drop`.
func dropTable(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	if err := s.Confirm(c, "This deletes table "+name+" and all its keys."); err != nil {
		return repl.Result{}, err
	}
	if err := heap(s).DropTable(wait.WithProgress(c.Ctx, c.Progress.Set), name); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{Text: "removed table " + name + "\n", Fields: []repl.Field{{"table", name}}}, nil
}

// collectGarbage is `kv gc`. A large file is stored in chunks, and a failed upload leaves some behind.
func collectGarbage(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	n, err := heap(s).TableTidy(c.Ctx, c.Args[1].Text)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:   fmt.Sprintf("removed %s\n", plural.Count(n, "chunk")),
		Fields: []repl.Field{{"table", c.Args[1].Text}, {"pieces", n}},
	}, nil
}

// batchKey converts a `kv get` or a `kv put` into a request that a script can send together with those of its neighboring lines.
// It returns false for any other command, and for one that involves a file. An Op without a table would mean an access to
// memory.
func batchKey(s *repl.Shell, c *repl.Command) (op group.Op, ok bool) {
	name := c.FullName()
	switch {
	case name == "kv get" && len(c.Args) == 3: // get TABLE KEY
		op = group.Op{Table: c.Args[1].Text, Key: c.Args[2].Text} // the zero Kind is group.Read
		return op, op.Table != ""
	case name == "kv put" && len(c.Args) == 4: // put TABLE KEY VALUE
		// Whether a word names a file can depend on whether the table holds strings, which is not known here. So batch the put
		// only if its value is JSON in both cases.
		for _, stringsFit := range []bool{false, true} {
			file, _, err := valueSource(c.Args[3], stringsFit)
			if file != "" || err != nil {
				return op, false
			}
		}
		op = group.Op{Kind: group.Store, Table: c.Args[1].Text, Key: c.Args[2].Text, Data: []byte(c.Args[3].JSON())}
		return op, op.Table != ""
	}
	return op, false
}

// tableNames lists the tables for completion.
func tableNames(d *message.Directory) []string {
	return format.Map(d.Tables, func(t message.Table) string { return t.Name })
}

package jobs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// builtIn is a job that every node has.
type builtIn struct {
	name string
	does string
}

func jobVerb() repl.Verb {
	return repl.Verb{
		Name: "job",
		Run:  runJobCommand,
		// Effects, like Each, has one element for each of Forms. It tells `receipt` that adding and removing a module are changes
		// without a receipt. What a job itself writes does not count as a change by the command.
		Effects: []repl.Effect{repl.NoChange, repl.Unprovable, repl.Unprovable, repl.NoChange},
		Long:    true,
		Forms:   []string{"JOB INPUT... [--args JSON]", "add MODULE FILE", "rm MODULE", "ls"},
		Does:    "run a program on the node that stores its data",
		Each: []string{
			"run a job on the node with most of its inputs",
			"add a WebAssembly module as a job",
			"remove a module",
			"list the built-in jobs and the modules",
		},
		More: "A job must finish within the command timeout (`set timeout`). A module cannot be named add, rm or ls. To " +
			"add a module named words, run: job add words words.wasm",
		Examples: []string{"job sum 1 2", "job count 7", "job sha256 7 8", `job grep 7 --args {"pattern":"l+"}`, "job ls"},
	}
}

func builtIns() []builtIn {
	return []builtIn{
		{"sum", `add up numbers: text in registers, 8-byte words in the heap, or {"as":"text"|"u64"|"i64"|"f64"}`},
		{"count", "count bytes, lines and words"},
		{"grep", `find the lines that match {"pattern":"a regular expression","max":100}`},
		{"sha256", "compute the SHA-256 of each input and of their concatenation"},
	}
}

// commandFunc runs a command or a subcommand.
type commandFunc = func(*repl.Shell, *repl.Call) (repl.Result, error)

// jobWords returns the subcommands of `job`.
func jobWords() map[string]commandFunc {
	return map[string]commandFunc{
		"add": addJob,
		"rm":  dropJob,
		"ls":  repl.Partial(listJobs),
	}
}

// runJobCommand runs a subcommand of `job`, or the named job.
func runJobCommand(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	action := c.Args[0].Text
	run := jobWords()[action]
	if run == nil {
		action = "run"
		run = runJob
	}

	r, err := run(s, c)
	r.Fields = append([]repl.Field{{"do", action}}, r.Fields...) // the JSON names the subcommand
	return r, err
}

// parseInput parses a job's input. A number is a register or an address, and any other word is an address as in other commands.
func parseInput(s *repl.Shell, c *repl.Call, w repl.Word) (message.JobAddress, error) {
	a, err := message.ParseJobAddress(w.Text)
	if err == nil {
		return a, nil
	}

	// If the word is a number, or has a prefix other than "heap:", the error stands. Anything else may be the name of an
	// allocation, or `_` for the last address that the shell has printed.
	address := strings.TrimPrefix(w.Text, "heap:")
	_, numberErr := message.ParseAddr(address)
	if numberErr == nil || strings.Contains(address, ":") {
		return a, err
	}

	at, err := s.ParseAddress(c, repl.Word{Text: address, Quoted: w.Quoted})
	return message.JobAddress{Heap: true, Number: uint64(at)}, err
}

// parseJobArgs parses the value of --args.
func parseJobArgs(w repl.Word) (json.RawMessage, error) {
	if size := len(w.JSON()); size > message.MaxJobArgs {
		return nil, message.Errorf(message.InvalidArgument,
			"the JSON after --args is %s, but the limit is %s",
			message.SizeText(uint64(size)), message.SizeText(message.MaxJobArgs))
	}
	return w.ValidJSON("--args")
}

// runJob is `job JOB INPUT... [--args JSON]`.
func runJob(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	q := message.JobRequest{Job: c.Args[0].Text}
	if err := message.CheckJobName(q.Job); err != nil {
		return repl.Result{}, err
	}

	inputs := c.Args[1:]
	if len(inputs) > message.MaxJobAddresses {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"the job has %d inputs, but the limit is %d", len(inputs), message.MaxJobAddresses)
	}
	for _, w := range inputs {
		a, err := parseInput(s, c, w)
		if err != nil {
			return repl.Result{}, err
		}
		q.Addresses = append(q.Addresses, a)
	}
	if args, ok := c.Option("--args"); ok {
		var err error
		if q.Args, err = parseJobArgs(args); err != nil {
			return repl.Result{}, err
		}
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	x, err := heap(s).RunJob(ctx, q)
	if err != nil {
		return repl.Result{}, err
	}
	return jobDone(x), nil
}

// jobDone formats a job's result, with its cost as a note.
func jobDone(x message.JobResult) repl.Result {
	var value any = x.Result
	switch {
	case len(x.Result) == 0:
		value = nil
	case !json.Valid(x.Result): // possibly from a node of another version
		value = string(x.Result)
	}
	return repl.Result{
		Text: answerText(format.JSON(value)),
		Fields: []repl.Field{
			{"job", x.Job},
			{"node", x.Node},
			{"result", value},
			{"local_bytes", x.LocalBytes},
			{"remote_bytes", x.RemoteBytes},
			{"holds", x.Holds},
			{"job_ms", x.Millis},
		},
		Columns: []string{"job", "node", "result", "local_bytes", "remote_bytes", "job_ms"},
		Rows: [][]string{{
			x.Job,
			x.Node.String(),
			string(format.JSON(value)),
			format.Plain(x.LocalBytes),
			format.Plain(x.RemoteBytes),
			format.Plain(x.Millis),
		}},
		Note: fmt.Sprintf("ran on node %s in %s ms; read %s locally and %s from other nodes",
			x.Node, format.Plain(x.Millis), message.SizeText(x.LocalBytes), message.SizeText(x.RemoteBytes)),
	}
}

// answerLine is the longest result that is printed on one line.
const answerLine = 100

// answerText formats JSON for display. It unquotes a string, and indents a long value.
func answerText(answer []byte) string {
	var text string
	err := json.Unmarshal(answer, &text)
	if err == nil && bytes.HasPrefix(answer, []byte(`"`)) { // null also decodes into a string
		return format.Escape(strings.TrimSuffix(text, "\n"), true) + "\n"
	}
	if len(answer) <= answerLine {
		return format.Escape(string(answer), false) + "\n"
	}
	var b bytes.Buffer
	if err := json.Indent(&b, answer, "", "  "); err != nil {
		return format.Escape(string(answer), false) + "\n"
	}
	return format.Escape(b.String(), true) + "\n"
}

// addJob is `job add MODULE FILE`. A large module is uploaded in pieces, and gets the shell's timeout once for each piece.
func addJob(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	if err := message.CheckJobName(name); err != nil {
		return repl.Result{}, err
	}
	if jobWords()[name] != nil {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"a job cannot be named %s, because `job %s` is a command; choose another name", name, name)
	}

	file, err := c.FileArg(2)
	if err != nil {
		return repl.Result{}, err
	}
	module, err := userfile.Read(file, "a module", message.MaxJobModule)
	if err != nil {
		return repl.Result{}, err
	}
	if len(module) == 0 {
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"%s is empty; expected a WebAssembly module", message.Quote(file))
	}

	c.Progress.Set("uploading the module (%s)", message.RoughSize(uint64(len(module))))
	pieces := time.Duration(1 + len(module)/message.MaxData) // a count; the type allows multiplying by the timeout
	ctx, cancel := context.WithTimeout(c.Ctx, pieces*s.Timeout)
	defer cancel()
	j, err := heap(s).AddJob(ctx, name, module)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:    fmt.Sprintf("added job %s (%s)\n", j.Name, message.SizeText(j.Size)),
		Fields:  []repl.Field{{"name", j.Name}, {"size", j.Size}, {"sha256", j.SHA256}},
		Columns: []string{"name", "size", "sha256"},
		Rows:    [][]string{{j.Name, format.Plain(j.Size), j.SHA256}},
	}, nil
}

// dropJob is `job rm MODULE`.
func dropJob(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	if err := message.CheckJobName(name); err != nil {
		return repl.Result{}, err
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	if err := heap(s).DropJob(ctx, name); err != nil {
		return repl.Result{}, err
	}
	return repl.Result{
		Text:    "removed job " + name + "\n",
		Fields:  []repl.Field{{"name", name}},
		Columns: []string{"name"},
		Rows:    [][]string{{name}},
	}, nil
}

// listJobs is `job ls`.
func listJobs(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	modules, err := heap(s).Jobs(ctx)
	if err != nil {
		return repl.Result{}, err
	}

	showSize := s.SizeColumn() // adds units to sizes; nil unless the output is a terminal
	r := repl.Result{
		Columns: []string{"job", "kind", "size", "sha256", "does"},
		Right:   []bool{false, false, true},
		Show: func(column, cell string) string {
			if column == "sha256" {
				return cell[:min(12, len(cell))]
			}
			if showSize != nil {
				return showSize(column, cell)
			}
			return cell
		},
	}

	names := []string{}
	for _, b := range builtIns() {
		names = append(names, b.name)
		r.Rows = append(r.Rows, []string{b.name, "built-in", "", "", b.does})
	}
	for _, j := range modules {
		r.Rows = append(r.Rows, []string{j.Name, "module", format.Plain(j.Size), j.SHA256, ""})
	}
	r.Fields = []repl.Field{{"built_ins", names}, {"modules", format.NonNil(modules)}}
	return r, nil
}

// inputNames lists registers and allocations for completion.
func inputNames(ctx context.Context, h api.Heap) ([]string, error) {
	registers, err := h.ListRegisters(ctx, h.Home(), 0, repl.MaxCompletions) // those on the shell's node
	names := format.Map(registers, func(e client.RegisterEntry) string {
		return message.JobAddress{Number: e.Address}.String()
	})
	addresses, addressesErr := repl.ListAddresses(ctx, h)
	return append(names, addresses...), cmp.Or(err, addressesErr)
}

// moduleNames lists the modules for completion.
func moduleNames(ctx context.Context, h api.Heap) ([]string, error) {
	all, err := h.Jobs(ctx)
	return format.Map(all, func(j message.Job) string { return j.Name }), err
}

// jobNames lists the built-in jobs and the modules for completion.
func jobNames(ctx context.Context, h api.Heap) ([]string, error) {
	modules, err := moduleNames(ctx, h)
	names := format.Map(builtIns(), func(b builtIn) string { return b.name })
	return append(names, modules...), err
}

package repl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// builtIn is a job that every node has.
type builtIn struct {
	name string
	does string
}

func jobVerb() verb {
	return verb{name: "job", run: (*Shell).jobs, effects: []effect{noChange, unprovable, unprovable, noChange}, long: true, // `receipt` ignores what a job writes
		forms: []string{"JOB INPUT... [--args JSON]", "add MODULE FILE", "rm MODULE", "ls"},
		does:  "run a program on the node that stores its data",
		each: []string{
			"run a job on the node with most of its inputs",
			"add a WebAssembly module as a job",
			"remove a module",
			"list the built-in jobs and the modules",
		},
		more:     "A job must finish within the command timeout (`set timeout`). A module cannot be named add, rm or ls. To add a module named words, run: job add words words.wasm",
		examples: []string{"job sum 1 2", "job count 7", "job sha256 7 8", `job grep 7 --args {"pattern":"l+"}`, "job ls"}}
}

func builtIns() []builtIn {
	return []builtIn{
		{"sum", `add up numbers: text in registers, 8-byte words in the heap, or {"as":"text"|"u64"|"i64"|"f64"}`},
		{"count", "count bytes, lines and words"},
		{"grep", `find the lines that match {"pattern":"a regular expression","max":100}`},
		{"sha256", "compute the SHA-256 of each input and of their concatenation"},
	}
}

// jobWords are the words of `job` that name no job.
func jobWords() map[string]func(*Shell, *call) (result, error) {
	return map[string]func(*Shell, *call) (result, error){"add": (*Shell).addJob, "rm": (*Shell).dropJob, "ls": (*Shell).listJobs}
}

// jobs is `job` with one of its words, or with the name of a job.
func (s *Shell) jobs(c *call) (result, error) {
	word, do := c.args[0].text, jobWords()[c.args[0].text]
	if do == nil {
		word, do = "run", (*Shell).runJob
	}
	r, err := do(s, c)
	r.fields = append([]field{{"do", word}}, r.fields...)
	return r, err
}

// parseInput reads what a job is given: a number is a register's or an address, and any other word an address, as
// everywhere.
func (s *Shell) parseInput(c *call, w word) (message.JobAddress, error) {
	a, err := message.ParseJobAddress(w.text)
	place := strings.TrimPrefix(w.text, "heap:")
	if _, other := message.ParseAddr(place); err == nil || other == nil || strings.Contains(place, ":") {
		return a, err
	}
	at, err := s.parseAddress(c, word{text: place, quoted: w.quoted})
	return message.JobAddress{Heap: true, Number: uint64(at)}, err
}

// parseJobArgs parses the value of --args.
func parseJobArgs(w word) (json.RawMessage, error) {
	if size := len(w.json()); size > message.MaxJobArgs {
		return nil, message.Errorf(message.InvalidArgument, "the JSON after --args is %s, but the limit is %s", message.SizeText(uint64(size)), message.SizeText(message.MaxJobArgs))
	}
	return w.validJSON("--args")
}

// runJob is `job JOB INPUT... [--args JSON]`.
func (s *Shell) runJob(c *call) (result, error) {
	q := message.JobRequest{Job: c.args[0].text}
	if err := message.CheckJobName(q.Job); err != nil {
		return result{}, err
	}
	inputs := c.args[1:]
	if len(inputs) > message.MaxJobAddresses {
		return result{}, message.Errorf(message.InvalidArgument, "the job has %d inputs, but the limit is %d", len(inputs), message.MaxJobAddresses)
	}
	for _, w := range inputs {
		a, err := s.parseInput(c, w)
		if err != nil {
			return result{}, err
		}
		q.Addresses = append(q.Addresses, a)
	}
	if args, ok := c.option("--args"); ok {
		var err error
		if q.Args, err = parseJobArgs(args); err != nil {
			return result{}, err
		}
	}
	ctx, cancel := c.once()
	defer cancel()
	x, err := s.jobsHeap().RunJob(ctx, q)
	if err != nil {
		return result{}, err
	}
	return jobDone(x), nil
}

// jobDone is what a job answered. What it cost is said beside it.
func jobDone(x message.JobResult) result {
	var value any = x.Result
	switch {
	case len(x.Result) == 0:
		value = nil
	case !json.Valid(x.Result): // of a node that another version runs, perhaps
		value = string(x.Result)
	}
	return result{text: answerText(format.JSON(value)),
		fields: []field{{"job", x.Job}, {"node", x.Node}, {"result", value}, {"local_bytes", x.LocalBytes}, {"remote_bytes", x.RemoteBytes},
			{"holds", x.Holds}, {"job_ms", x.Millis}},
		columns: []string{"job", "node", "result", "local_bytes", "remote_bytes", "job_ms"},
		rows:    [][]string{{x.Job, x.Node.String(), string(format.JSON(value)), format.Plain(x.LocalBytes), format.Plain(x.RemoteBytes), format.Plain(x.Millis)}},
		note:    fmt.Sprintf("ran on node %s in %s ms; read %s locally and %s from other nodes", x.Node, format.Plain(x.Millis), message.SizeText(x.LocalBytes), message.SizeText(x.RemoteBytes))}
}

// answerLine is how long an answer on one line may be.
const answerLine = 100

// answerText shows JSON to people: a string as its text, and what would be a long line on several.
func answerText(answer []byte) string {
	var text string
	if json.Unmarshal(answer, &text) == nil && bytes.HasPrefix(answer, []byte(`"`)) {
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

// addJob is `job add MODULE FILE`. Each piece of a large module has a command's time.
func (s *Shell) addJob(c *call) (result, error) {
	name := c.args[1].text
	if err := message.CheckJobName(name); err != nil {
		return result{}, err
	}
	if jobWords()[name] != nil {
		return result{}, message.Errorf(message.InvalidArgument, "a job cannot be named %s, because `job %s` is a command; choose another name", name, name)
	}
	file, err := c.fileWord(2)
	if err != nil {
		return result{}, err
	}
	module, err := userfile.Read(file, "a module", message.MaxJobModule)
	if err != nil {
		return result{}, err
	}
	if len(module) == 0 {
		return result{}, message.Errorf(message.InvalidArgument, "%s is empty; expected a WebAssembly module", message.Quote(file))
	}
	c.meter.set("uploading the module (%s)", message.RoughSize(uint64(len(module))))
	pieces := time.Duration(1 + len(module)/message.MaxData)
	ctx, cancel := context.WithTimeout(c.ctx, pieces*s.timeout)
	defer cancel()
	j, err := s.jobsHeap().AddJob(ctx, name, module)
	if err != nil {
		return result{}, err
	}
	return result{text: fmt.Sprintf("added job %s (%s)\n", j.Name, message.SizeText(j.Size)),
		fields:  []field{{"name", j.Name}, {"size", j.Size}, {"sha256", j.SHA256}},
		columns: []string{"name", "size", "sha256"}, rows: [][]string{{j.Name, format.Plain(j.Size), j.SHA256}}}, nil
}

// dropJob is `job rm MODULE`.
func (s *Shell) dropJob(c *call) (result, error) {
	name := c.args[1].text
	if err := message.CheckJobName(name); err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	if err := s.jobsHeap().DropJob(ctx, name); err != nil {
		return result{}, err
	}
	return result{text: "removed job " + name + "\n", fields: []field{{"name", name}}, columns: []string{"name"}, rows: [][]string{{name}}}, nil
}

// listJobs is `job ls`.
func (s *Shell) listJobs(c *call) (result, error) {
	ctx, cancel := c.once()
	defer cancel()
	modules, err := s.jobsHeap().Jobs(ctx)
	if err != nil {
		return result{}, err
	}
	size := s.sizeColumn()
	r := result{columns: []string{"job", "kind", "size", "sha256", "does"}, right: []bool{false, false, true},
		show: func(column, cell string) string {
			if column == "sha256" {
				return cell[:min(12, len(cell))]
			}
			if size != nil {
				return size(column, cell)
			}
			return cell
		}}
	names := []string{}
	for _, b := range builtIns() {
		names = append(names, b.name)
		r.rows = append(r.rows, []string{b.name, "built-in", "", "", b.does})
	}
	for _, j := range modules {
		r.rows = append(r.rows, []string{j.Name, "module", format.Plain(j.Size), j.SHA256, ""})
	}
	r.fields = []field{{"built_ins", names}, {"modules", format.NonNil(modules)}}
	return r, nil
}

// inputNames lists registers and allocations for completion.
func inputNames(ctx context.Context, h Heap) ([]string, error) {
	registers, err := h.(jobsHeap).ListRegisters(ctx, h.Home(), 0, mostOffered)
	names := format.Map(registers, func(e client.RegisterEntry) string { return message.JobAddress{Number: e.Address}.String() })
	more, failed := listAddresses(ctx, h)
	return append(names, more...), cmp.Or(err, failed)
}

// moduleNames lists the modules for completion.
func moduleNames(ctx context.Context, h Heap) ([]string, error) {
	all, err := h.(jobsHeap).Jobs(ctx)
	return format.Map(all, func(j message.Job) string { return j.Name }), err
}

// jobNames lists the built-in jobs and the modules for completion.
func jobNames(ctx context.Context, h Heap) ([]string, error) {
	modules, err := moduleNames(ctx, h)
	return append(format.Map(builtIns(), func(b builtIn) string { return b.name }), modules...), err
}

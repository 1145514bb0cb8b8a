package job

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"dmalloc/message"
)

// builtin is a job that is compiled into every node. Like a module, it accesses data only through its task.
type builtin struct {
	name, help string
	run        func(ctx context.Context, t *task) (any, error) // the result is encoded as JSON
}

func builtins() []builtin {
	return []builtin{
		{"count", "count bytes, lines and words, per address and in total", count},
		{"grep", `find lines that match {"pattern":"RE2"}, at most {"max":100}, with their addresses`, grep},
		{"sha256", "compute the SHA-256 of each address and of their concatenation", sum256},
		{"sum", `add up numbers stored {"as":"text"} (the default for registers) or as 8-byte words: "u64" (the default for the heap), "i64" or "f64"`, sum},
	}
}

// Builtin reports whether name is a built-in job.
func Builtin(name string) bool { return Help(name) != "" }

// Builtins returns the names of the built-in jobs, sorted.
func Builtins() []string {
	var names []string
	for _, b := range builtins() {
		names = append(names, b.name)
	}
	return names
}

// Help returns a one-line description of a built-in job, or "" for any other name.
func Help(name string) string {
	for _, b := range builtins() {
		if b.name == name {
			return b.help
		}
	}
	return ""
}

func runBuiltin(ctx context.Context, t *task) ([]byte, error) {
	for _, b := range builtins() {
		if b.name != t.request.Job {
			continue
		}
		answer, err := b.run(ctx, t)
		if err != nil {
			return nil, err
		}
		out, err := json.Marshal(answer)
		if err != nil {
			return nil, &message.Error{Code: message.Internal, Text: "encode the result of " + b.name, Err: err}
		}
		return out, nil
	}
	return nil, message.Errorf(message.NoSuchJob, "unknown built-in job; use one of %s", fmt.Sprint(Builtins()))
}

// arguments decodes a built-in's arguments into v. It rejects unknown fields, which would otherwise be ignored silently.
func (t *task) arguments(v any) error {
	if len(t.request.Args) == 0 || string(t.request.Args) == "null" {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(t.request.Args))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return message.Errorf(message.InvalidArgument, "invalid arguments: %v; usage: %s", err, Help(t.request.Job))
	}
	return nil
}

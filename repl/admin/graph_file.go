package admin

import (
	"io"
	"os"
	"strings"
	"time"

	"dmalloc/dotgen"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/userfile"
)

// CheckGraphName refuses a bare word as the name of a new graph file, because it is more likely a guess at a kind of graph or at
// a subcommand.
func CheckGraphName(name string) error {
	_, err := os.Lstat(name)
	if err == nil || name == repl.Stdio || strings.ContainsAny(name, "./") {
		return nil
	}

	kinds := strings.Split(graphKinds, "|")
	hint := "the graphs are " + strings.Join(kinds, ", ") + "."
	switch near := repl.Nearest(strings.ToLower(name), kinds); near {
	case "":
	case name:
		hint = "it names a graph."
	default:
		hint = "did you mean the graph " + near + "?"
	}
	return message.Errorf(message.InvalidArgument, "%s does not look like a file name; %s To write a file, name it %s",
		message.Quote(name), hint, repl.QuoteWord(name+".dot"))
}

// saveFunc is userfile.Save, or the shell's version of it.
type saveFunc func(name string, o userfile.Options, write func(io.Writer) error) error

// writeGraph saves a graph of the kind view. The file has the given modification time from the moment it appears, or the current
// time if that is zero.
func writeGraph(save saveFunc, name, view, dot string, modified time.Time) error {
	if err := checkReplacesGraph(name); err != nil {
		return err
	}

	o := userfile.Options{Access: userfile.Public, Modified: modified}
	if view == "allocations" || view == "trace" { // these show names and bytes, without the user asking for any in particular
		o.Access = userfile.Secret
	}
	return save(name, o, userfile.Bytes([]byte(dot)))
}

// checkReplacesGraph refuses a file that has other contents than a graph from dmalloc. `graph ring.dot` reads like a request to
// show that file, so it must not destroy it.
func checkReplacesGraph(name string) error {
	if err := userfile.Check(name); err != nil {
		return err
	}
	info, err := os.Stat(name)
	hasContents := err == nil && info.Size() > 0
	if !hasContents || userfile.IsStream(name) {
		return nil
	}

	f, err := userfile.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	start, err := io.ReadAll(io.LimitReader(f, int64(len(dotgen.Signature))))
	if err != nil {
		return userfile.Error("read", name, err)
	}
	if string(start) != dotgen.Signature {
		return message.Errorf(message.InvalidArgument,
			"cannot replace %s with a graph, because dmalloc did not draw it; name another file, or remove it first (`graph cluster` shows the network)",
			message.Quote(name))
	}
	return nil
}

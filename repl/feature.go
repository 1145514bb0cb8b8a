package repl

import (
	"context"
	"reflect"
	"strings"
)

// Feature is all that a package contributes to the shell. Only Verbs and Groups are required.
type Feature struct {
	Verbs []Verb

	// Groups lists the commands for each section of the help, by the section's name in help_topics.go. Words after the name of a
	// command are the subcommands that the overview shows on lines of their own.
	Groups map[string][]string

	// Values describes the placeholders, options and literal words that the feature introduces in its forms. A key such as
	// "lead all" gives a shared word another meaning in one command.
	Values map[string]string

	// Complete has a function for each placeholder that Tab can complete. A word that is complete ends with a space.
	Complete map[string]func(Completion) []string

	// OptionSets has the options, such as "--seed N", that a placeholder stands for if they are too many to list in a form.
	OptionSets map[string][]string

	// Files says how commands, such as "snap save", use their FILE. By default it is a file that the command overwrites.
	Files map[string]FileUse

	Begin func(*Shell, *Call) error // called by `begin` when the transaction is open
	After func(*Shell, *Call)       // called when a command has printed its result
	// Failed is called when a command of a script has failed. Its arguments may be invalid or incomplete.
	Failed func(*Shell, *Command)
	// BarsChanges returns the reason why a script may not change data now, or nil if it may.
	BarsChanges func(*Shell) error
	// Guard is called before a change outside a transaction. It returns the reason why the change may not start, or the contexts
	// that must last for as long as it runs.
	Guard func(context.Context, *Shell) ([]context.Context, error)
	// HeldChange runs in place of Verb.Run while `raft hold` has suspended a company. A change to that company cannot finish until
	// the user delivers its messages, so it must not block the shell.
	HeldChange func(*Shell, *Call) (Result, error)
	// HoldNote returns a note for a user whose command has failed because of a hold, or "" if the feature has nothing to add.
	HoldNote func(*Shell) string
	// Pause suspends the feature's background load until resume is called. It waits for requests in progress until ctx ends.
	Pause func(ctx context.Context, s *Shell) (resume func())
	Close func(*Shell) // called when the shell ends; stops the feature's background work
}

// FileUse is a set of properties of a command's FILE argument.
type FileUse uint8

const (
	FileSafe   FileUse = 1 << iota // it is only read, or replaced only by its like, so a snapshot file needs no confirmation
	FileStdin                      // - means standard input
	FileStdout                     // it is written, although it is FileSafe; every FILE that is written may be - for standard output
	FileReport                     // it is not a copy of the user's data, so a script may go on changing data if it was not written
)

// Register fills these tables, and nothing changes them afterwards.
var (
	features   []Feature
	completers = map[string]func(Completion) []string{}
	optionSets = map[string][]token{}
	fileUses   = map[string]FileUse{}
)

// Register adds features to every shell of the program. It must be called during initialization, as package features does.
func Register(all ...Feature) {
	for _, f := range all {
		features = append(features, f)
		addNew(values, f.Values)
		addNew(completers, f.Complete)
		addNew(fileUses, f.Files)

		for name, commands := range f.Groups {
			section := findTopic(name, groups)
			section.commands = append(section.commands, commands...)
		}
		for name, options := range f.OptionSets {
			optionSets[name] = splitForm("[" + strings.Join(options, "] [") + "]") // the brackets make each of them optional
		}
	}
}

// addNew copies entries to a table that all features share, and panics if one is already there.
func addNew[V any](table, entries map[string]V) {
	for name, v := range entries {
		if _, taken := table[name]; taken {
			panic("repl: " + name + " is registered twice")
		}
		table[name] = v
	}
}

// StateOf returns the shell's map of type M, in which a feature keeps state between commands. The map is empty at first.
func StateOf[M ~map[string]V, V any](s *Shell) M {
	m, exists := s.state.Load(reflect.TypeFor[M]())
	if !exists {
		m, _ = s.state.LoadOrStore(reflect.TypeFor[M](), M{})
	}
	return m.(M)
}

// PauseLoad suspends the load that features put on the cluster in the background, for a command that needs a quiet cluster.
func (s *Shell) PauseLoad(ctx context.Context) (resume func()) {
	ctx, cancel := context.WithTimeout(ctx, s.QuickTimeout())
	defer cancel()

	var resumes []func()
	for _, f := range features {
		if f.Pause != nil {
			resumes = append(resumes, f.Pause(ctx, s))
		}
	}
	return func() {
		for _, resume := range resumes {
			resume()
		}
	}
}

func (s *Shell) closeFeatures() {
	s.replacements.stop()
	for _, f := range features {
		if f.Close != nil {
			f.Close(s)
		}
	}
}

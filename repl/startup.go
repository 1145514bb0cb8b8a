package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// startUpVerbs are the commands that a startup file may contain. They change the shell, not the cluster.
var startUpVerbs = []string{"set", "alias"}

// startUpFile returns the startup file, and whether the user named it. Only an interactive shell has a default one.
func startUpFile(interactive bool) (file string, explicit bool) {
	file, explicit = os.LookupEnv("DMALLOC_RC")
	if explicit || !interactive {
		return file, explicit
	}

	dir := os.Getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(dir) {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", false
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "dmalloc", "rc"), false
}

// startUp runs the startup file. It reports an invalid line and continues.
func (s *Shell) startUp(ctx context.Context, interactive bool) {
	file, explicit := startUpFile(interactive)
	if file == "" {
		return
	}

	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) && !explicit {
		return
	}
	if err != nil {
		s.Console.Say(format.Yellow, "cannot read the startup file: "+err.Error())
		return
	}
	defer f.Close()

	lines := newLines(text.NewReader(f))
	for n := 1; ; n++ {
		line, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = s.startUpLine(ctx, line)
		}
		if err != nil {
			s.Console.Say(format.Yellow, fmt.Sprintf("%s:%d: %v", file, n, err))
		}
		if errors.As(err, new(fatalReadError)) {
			break
		}
	}

	s.applyCommandLine()
}

// startUpLine runs one line without printing its result.
func (s *Shell) startUpLine(ctx context.Context, line string) error {
	if err := checkLine(line); err != nil {
		return err
	}
	cmd, err := parse(line)
	if cmd.Verb == nil || err != nil {
		return err
	}
	if !slices.Contains(startUpVerbs, cmd.Verb.Name) {
		return message.Errorf(message.InvalidArgument, "%s is not allowed in a startup file, which may contain only settings and aliases", cmd.Verb.Name)
	}
	if err := cmd.check(); err != nil {
		return err
	}

	call := &Call{Command: cmd, Ctx: ctx, sh: s}
	_, err = call.run()
	return err
}

// applyCommandLine makes options with non-default values override the startup file.
func (s *Shell) applyCommandLine() {
	o := s.Options
	if o.Output != outputs[0] { // the first element of outputs, and of colorModes, is the default
		s.Output = o.Output
	}
	if o.Color != colorModes[0] {
		s.color = o.Color
		s.Console.setColor(s.color)
	}
	if o.Timeout != defaultTimeout && o.AdaptTimeout == nil { // an adaptive timeout is not the user's choice
		s.Timeout = o.Timeout
	}
	s.stopOnError = s.stopOnError || o.StopOnError
	s.Yes = s.Yes || o.Yes
}

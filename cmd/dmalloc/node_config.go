package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"dmalloc/internal/core/envfile"
	"dmalloc/internal/core/text"
	"dmalloc/message"
	"dmalloc/repl"
)

const (
	variablePrefix = "DMALLOC_"
	configVariable = variablePrefix + "CONFIG"
	maxConfig      = 16 << 20 // bytes
)

// variableOf returns the name of a flag in the environment and in a configuration file.
func variableOf(flag string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// nodeConfig completes the flags of `dmalloc node` from the environment and from a file. The flag set is the only list of
// settings, so a new flag needs no code here. A node is configured in one of two ways:
//
//   - A launched node gets its configuration from its launcher, as JSON. nodeConfig only recognizes that case, and sets no flags.
//   - A standalone node takes each setting from the first of three places that has it: the command line, the environment, and
//     the file of --config, which has lines of NAME=value. In the last two, a flag is called by its variable (variableOf).
//
// The systemd unit loads the same file into the node's environment. So the file may have lines that are not settings, and a
// setting may arrive by both ways.
type nodeConfig struct {
	flags *pflag.FlagSet
	named map[string]*pflag.Flag // the flags, by the name of their variable, such as DMALLOC_LOG_LEVEL
	env   map[string]string      // the whole environment

	// load sets the remaining fields.
	launched bool              // a launcher's JSON configures the node
	json     []byte            // that JSON if it is in a file; nil if it is on standard input
	file     string            // the value of --config: a path, "-" for standard input, or ""
	values   map[string]string // by variable: its value in the file, until load overrides it with that in the environment
	origins  map[string]string // by variable: "FILE:LINE" or "the environment", for errors; no entry if the command line wins

	hasOldJoin bool // the file has had a line JOIN so far
}

func newNodeConfig(flags *pflag.FlagSet, environ []string) *nodeConfig {
	c := &nodeConfig{
		flags:   flags,
		named:   map[string]*pflag.Flag{},
		env:     map[string]string{},
		values:  map[string]string{},
		origins: map[string]string{},
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			c.named[variableOf(f.Name)] = f
		}
	})

	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		c.env[name] = strings.TrimSpace(value)
	}
	if c.env["DMALLOC_NODES"] != "" && strings.Contains(c.env["DMALLOC_HTTP"], "://") {
		delete(c.env, "DMALLOC_HTTP") // `dmalloc drill` uses this name for the URLs of its nodes
	}
	return c
}

// load sets the flags that were not given on the command line. After an error it still sets as many as it can, so that the
// error can be reported in the configured log format.
func (c *nodeConfig) load() (err error) {
	config := c.flags.Lookup("config")
	if !config.Changed {
		err = config.Value.Set(c.env[configVariable])
	}
	c.file = config.Value.String()
	switch c.file {
	case "-": // a launcher's JSON is on standard input
		c.launched = true
	case "": // there is no file, so only --peers or --join makes the node standalone
		c.launched = !c.isSet("peers") && !c.isSet("join")
	default:
		err = c.readFile()
	}
	if c.launched { // a launcher's node takes no settings from the environment
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(c.named)) {
		// The environment overrides the file. If both have the same value, the file counts as the origin, because the systemd
		// unit also loads the file into the environment.
		if value := c.env[name]; value != "" && value != c.values[name] {
			c.values[name] = value
			c.origins[name] = "the environment"
		}

		f := c.named[name]
		value := c.values[name]
		if f.Changed || value == "" {
			delete(c.origins, name) // the command line wins, or nothing sets the flag, so locate has no origin to report
			continue
		}
		setErr := c.set(f, value)
		if setErr != nil && err == nil {
			err = usage("%s: invalid value %s for %s: %v", c.origins[name], message.Quote(value), name, setErr)
		}
	}
	return err
}

// isSet reports whether a flag is set on the command line or in the environment.
func (c *nodeConfig) isSet(flag string) bool {
	return c.flags.Changed(flag) || c.env[variableOf(flag)] != ""
}

// set gives a flag a value, as if it had been on the command line. The items of a list are separated by commas.
func (c *nodeConfig) set(f *pflag.Flag, value string) (err error) {
	f.Changed = true
	if list, ok := f.Value.(pflag.SliceValue); ok {
		var items []string
		for item := range strings.SplitSeq(value, ",") {
			item = strings.TrimSpace(item)
			if item != "" {
				items = append(items, item)
			}
		}
		return list.Replace(items)
	}
	err = f.Value.Set(value)
	if err != nil && f.Value.Type() == "bool" {
		return errors.New("expected true or false")
	}
	return err
}

// readFile reads a launcher's JSON, or lines of NAME=value.
func (c *nodeConfig) readFile() error {
	b, err := readAtMost(c.file, maxConfig)
	if err != nil {
		return usage("cannot read the configuration file %s: %v", c.file, err)
	}

	decoded, err := text.Decode(b)
	isJSON := err == nil && bytes.HasPrefix(bytes.TrimSpace(decoded), []byte("{"))
	if isJSON {
		c.launched = true
		c.json = b
		return nil
	}

	entries, err := envfile.Parse(b)
	if syntax, ok := errors.AsType[*envfile.Error](err); ok {
		err = usage("%s:%d: %s", c.file, syntax.Line, syntax.Reason)
	} else if err != nil {
		err = usage("%s: %v", c.file, err)
	}

	// Take the entries even after a syntax error, because one of them may set the log format.
	var first error
	for _, e := range entries {
		first = cmp.Or(first, c.take(e))
	}
	return cmp.Or(first, err)
}

// readAtMost reads a file, and fails if it has more than limit bytes. Its errors do not name the file.
func readAtMost(path string, limit int64) (b []byte, err error) {
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		b, err = io.ReadAll(io.LimitReader(f, limit+1))
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, failed.Err // the caller names the file
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("it is larger than %s", message.FormatSize(uint64(limit)))
	}
	return b, err
}

// take records one line of the file in c.values and c.origins, skips it, or returns a usage error for it. It skips the lines that
// are meant only for systemd. One of those is OPTIONS, which the systemd unit appends to the node's command line.
func (c *nodeConfig) take(e envfile.Entry) error {
	name := e.Name
	at := fmt.Sprintf("%s:%d", c.file, e.Line)
	_, inherited := c.env[name] // the variable is in the environment too, as it is when systemd has loaded the file
	// The first case that matches decides. Only JOIN and a known setting reach the code after the switch, which records them.
	switch {
	case name == "JOIN": // for compatibility with the node.conf of earlier packages
		name = variableOf("join")
	case name == configVariable:
		return usage("%s: %s cannot be set in a configuration file; remove the line", at, name)
	case c.named[name] != nil || name == tokenVariable: // a known setting; the token has a variable, but no flag
	case c.suggest(name) != "":
		return usage("%s: unknown setting %s; did you mean %s?", at, message.Quote(name), c.suggest(name))
	case inherited && (!strings.HasPrefix(name, variablePrefix) || name == "DMALLOC_CONNECT"):
		return nil // systemd has loaded the line as an ordinary variable, such as OPTIONS or GOGC
	case name == "OPTIONS" && e.Value == "":
		return nil
	case name == "OPTIONS":
		return usage("%s: only the systemd unit reads OPTIONS; write each option on a line of its own, such as DMALLOC_LISTEN=10.0.0.2:7000", at)
	default:
		return usage("%s: unknown setting %s; `dmalloc node --help` lists the options, and --log-level is written DMALLOC_LOG_LEVEL", at, message.Quote(name))
	}

	// The node.conf of earlier packages has a default for JOIN, which a later JOIN overrides, as it does for systemd.
	overridesJoin := e.Name == "JOIN" && c.hasOldJoin
	if earlier := c.origins[name]; earlier != "" && !overridesJoin {
		return usage("%s: %s is already set at %s; remove one line, or separate the items of a list with commas", at, name, earlier)
	}
	c.hasOldJoin = c.hasOldJoin || e.Name == "JOIN"
	c.values[name] = strings.TrimSpace(e.Value)
	c.origins[name] = at
	return nil
}

// suggest returns the setting that an unknown name probably stands for, or "".
func (c *nodeConfig) suggest(name string) string {
	// bare reduces --log-level, log_level and DMALLOC_LOG_LEVEL alike to LOG_LEVEL.
	bare := func(name string) string {
		// variableOf adds one prefix, and the name may already have had one.
		variable := variableOf(strings.TrimLeft(name, "-"))
		variable = strings.TrimPrefix(variable, variablePrefix)
		return strings.TrimPrefix(variable, variablePrefix)
	}
	known := []string{bare(tokenVariable)}
	for _, name := range slices.Sorted(maps.Keys(c.named)) {
		known = append(known, bare(name))
	}
	if near := repl.Nearest(bare(name), known); near != "" {
		return variablePrefix + near
	}
	return ""
}

// warn logs the variables that look like misspelled settings. They are not an error, because other programs define variables
// with the same prefix: Kubernetes does so for a service named dmalloc.
func (c *nodeConfig) warn(log *slog.Logger) {
	for _, name := range slices.Sorted(maps.Keys(c.env)) {
		if !strings.HasPrefix(name, variablePrefix) || c.named[name] != nil {
			continue
		}
		if near := c.suggest(name); near != "" && near != name {
			log.Warn("ignoring an unknown environment variable", "name", name, "did_you_mean", near)
		}
	}
}

// token returns the token that the node presents if it has no token file.
func (c *nodeConfig) token() string { return cmp.Or(c.env[tokenVariable], c.values[tokenVariable]) }

var flagPattern = regexp.MustCompile(`--[a-z][a-z-]*`)

// locate adds to an error where the flags that it names were set, unless that was the command line.
func (c *nodeConfig) locate(err error) error {
	var notes []string
	for _, flag := range flagPattern.FindAllString(err.Error(), -1) {
		name := variableOf(flag[2:]) // without the two dashes
		origin := c.origins[name]
		note := fmt.Sprintf("%s is %s in %s", flag, name, origin)
		if origin != "" && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	if len(notes) == 0 {
		return err
	}
	return fmt.Errorf("%w (%s)", err, strings.Join(notes, ", "))
}

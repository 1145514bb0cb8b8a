package drill

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

const (
	maxSteps = 100_000   // in a parsed script
	maxSleep = time.Hour // the shell's limit too; a longer pause is written as several sleeps
)

// Step is a command and the pause before it. A step without a verb only waits.
type Step struct {
	After   time.Duration // whole milliseconds
	Command Command
}

// Script formats steps as a shell script, with sleeps between the commands.
func Script(steps []Step, heading ...string) string {
	var b strings.Builder
	for _, h := range heading {
		b.WriteString("# " + strings.ReplaceAll(h, "\n", " ") + "\n")
	}
	for _, s := range steps {
		for pause := s.After; pause > 0; pause -= maxSleep {
			ms := min(pause, maxSleep).Round(time.Millisecond).Milliseconds()
			seconds := strconv.FormatFloat(float64(ms)/1000, 'f', -1, 64)
			b.WriteString("sleep " + seconds + "\n")
		}
		if s.Command.Verb != "" {
			b.WriteString(s.Command.String() + "\n")
		}
	}
	return b.String()
}

// ParseScript parses a script in the format that Script writes.
func ParseScript(text string) ([]Step, error) {
	var (
		steps []Step
		pause time.Duration
	)
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if len(steps) == maxSteps {
			return nil, message.Errorf(message.InvalidArgument, "the script is too long: the limit is %d commands", maxSteps)
		}
		step, err := parseLine(line)
		if err != nil {
			return nil, message.Errorf(message.InvalidArgument, "line %d of the script: %v", i+1, err)
		}

		// Sleeps add up until the next command.
		pause += step.After
		if c := &step.Command; c.Verb == "corrupt" {
			c.Memory = !isDead(c.Nodes[0], steps, pause)
		}
		if step.Command.Verb != "" {
			steps = append(steps, Step{After: pause, Command: step.Command})
			pause = 0
		}
	}

	if pause > 0 {
		steps = append(steps, Step{After: pause})
	}
	return steps, nil
}

// isDead reports whether the steps leave a node dead, at the time elapsed after the last of them.
func isDead(node NodeRef, steps []Step, elapsed time.Duration) bool {
	for _, s := range slices.Backward(steps) {
		if c := s.Command; c.targets(node) {
			switch c.Verb {
			case "revive":
				return false
			case "kill":
				return c.For == 0 || elapsed < c.For
			case "disk full":
				return true
			case "corrupt": // a node with corrupt files cannot restart by itself
				return !c.Memory
			}
		}
		elapsed += s.After
	}
	return false
}

// parseLine parses a sleep or a command.
func parseLine(line string) (Step, error) {
	words := strings.Fields(line)
	if words[0] != "sleep" {
		c, err := ParseCommand(line)
		return Step{Command: c}, err
	}

	if len(words) == 2 {
		s, err := strconv.ParseFloat(words[1], 64)
		if err == nil && s >= 0 && s <= maxSleep.Seconds() {
			return Step{After: time.Duration(math.Round(s*1000)) * time.Millisecond}, nil
		}
	}
	return Step{}, message.Errorf(message.InvalidArgument,
		"invalid command %s: expected sleep and a number of seconds from 0 to %.0f", message.Quote(line), maxSleep.Seconds())
}

// scriptDuration returns how long a script takes if its commands take no time.
func scriptDuration(steps []Step) (d time.Duration) {
	for _, s := range steps {
		d += s.After
	}
	return d
}

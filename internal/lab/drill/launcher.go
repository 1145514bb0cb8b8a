package drill

import "slices"

// NeedsLauncher returns the first command of the drill that only a launcher can execute, or "" if there is none. Run
// reports an invalid configuration.
func (c Config) NeedsLauncher() string {
	c, err := c.WithDefaults()
	if err != nil {
		return ""
	}
	steps, _ := c.steps()
	for _, s := range steps {
		if slices.Contains([]string{"kill", "kill all", "revive", "pause", "resume", "corrupt", "node add"}, s.Command.Verb) {
			return s.Command.Verb
		}
	}
	return ""
}

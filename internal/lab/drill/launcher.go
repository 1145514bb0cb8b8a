package drill

import "slices"

// NeedsLauncher returns the first command of the drill that only a launcher can execute, or "" if there is none. It also returns ""
// for an invalid configuration, which Run reports.
func (c Config) NeedsLauncher() string {
	c, err := c.WithDefaults()
	if err != nil {
		return ""
	}

	steps, _ := c.steps()
	launcherVerbs := []string{"kill", "kill all", "revive", "pause", "resume", "corrupt", "node add"}
	for _, s := range steps {
		if slices.Contains(launcherVerbs, s.Command.Verb) {
			return s.Command.Verb
		}
	}
	return ""
}

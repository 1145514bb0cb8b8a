package top

import (
	"fmt"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"dmalloc/internal/core/observe/picture"
)

const (
	defaultFaultDuration = 30 * time.Second // default duration of a fault
	present              = -1               // the value of model.at while the view is live
	page                 = 10               // rows that PgUp and PgDn move
	maxCommands          = 8                // concurrent commands
	maxTrend             = 60               // samples in a node's sparkline
)

// faultDurations are the selectable durations of a fault. 0 means until it is healed.
var faultDurations = []time.Duration{10 * time.Second, defaultFaultDuration, 2 * time.Minute, 10 * time.Minute, 0}

// model is the bubbletea model. Bubbletea's event loop, which alone accesses it, passes each key, state and tick to Update, and
// then draws what View returns.
type model struct {
	run   func(line string) // starts a shell command, which sends a message when it finishes
	clock func() time.Time
	jobs  bool // the parent shell has job control, so it can continue the program after Ctrl-Z
	view  View // what the user has selected; the method seen fills in the fields that change with time

	history     history
	now         picture.State // the newest state
	received    time.Time     // when it arrived; zero before the first state
	shown       picture.State // now, or a state of the past
	at          int           // the index of shown in the history, or present
	unconfirmed string        // the command that awaits confirmation
	running     []string      // the commands that are running
	quitting    bool
}

type (
	// stateMsg delivers a new state.
	stateMsg picture.State
	// doneMsg reports that a command has finished.
	doneMsg struct {
		line, output string
		failed       bool
	}
	// tickMsg arrives every second, so that the ages on the screen advance even without a new state.
	tickMsg struct{}
	// watchEndedMsg reports that the watch has ended, so no more states will arrive.
	watchEndedMsg struct{ err error }
)

func newModel(run func(string), clock func() time.Time, colour, utf8 bool, zone *time.Location) *model {
	return &model{
		run:   run,
		clock: clock,
		at:    present,
		view:  View{Colour: colour, UTF8: utf8, Zone: zone, Duration: defaultFaultDuration},
	}
}

func (m *model) Init() tea.Cmd { return tick() }

func tick() tea.Cmd { return tea.Tick(time.Second, func(time.Time) tea.Msg { return tickMsg{} }) }

func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.view.Width = msg.Width
		m.view.Height = msg.Height
	case tea.KeyPressMsg:
		if msg.String() == "ctrl+z" {
			if !m.jobs {
				m.say(asInfo, "cannot suspend: the parent shell has no job control; press q to quit")
				return m, nil
			}
			return m, tea.Suspend
		}
		m.press(msg.String())
		if m.quitting {
			return m, tea.Quit
		}
	case stateMsg:
		m.take(picture.State(msg))
	case doneMsg:
		m.ended(msg)
	case watchEndedMsg:
		m.say(asError, "cannot watch the cluster: %v", msg.err)
	case tickMsg:
		return m, tick()
	}
	return m, nil
}

func (m *model) View() tea.View {
	v := tea.NewView(m.frame())
	v.AltScreen = true
	return v
}

// frame returns the text of the screen.
func (m *model) frame() string {
	v := m.view
	if v.Width <= 0 || v.Height <= 0 { // the terminal has not reported its size yet
		return ""
	}
	if m.received.IsZero() {
		s := lineBuffer{width: v.Width, utf8: v.UTF8}
		s.add(span{" connecting to the cluster…", plain})
		return s.lines[0]
	}

	f := m.seen()
	return Frame(f.State, f.View)
}

// seen returns the state and the view that are on the screen. It completes m.view with the current time, the trends and the
// events.
func (m *model) seen() *frame {
	v := m.view
	// States have the cluster's time, which may differ from this machine's. The current time is therefore that of the newest
	// state, plus the time that has passed here since it arrived.
	v.NowMS = m.now.AtMS + max(m.clock().Sub(m.received).Milliseconds(), 0)
	if m.at != present { // a rewound view shows everything as of the time of its state
		v.PastMS = max(v.NowMS-m.shown.AtMS, 1) // never 0, which would mean live
		v.NowMS = m.shown.AtMS
	}
	v.Trends = m.history.trends(m.shown.AtMS, maxTrend)
	v.History = m.history.eventsUntil(m.shown.AtMS)
	return &frame{State: m.shown, View: v}
}

// take records a new state, and shows it unless the view is rewound.
func (m *model) take(s picture.State) {
	forgotten, err := m.history.add(s)
	if err != nil {
		m.say(asError, "cannot record this state in the history: %v", err)
	}
	m.now = s
	m.received = m.clock()

	if m.at == present {
		m.shown = s
	} else {
		m.at = max(m.at-forgotten, 0) // the eviction has shifted the indexes
	}

	// If the selected node has left the cluster, select the first one.
	isSelected := func(n picture.Node) bool { return n.ID == m.view.Node }
	if len(s.Nodes) > 0 && !slices.ContainsFunc(s.Nodes, isSelected) {
		m.view.Node = s.Nodes[0].ID
	}
}

// The values for the first argument of say.
const (
	asInfo  = false
	asError = true
)

// say shows a message in the footer. failed marks it as an error or a warning.
func (m *model) say(failed bool, format string, args ...any) {
	m.view.Message = fmt.Sprintf(format, args...)
	m.view.Failed = failed
}

// press handles a key press.
func (m *model) press(name string) {
	asked := m.unconfirmed // set by injectFault
	m.unconfirmed = ""
	m.view.Message = ""
	m.view.Failed = false

	// Any key but Ctrl-C answers a pending question.
	if asked != "" && name != "ctrl+c" {
		if name == "y" || name == "Y" {
			m.do(asked)
		} else {
			m.say(asInfo, "canceled; nothing was changed")
		}
		return
	}

	for _, k := range keys() {
		if !slices.Contains(k.names, name) {
			continue
		}
		if k.disabled != nil {
			if why := k.disabled(m.seen()); why != "" {
				m.say(asInfo, "%s", why)
				return
			}
		}
		k.press(m, name)
		return
	}
}

// do starts a shell command.
func (m *model) do(line string) {
	if len(m.running) >= maxCommands {
		m.say(asError, "%d commands are already running; wait for one to finish", len(m.running))
		return
	}
	m.running = append(m.running, line)
	m.say(asInfo, "%s …", line)
	m.run(line)
}

// ended shows the output of a command that has finished.
func (m *model) ended(d doneMsg) {
	if i := slices.Index(m.running, d.line); i >= 0 {
		m.running = slices.Delete(m.running, i, i+1)
	}
	if m.unconfirmed == "" { // do not overwrite a confirmation prompt
		m.say(d.failed, "%s", strings.ReplaceAll(strings.TrimSpace(d.output), "\n", "; "))
	}
}

// durationOption returns the --for option for a command that injects a fault.
func (m *model) durationOption() string {
	if m.view.Duration == 0 {
		return ""
	}
	return " --for " + m.view.Duration.String()
}

// injectFault runs a command that takes the selected node down. If a company would lose its majority, it only asks the user,
// with verb as the question, and press runs the command after a "y".
func (m *model) injectFault(verb, line string) {
	line += m.durationOption()
	if n := m.seen().selected(); n != nil && n.KillCosts != "" { // KillCosts describes the majorities that would be lost
		m.unconfirmed = line
		m.say(asError, "Without node %s, %s. %s? Press y to confirm, or any other key to cancel.", n.ID, n.KillCosts, verb)
		return
	}
	m.do(line)
}

// The methods below are the actions of the keys in keys.go. Their argument is the name of the key that was pressed.

func (m *model) kill(string) { m.injectFault("Kill it", "kill "+m.view.Node.String()) }

func (m *model) pause(string) { m.injectFault("Pause it", "pause "+m.view.Node.String()) }

// cut partitions the selected node from all others.
func (m *model) cut(string) {
	var others []string
	for _, n := range m.now.Nodes {
		if n.ID != m.view.Node {
			others = append(others, n.ID.String())
		}
	}
	if len(others) == 0 {
		m.say(asInfo, "node %s has no links: it is the only node", m.view.Node)
		return
	}
	m.injectFault("Cut it off", "partition "+m.view.Node.String()+"|"+strings.Join(others, ","))
}

// cycleDuration selects the next duration for new faults.
func (m *model) cycleDuration(string) {
	i := slices.Index(faultDurations, m.view.Duration)
	m.view.Duration = faultDurations[(i+1)%len(faultDurations)]
}

func (m *model) toggleFaultKeys(string) { m.view.Break = !m.view.Break }

func (m *model) toggleHelp(string) { m.view.Keys = !m.view.Keys }

func (m *model) quit(string) { m.quitting = true }

// goLive returns to the live view, and closes the help screen.
func (m *model) goLive(string) {
	m.at = present
	m.shown = m.now
	m.view.Keys = false
}

// heal heals the selected fault on the faults tab, and all faults on any other.
func (m *model) heal(string) {
	faults := m.now.Faults
	if m.view.Tab == Faults && len(faults) > 0 {
		selected := faults[clampIndex(m.view.Row, len(faults))]
		m.do(healCommand(selected))
		return
	}
	m.do("heal")
}

func (m *model) revive(string) {
	if n := m.seen().selected(); n != nil {
		m.do(restoreCommand(n))
	}
}

// switchTab switches to the next or the previous tab.
func (m *model) switchTab(name string) {
	step := Tab(1)
	if name == "shift+tab" {
		step = tabs - 1 // one back, modulo the number of tabs
	}
	m.view.Tab = (m.view.Tab + step) % tabs
	m.view.Row = 0
	m.view.Keys = false
}

// move moves the selection of the current tab, or scrolls the events.
func (m *model) move(name string) {
	step := map[string]int{"up": -1, "down": 1, "pgup": -page, "pgdown": page}[name]
	switch m.view.Tab {
	case Overview:
		nodes := m.shown.Nodes
		i := slices.IndexFunc(nodes, func(n picture.Node) bool { return n.ID == m.view.Node })
		if len(nodes) > 0 {
			m.view.Node = nodes[clampIndex(i+step, len(nodes))].ID
		}
	case Companies:
		m.view.Row = clampIndex(m.view.Row+step, len(m.shown.Companies))
	case Faults:
		m.view.Row = clampIndex(m.view.Row+step, len(m.shown.Faults))
	case Events: // up is back in time
		m.view.Row = clampIndex(m.view.Row-step, len(m.history.events))
	}
}

// show displays the recorded state with the index at, out of total states. The last index, or a later one, returns to the live view.
func (m *model) show(at, total int) {
	at = max(at, 0)
	if at >= total-1 {
		m.at = present
		m.shown = m.now
		return
	}

	s, err := m.history.state(at)
	if err != nil {
		m.say(asError, "cannot show that point in time: %v", err)
		return
	}
	m.at = at
	m.shown = s
}

// stepTime steps one second back or forward.
func (m *model) stepTime(name string) {
	all := m.history.moments()
	at := m.at
	if at == present {
		at = len(all) - 1
	}
	if at < 0 { // the history is empty
		return
	}

	const stepMS = 1000
	fromMS := all[at].at
	if name == "left" {
		at--
		for at > 0 && fromMS-all[at].at < stepMS {
			at--
		}
	} else {
		at++
		for at < len(all) && all[at].at-fromMS < stepMS {
			at++
		}
	}
	m.show(at, len(all))
}

// jumpToChange jumps to the previous or next state in which more than metrics changed, such as a vote. Such a state has another
// fingerprint than its predecessor.
func (m *model) jumpToChange(name string) {
	all := m.history.moments()
	at := m.at
	if at == present {
		at = len(all) // one past the end, so that the first step back considers the newest state
	}
	step := 1
	if name == "[" {
		step = -1
	}

	at += step
	for at > 0 && at < len(all) && all[at].fingerprint == all[at-1].fingerprint {
		at += step
	}
	m.show(at, len(all))
}
